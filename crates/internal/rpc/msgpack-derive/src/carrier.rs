//! Generates the code for a structure that has a carrier: a `GoStr` field to which its unknown fields are attached, so
//! that they survive a round trip.

use proc_macro2::{Ident, TokenStream};
use quote::quote;

use crate::attr::{FieldInfo, Role};

/// Parts of a structure's implementations that depend on whether it has a carrier, a `GoStr` field to which its unknown fields are
/// attached.
pub(crate) struct Code {
    /// Implementations of `Carrier` and `ReadKnown`.
    pub(crate) items: TokenStream,
    /// The statements at the start of the generated `serialize` method.
    pub(crate) write: TokenStream,
    /// An expression that reads from `deserializer` into `place`, which must hold the default value.
    pub(crate) read: TokenStream,
}

/// Generates the code that preserves a structure's unknown msgpack fields by attaching them to its string field marked `#[wire(carrier)]`.
///
/// `read` is the expression that decodes the known fields. It is returned unchanged if no field has that mark.
pub(crate) fn code(name: &Ident, fields: &[FieldInfo<'_>], read: TokenStream) -> Code {
    let Some(FieldInfo { name: carrier, .. }) = fields.iter().find(|field| field.is_carrier) else {
        return Code { items: quote!(), write: quote!(), read };
    };
    let rest = fields.iter().find(|field| matches!(field.role, Role::Rest)).map(|field| field.name);
    let has_rest = rest.is_some();
    let rest = match rest {
        Some(rest) => quote!(::core::option::Option::Some(&self.#rest)),
        None => quote!(::core::option::Option::None),
    };
    Code {
        items: quote! {
            #[automatically_derived]
            impl __p::Carrier for #name {
                #[inline]
                fn carrier(&self) -> &__p::GoStr {
                    &self.#carrier
                }
                #[inline]
                fn carrier_mut(&mut self) -> &mut __p::GoStr {
                    &mut self.#carrier
                }
            }
            #[automatically_derived]
            impl<'de> __p::ReadKnown<'de> for #name {
                const HAS_REST: bool = #has_rest;
                #[inline]
                fn read_known<__D: __serde::Deserializer<'de>>(
                    deserializer: __D, place: &mut Self,
                ) -> ::core::result::Result<(), __D::Error> {
                    #read
                }
            }
        },
        write: quote! {
            if __p::Carrier::may_have_unknown_fields(self) {
                return __p::write_carrier(self, #rest, serializer);
            }
        },
        read: quote!(__p::read_carrier(deserializer, place)),
    }
}
