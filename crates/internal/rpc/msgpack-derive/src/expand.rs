//! Generates the implementations of `Serialize`, `Deserialize` and the traits behind them.

use std::collections::BTreeMap;

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{
    Data, DeriveInput, Error, Fields, GenericParam, Generics, Lifetime, LifetimeParam, Result, Token, TypeParam,
    TypeParamBound, Visibility, parse_quote,
};

use crate::attr::{FieldInfo, Role, role_of};
use crate::{carrier, shape};

pub(crate) fn wire(input: &DeriveInput) -> Result<TokenStream> {
    let Data::Struct(data) = &input.data else {
        return Err(Error::new_spanned(&input.ident, "only structures have fields to write"));
    };
    let body = match &data.fields {
        Fields::Unnamed(fields) if fields.unnamed.len() == 1 => transparent(input, &fields.unnamed[0].ty),
        Fields::Unnamed(fields) => return Err(Error::new_spanned(fields, "fields need names to have keys")),
        Fields::Unit => Structure { input, fields: Vec::new() }.expand(),
        Fields::Named(fields) => {
            let fields = fields.named.iter().filter_map(|field| Some(FieldInfo::of(field, field.ident.as_ref()?)));
            Structure { input, fields: fields.collect::<Result<_>>()? }.expand()
        }
    };
    let shape = shape::shaped(input)?;
    Ok(quote! {
        #[allow(clippy::all, unused_qualifications)]
        const _: () = {
            use ::proconsul_msgpack::internal::derive as __p;
            use __p::serde as __serde;
            #body
            #shape
        };
    })
}

/// Returns the input's generics with a bound on each type parameter and, if `de` is set, a lifetime `'de` that outlives the
/// others.
pub(crate) fn generics_with(input: &DeriveInput, bound: TokenStream, de: bool) -> Generics {
    let mut generics = input.generics.clone();
    for param in &mut generics.params {
        if let GenericParam::Type(param) = param {
            param.bounds.extend(bounds(&bound));
        }
    }
    if de {
        let mut lifetime = LifetimeParam::new(Lifetime::new("'de", proc_macro2::Span::call_site()));
        lifetime.bounds.extend(input.generics.lifetimes().map(|param| param.lifetime.clone()));
        generics.params.insert(0, GenericParam::Lifetime(lifetime));
    }
    generics
}

/// Converts a generic parameter, such as `T: Bound`, to the argument that names it, such as `T`.
fn argument(param: &GenericParam) -> TokenStream {
    match param {
        GenericParam::Lifetime(param) => param.lifetime.to_token_stream(),
        GenericParam::Type(param) => param.ident.to_token_stream(),
        GenericParam::Const(param) => param.ident.to_token_stream(),
    }
}

