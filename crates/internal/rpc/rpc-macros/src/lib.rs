//! Implements the attribute macro `#[service]`. The crate `proconsul-rpc` re-exports and documents it.
mod declaration; // parses and validates the annotated trait
mod expansion; // generates the trait, its server and its client

use proc_macro::TokenStream;

/// This is the procedural macro behind `proconsul_rpc::service`.
#[proc_macro_attribute]
pub fn service(options: TokenStream, item: TokenStream) -> TokenStream {
    declaration::Service::read(options.into(), item.into())
        .map_or_else(syn::Error::into_compile_error, |service| expansion::expand(&service))
        .into()
}
