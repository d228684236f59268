//! Writes the trait of a service, its server and its client.
use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{Attribute, Ident, Type, parse_quote, spanned::Spanned};

use crate::declaration::{Kind, Method, Parameter, Service};

pub(crate) fn expand(service: &Service) -> TokenStream {
    let mut item = service.item.clone();
    item.colon_token.get_or_insert_default();
    item.supertraits.extend::<[syn::TypeParamBound; 3]>([
        parse_quote!(::core::marker::Send),
        parse_quote!(::core::marker::Sync),
        parse_quote!('static),
    ]);
    item.items = service.methods.iter().map(|method| syn::TraitItem::Verbatim(declaration(method))).collect();

    let name = &item.ident;
    let visibility = &item.vis;
    let server = format_ident!("{name}Server");
    let client = format_ident!("{name}Client");
    let server_doc = format!("Serves an implementation of [`{name}`].");
    let client_doc = format!("Calls the methods of [`{name}`]. Clones share their connections.");
    let handlers = service.methods.iter().map(|method| handler(name, method));
    let calls = service.methods.iter().map(client_method);
    // A program often uses only one side of a service.
    quote! {
        #[allow(dead_code)]
        #item

        #[doc = #server_doc]
        #[allow(dead_code)]
        #visibility struct #server<Implementation>(::std::sync::Arc<Implementation>);

        #[allow(dead_code)]
        impl<Implementation: #name> #server<Implementation> {
            /// Wraps an implementation.
            #visibility fn new(service: Implementation) -> Self {
                Self(::std::sync::Arc::new(service))
            }

            /// Wraps an implementation that the program keeps using.
            #visibility fn from_arc(service: ::std::sync::Arc<Implementation>) -> Self {
                Self(service)
            }
        }

        impl<Implementation: #name> ::proconsul_rpc::Service for #server<Implementation> {
            fn methods(self) -> ::std::vec::Vec<::proconsul_rpc::Method> {
                ::std::vec![#(#handlers),*]
            }
        }

        #[doc = #client_doc]
        #[derive(Clone, Debug)]
        #[allow(dead_code)]
        #visibility struct #client(::proconsul_rpc::Client);

        #[allow(dead_code)]
        impl #client {
            /// Calls the servers of `client`.
            #visibility fn new(client: &::proconsul_rpc::Client) -> Self {
                Self(::core::clone::Clone::clone(client))
            }

            #(#calls)*
        }
    }
}

/// Returns the method with a future that is `Send`. Implementations still write `async fn`.
fn declaration(method: &Method) -> TokenStream {
    let attributes = &method.item.attrs;
    let output = &method.output;
    let mut signature = method.item.sig.clone();
    signature.asyncness = None;
    signature.output = parse_quote!(-> impl ::core::future::Future<Output = #output> + ::core::marker::Send);
    let body = method.item.default.as_ref().map_or_else(|| quote!(;), |body| quote!({ async move #body }));
    quote!(#(#attributes)* #signature #body)
}

/// Returns the expression of the method's row and handler.
fn handler(service: &Ident, method: &Method) -> TokenStream {
    // These names cannot clash with the names of the user's arguments.
    let this = Ident::new("service", Span::mixed_site());
    let context = Ident::new("context", Span::mixed_site());
    let Method { wire_name, reply, .. } = method;
    let function = &method.item.sig.ident;
    let conditions = attributes(method, &["cfg"]);
    let (names, types) = arguments(method);
    let passed = method.parameters.iter().map(|parameter| match parameter {
        Parameter::Context => quote!(&#context),
        Parameter::Argument(name, _) => quote!(#name),
    });
    let argument = argument_type(method);
    let pattern = if names.is_empty() { quote!(_) } else { argument_value(method) };
    let constructor = match method.kind {
        Kind::Once => quote!(once),
        Kind::Repeatable => quote!(repeatable),
        Kind::Watch => quote!(watch),
    };
    let handling = quote!(<Implementation as #service>::#function(&#this, #(#passed),*).await);
    // An error type that does not convert is reported at the user's return type.
    let result = Ident::new("result", method.output.span());
    let converted = quote_spanned!(method.output.span()=> let #result = #handling; ::proconsul_rpc::__private::boxed_error(#result));
    let check = types
        .iter()
        .copied()
        .chain([reply])
        .map(|ty| quote_spanned!(ty.span()=> ::proconsul_rpc::__private::is_message::<#ty>();));
    quote! {
        #(#conditions)*
        {
            #(#check)*
            let #this = ::std::sync::Arc::clone(&self.0);
            ::proconsul_rpc::Method::#constructor::<#argument, #reply, _>(#wire_name, move |#context, #pattern| {
                let #this = ::std::sync::Arc::clone(&#this);
                async move { #converted }
            })
        }
    }
}

fn client_method(method: &Method) -> TokenStream {
    let Method { wire_name, reply, .. } = method;
    let function = &method.item.sig.ident;
    let mut kept: Vec<_> = attributes(method, &["cfg", "doc", "deprecated"]).cloned().collect();
    if attributes(method, &["doc"]).next().is_none() {
        let text = format!("Calls `{wire_name}`.");
        kept.push(parse_quote!(#[doc = #text]));
    }
    let (names, types) = arguments(method);
    let argument = argument_type(method);
    let value = argument_value(method);
    let this = quote!(self);
    if method.kind == Kind::Watch {
        return quote! {
            #(#kept)*
            pub fn #function(&self, #(#names: #types),*) -> ::proconsul_rpc::Changes<#reply> {
                self.0.watch::<#argument, #reply>(#wire_name, #value)
            }
        };
    }
    let is_repeatable = method.kind == Kind::Repeatable;
    // The compiler reports an unfit type at the call and at the `await` too.
    let sending = quote_spanned! {function.span()=>
        ::proconsul_rpc::__private::call::<#argument, #reply>(&#this.0, #wire_name, #value, #is_repeatable).await
    };
    quote! {
        #(#kept)*
        pub async fn #function(&self, #(#names: #types),*) -> ::core::result::Result<#reply, ::proconsul_rpc::CallError> {
            #sending
        }
    }
}

/// Returns the one type that carries all arguments. An error about a tuple points at the method.
fn argument_type(method: &Method) -> TokenStream {
    match &arguments(method).1[..] {
        [] => quote!(::proconsul_rpc::__private::NoArgument),
        [ty] => quote!(#ty),
        types => quote_spanned!(method.item.sig.ident.span()=> (#(#types),*)),
    }
}

/// Returns the value of [`argument_type`], which is also its pattern.
fn argument_value(method: &Method) -> TokenStream {
    match &arguments(method).0[..] {
        [] => quote!(::proconsul_rpc::__private::NoArgument),
        [name] => quote!(#name),
        names => quote!((#(#names),*)),
    }
}

fn arguments(method: &Method) -> (Vec<&Ident>, Vec<&Type>) {
    let pairs = method.parameters.iter().filter_map(|parameter| match parameter {
        Parameter::Context => None,
        Parameter::Argument(name, ty) => Some((name, &**ty)),
    });
    pairs.unzip()
}

fn attributes<'m>(method: &'m Method, names: &'m [&str]) -> impl Iterator<Item = &'m Attribute> {
    method.item.attrs.iter().filter(|attribute| names.iter().any(|name| attribute.path().is_ident(name)))
}