/// Parses `A + B` as bounds.
fn bounds(tokens: &TokenStream) -> Punctuated<TypeParamBound, Token![+]> {
    let param: TypeParam = parse_quote!(T: #tokens);
    param.bounds
}

/// Generates the code for a structure of one unnamed field, which is written as that field.
fn transparent(input: &DeriveInput, ty: &syn::Type) -> TokenStream {
    let name = &input.ident;
    let (_, types, wheres) = input.generics.split_for_impl();
    let ser = generics_with(input, quote!(__serde::Serialize), false);
    let de = generics_with(input, quote!(__serde::Deserialize<'de>), true);
    let (ser, _, _) = ser.split_for_impl();
    let (de, _, _) = de.split_for_impl();
    let (write, read) = match role_of(ty) {
        Role::Bytes => (quote!(&__p::WriteBytes(&self.0)), quote!(__p::ReadBytes<#ty>)),
        Role::Text => (quote!(&self.0), quote!(__p::ReadText)),
        _ => (quote!(&self.0), quote!(__Own<#ty>)),
    };
    quote! {
        #[automatically_derived]
        impl #ser __serde::Serialize for #name #types #wheres {
            fn serialize<__S: __serde::Serializer>(&self, serializer: __S) -> ::core::result::Result<__S::Ok, __S::Error> {
                __serde::Serialize::serialize(#write, serializer)
            }
        }
        #[automatically_derived]
        impl #de __serde::Deserialize<'de> for #name #types #wheres {
            fn deserialize<__D: __serde::Deserializer<'de>>(deserializer: __D) -> ::core::result::Result<Self, __D::Error> {
                #[allow(dead_code)]
                struct __Own<T>(T);
                impl<'de, T: __serde::Deserialize<'de>> __serde::Deserialize<'de> for __Own<T> {
                    fn deserialize<D: __serde::Deserializer<'de>>(deserializer: D) -> ::core::result::Result<Self, D::Error> {
                        T::deserialize(deserializer).map(Self)
                    }
                }
                let inner: #read = __serde::Deserialize::deserialize(deserializer)?;
                ::core::result::Result::Ok(Self(inner.0))
            }
        }
    }
}

/// The input of the derive if it is a struct with named fields, or a unit struct.
struct Structure<'a> {
    input: &'a DeriveInput,
    fields: Vec<FieldInfo<'a>>,
}

impl Structure<'_> {
    /// Returns the fields that are on the wire.
    fn wired(&self) -> impl Iterator<Item = &FieldInfo<'_>> {
        self.fields.iter().filter(|field| !matches!(field.role, Role::Skip | Role::Rest))
    }

    /// Splits the fields into runs. A run is a sequence of the structure's own fields, followed by at most one embedded
    /// structure.
    fn runs(&self) -> Vec<(Vec<&FieldInfo<'_>>, Option<&FieldInfo<'_>>)> {
        let mut runs = vec![(Vec::new(), None)];
        for field in self.wired() {
            let last = runs.len() - 1;
            if matches!(field.role, Role::Embed) {
                runs[last].1 = Some(field);
                runs.push((Vec::new(), None));
            } else {
                runs[last].0.push(field);
            }
        }
        runs
    }

    fn has_embedded(&self) -> bool {
        self.wired().any(|field| matches!(field.role, Role::Embed))
    }

    fn expand(&self) -> TokenStream {
        let name = &self.input.ident;
        let text = name.to_string();
        let (_, types, wheres) = self.input.generics.split_for_impl();
        let ser = generics_with(self.input, quote!(__serde::Serialize + ::core::default::Default), false);
        let de = generics_with(
            self.input,
            quote!(__serde::Serialize + __serde::Deserialize<'de> + ::core::default::Default),
            true,
        );
        let (ser, _, _) = ser.split_for_impl();
        let (de, _, _) = de.split_for_impl();
        let keys = self.keys();
        // `NAMES` is overridden with an array of the exact length only if the type is not generic, because an array's
        // length cannot depend on a generic parameter.
        let names = types.to_token_stream().is_empty().then(|| {
            let keys = quote!(<#name as __p::Fields>::KEYS);
            quote!(const NAMES: &'static [&'static str] = &#keys.exact::<{ #keys.len() }>();)
        });
        let field_number = self.field_number();
        let present = self.present();
        let write_field = self.by_number(
            |field| self.write(field),
            |embedded| {
                let name = embedded.name;
                quote!(__p::Fields::write_field(&self.#name, number, out))
            },
            quote!(::core::result::Result::Ok(())),
        );
        let read_field = self.by_number(
            |field| self.read(field),
            |embedded| {
                let name = embedded.name;
                quote!(__p::ReadFields::read_field(&mut self.#name, number, from))
            },
            quote!(::core::result::Result::Ok(false)),
        );
        let write_all = self.write_all();
        let (keeps_rest, write_rest, read_struct) = self.rest();
        let carrier::Code { items: carrier, write: write_carrier, read } =
            carrier::code(name, &self.fields, quote!(__p::#read_struct(#text, deserializer, place)));
        let precompiled = self.precompiled();
        let set_defaults = self.set_defaults();
        let call_set_defaults = set_defaults.is_some().then(|| quote!(__p::ReadFields::set_defaults(place);));
        quote! {
            #keeps_rest
            #carrier
            #precompiled
            #[automatically_derived]
            impl #ser __p::Fields for #name #types #wheres {
                const KEYS: &'static __p::Keys = &__p::Keys::NONE #keys;
                #names
                #[inline]
                fn field_number(key: &[u8]) -> ::core::option::Option<usize> {
                    #field_number
                }
                #[inline]
                fn fields_present(&self) -> usize {
                    #present
                }
                #[cfg_attr(not(debug_assertions), inline(always))]
                #[allow(unused_variables)]
                fn write_field<__S: __serde::ser::SerializeStruct>(
                    &self, number: usize, out: &mut __S,
                ) -> ::core::result::Result<(), __S::Error> {
                    #write_field
                }
            }
            #[automatically_derived]
            impl #de __p::ReadFields<'de> for #name #types #wheres {
                #[inline]
                #[allow(unused_variables)]
                fn read_field<__R: __p::ReadNext<'de>>(
                    &mut self, number: usize, from: &mut __R,
                ) -> ::core::result::Result<bool, __R::Error> {
                    #read_field
                }
                #set_defaults
            }
            #[automatically_derived]
            impl #ser __serde::Serialize for #name #types #wheres {
                #[inline(never)]
                fn serialize<__S: __serde::Serializer>(
                    &self, serializer: __S,
                ) -> ::core::result::Result<__S::Ok, __S::Error> {
                    #write_carrier
                    #write_rest
                    #[allow(unused_mut)]
                    let mut state = __serde::Serializer::serialize_struct(
                        serializer, #text, __p::Fields::fields_present(self),
                    )?;
                    #[allow(unused_variables)]
                    let out = &mut state;
                    #write_all
                    __serde::ser::SerializeStruct::end(state)
                }
            }
            #[automatically_derived]
            impl #de __serde::Deserialize<'de> for #name #types #wheres {
                #[inline(never)]
                fn deserialize<__D: __serde::Deserializer<'de>>(
                    deserializer: __D,
                ) -> ::core::result::Result<Self, __D::Error> {
                    let mut out = <Self as ::core::default::Default>::default();
                    let place = &mut out;
                    #call_set_defaults
                    #read?;
                    ::core::result::Result::Ok(out)
                }
                #[inline(never)]
                fn deserialize_in_place<__D: __serde::Deserializer<'de>>(
                    deserializer: __D, place: &mut Self,
                ) -> ::core::result::Result<(), __D::Error> {
                    *place = <Self as ::core::default::Default>::default();
                    #call_set_defaults
                    #read
                }
            }
        }
    }

    /// Returns the method `set_defaults`, if a field has the attribute `default`, or is embedded and so may have such fields.
    fn set_defaults(&self) -> Option<TokenStream> {
        let set = |FieldInfo { name, role, default, .. }: &FieldInfo<'_>| match role {
            Role::Embed => Some(quote!(__p::ReadFields::set_defaults(&mut self.#name);)),
            _ => default.as_ref().map(|default| quote!(self.#name = #default();)),
        };
        let steps: Vec<_> = self.wired().filter_map(set).collect();
        (!steps.is_empty()).then(|| quote!(#[inline] fn set_defaults(&mut self) { #(#steps)* }))
    }

    /// Generates `impl Precompiled`, which makes the defining crate compile the structure's codec once for all dependent crates. Returns
    /// `None` unless the structure is `pub` and not generic.
    fn precompiled(&self) -> Option<TokenStream> {
        let name = &self.input.ident;
        let applies = matches!(self.input.vis, Visibility::Public(_)) && self.input.generics.params.is_empty();
        applies.then(|| {
            quote! {
                #[automatically_derived]
                impl __p::Precompiled for #name {
                    #[inline(never)]
                    fn codec_addresses() -> [*const (); 2] {
                        __p::codec_addresses::<Self>()
                    }
                }
            }
        })
    }

    /// Returns the code for a structure that keeps unknown fields: the implementation of `KeepsRest`, the start of `serialize`,
    /// and the name of the reading function.
    fn rest(&self) -> (TokenStream, TokenStream, Ident) {
        let Some(field) = self.fields.iter().find(|field| matches!(field.role, Role::Rest)) else {
            return (quote!(), quote!(), format_ident!("read_struct"));
        };
        let (name, rest) = (&self.input.ident, field.name);
        let (_, types, wheres) = self.input.generics.split_for_impl();
        let bounded = generics_with(self.input, quote!(__serde::Serialize + ::core::default::Default), false);
        let (bounded, _, _) = bounded.split_for_impl();
        let keeps = quote! {
            #[automatically_derived]
            impl #bounded __p::KeepsRest for #name #types #wheres {
                fn rest(&self) -> &__p::Rest {
                    &self.#rest
                }
                fn rest_mut(&mut self) -> &mut __p::Rest {
                    &mut self.#rest
                }
            }
        };
        let write = quote! {
            if !self.#rest.is_empty() {
                return __p::write_with_rest(self, serializer);
            }
        };
        (keeps, write, format_ident!("read_with_rest"))
    }

    fn keys(&self) -> TokenStream {
        self.wired()
            .map(|field| match field.role {
                Role::Embed => {
                    let ty = field.ty;
                    quote!(.embed(<#ty as __p::Fields>::KEYS))
                }
                _ => {
                    let key = &field.key;
                    quote!(.key(#key))
                }
            })
            .collect()
    }

    /// Generates the body of `field_number`, which maps a key to the number of its field. It matches the structure's
    /// own keys first, by length and then by bytes, and then asks the embedded structures.
    fn field_number(&self) -> TokenStream {
        let mut by_len: BTreeMap<usize, Vec<TokenStream>> = BTreeMap::new();
        let mut embedded = Vec::new();
        let mut base = quote!(0usize);
        let mut number = 0usize;
        for field in self.wired() {
            if let Role::Embed = field.role {
                let ty = field.ty;
                embedded.push(quote! {
                    if let ::core::option::Option::Some(number) = <#ty as __p::Fields>::field_number(key) {
                        return ::core::option::Option::Some(number + #number + #base);
                    }
                });
                base = quote!(#base + <#ty as __p::Fields>::NAMES.len());
                continue;
            }
            let key = proc_macro2::Literal::byte_string(field.key.as_bytes());
            by_len.entry(field.key.len()).or_default().push(quote! {
                if key == #key {
                    return ::core::option::Option::Some(#number + #base);
                }
            });
            number += 1;
        }
        let arms = by_len.iter().map(|(len, tests)| quote!(#len => { #(#tests)* }));
        quote! {
            match key.len() {
                #(#arms)*
                _ => {}
            }
            #(#embedded)*
            ::core::option::Option::None
        }
    }

    fn present(&self) -> TokenStream {
        let own = self.wired().filter(|field| !matches!(field.role, Role::Embed) && !field.omit_empty).count();
        let rest = self.wired().filter_map(|field| {
            let name = field.name;
            match field.role {
                Role::Embed => Some(quote!(+ __p::Fields::fields_present(&self.#name))),
                _ if field.omit_empty => Some(quote!(+ usize::from(!__p::is_default(&self.#name)))),
                _ => None,
            }
        });
        quote!(#own #(#rest)*)
    }

    /// Generates code that dispatches on a field's `number`. Fields are numbered in the order of their declaration,
    /// with the fields of an embedded structure in its place. `own` and `embedded` generate the code for each kind of
    /// field, and `otherwise` is the result for a number that is out of range.
    fn by_number(
        &self,
        own: impl Fn(&FieldInfo<'_>) -> TokenStream,
        embedded: impl Fn(&FieldInfo<'_>) -> TokenStream,
        otherwise: TokenStream,
    ) -> TokenStream {
        let mut out = TokenStream::new();
        for (run, embed) in self.runs() {
            let arms = run.iter().enumerate().map(|(number, field)| {
                let code = own(field);
                quote!(#number => return #code,)
            });
            let len = run.len();
            if len > 0 {
                out.extend(quote! {
                    match number {
                        #(#arms)*
                        _ => {}
                    }
                    let number = number - #len;
                });
            }
            if let Some(field) = embed {
                let code = embedded(field);
                let ty = field.ty;
                out.extend(quote! {
                    if number < <#ty as __p::Fields>::NAMES.len() {
                        return #code;
                    }
                    let number = number - <#ty as __p::Fields>::NAMES.len();
                });
            }
        }
        quote!(#out #otherwise)
    }

    /// Generates code that writes all fields, sorted by key.
    fn write_all(&self) -> TokenStream {
        if self.has_embedded() {
            return quote!(__p::write_sorted(self, out)?;);
        }
        let mut sorted: Vec<_> = self.wired().collect();
        sorted.sort_by(|a, b| a.key.as_bytes().cmp(b.key.as_bytes()));
        let writes = sorted.into_iter().map(|field| self.write(field));
        quote! {
            // Evaluating `ORDER` makes two fields with the same key a compile error.
            const { let _ = <Self as __p::Fields>::ORDER; }
            #(#writes?;)*
        }
    }

    /// Generates an expression of type `Result<(), Error>` that writes one field that is not embedded.
    fn write(&self, field: &FieldInfo<'_>) -> TokenStream {
        let FieldInfo { name, ty, key, .. } = field;
        let value = match &field.role {
            Role::Bytes => quote!(&__p::WriteBytes(&self.#name)),
            Role::With(path) => {
                let (generics, marker) = self.wrapper_generics(Some(quote!('__w)));
                let bounded = generics_with_params(&generics, quote!(__serde::Serialize + ::core::default::Default));
                let (_, types, wheres) = generics.split_for_impl();
                let (bounded, _, _) = bounded.split_for_impl();
                let own = self.input.generics.params.iter().map(argument);
                quote! {&{
                    struct __Write #bounded (&'__w #ty, ::core::marker::PhantomData<#marker>) #wheres;
                    impl #bounded __serde::Serialize for __Write #types #wheres {
                        fn serialize<__S: __serde::Serializer>(
                            &self, serializer: __S,
                        ) -> ::core::result::Result<__S::Ok, __S::Error> {
                            #path::serialize(self.0, serializer)
                        }
                    }
                    __Write::<'_, #(#own),*>(&self.#name, ::core::marker::PhantomData)
                }}
            }
            _ => quote!(&self.#name),
        };
        let write = quote!(__serde::ser::SerializeStruct::serialize_field(out, #key, #value));
        if field.omit_empty {
            return quote! {
                if __p::is_default(&self.#name) {
                    __serde::ser::SerializeStruct::skip_field(out, #key)
                } else {
                    #write
                }
            };
        }
        if field.nil_when_empty {
            return quote! {
                if self.#name.is_empty() {
                    __serde::ser::SerializeStruct::serialize_field(out, #key, &())
                } else {
                    #write
                }
            };
        }
        write
    }

    /// Generates an expression of type `Result<bool, Error>` that reads one field that is not embedded.
    fn read(&self, field: &FieldInfo<'_>) -> TokenStream {
        let FieldInfo { name, ty, .. } = field;
        let (prelude, wrapper) = match &field.role {
            Role::Bytes => (quote!(), quote!(__p::ReadBytes<#ty>)),
            Role::Text => (quote!(), quote!(__p::ReadText)),
            Role::With(path) => {
                let (generics, marker) = self.wrapper_generics(None);
                let bound = quote!(__serde::Serialize + ::core::default::Default);
                let bounded = generics_with_params(&generics, bound.clone());
                let mut reading = generics_with_params(&generics, quote!(#bound + __serde::Deserialize<'de>));
                let mut lifetime = LifetimeParam::new(Lifetime::new("'de", proc_macro2::Span::call_site()));
                lifetime.bounds.extend(generics.lifetimes().map(|param| param.lifetime.clone()));
                reading.params.insert(0, GenericParam::Lifetime(lifetime));
                let (_, types, wheres) = generics.split_for_impl();
                let turbofish = types.as_turbofish();
                let (bounded, _, _) = bounded.split_for_impl();
                let (reading, _, _) = reading.split_for_impl();
                let prelude = quote! {
                    struct __Read #bounded (#ty, ::core::marker::PhantomData<#marker>) #wheres;
                    impl #reading __serde::Deserialize<'de> for __Read #types #wheres {
                        fn deserialize<__D: __serde::Deserializer<'de>>(
                            deserializer: __D,
                        ) -> ::core::result::Result<Self, __D::Error> {
                            ::core::result::Result::Ok(Self(#path::deserialize(deserializer)?, ::core::marker::PhantomData))
                        }
                    }
                };
                (prelude, quote!(__Read #turbofish))
            }
            _ if field.nil_when_empty => (quote!(), quote!(__p::NilAsDefault<#ty>)),
            _ => return quote!(__p::ReadNext::next_into(from, &mut self.#name)),
        };
        let variable = format_ident!("value");
        quote! {{
            #prelude
            ::core::result::Result::Ok(match __p::ReadNext::next::<#wrapper>(from)? {
                ::core::option::Option::Some(#variable) => {
                    self.#name = #variable.0;
                    true
                }
                ::core::option::Option::None => false,
            })
        }}
    }

    /// Returns the generics for a helper type that is declared inside a generated function, and so cannot use the
    /// structure's own generics. It also returns a type that mentions all of them, for the helper's `PhantomData`.
    fn wrapper_generics(&self, extra: Option<TokenStream>) -> (Generics, TokenStream) {
        let mut generics = self.input.generics.clone();
        let lifetimes: Vec<_> = generics.lifetimes().map(|param| param.lifetime.clone()).collect();
        let types: Vec<_> = generics.type_params().map(|param| param.ident.clone()).collect();
        if let Some(lifetime) = extra {
            generics.params.insert(0, parse_quote!(#lifetime));
            for ty in generics.type_params_mut() {
                ty.bounds.push(parse_quote!(#lifetime));
            }
        }
        (generics, quote!((#(&#lifetimes (),)* #(#types,)*)))
    }
}

fn generics_with_params(generics: &Generics, bound: TokenStream) -> Generics {
    let mut generics = generics.clone();
    for param in generics.type_params_mut() {
        param.bounds.extend(bounds(&bound));
    }
    generics
}
