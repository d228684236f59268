//! Derive of proconsul-msgpack: fields written sorted by key, read by key or by position.
//!
//! The attributes are described at [`macro@Wire`]. The generated code uses `proconsul_msgpack::internal::derive`.

mod attr; // facts about a field, from its attribute and its type
mod carrier; // generates the code that attaches unknown fields to a string
mod expand; // generates the serde implementations
mod shape; // generates the implementation of `Shaped`

use proc_macro::TokenStream;

/// Implements `serde::Serialize` and `serde::Deserialize` for a structure as Consul's codec does, and `Shaped`.
///
/// A structure with named fields is written as a map sorted by the keys' bytes. It is read from a map by key, from a list by
/// position, or from nil. Missing fields keep their value of `Default`, unknown ones are skipped, and of a repeated key the last
/// counts. The structure must implement `Default`. A structure of one unnamed field is written as that field; one without fields
/// as the empty map.
///
/// A field's key is its name in PascalCase (`node_name` is `NodeName`). In `#[wire(...)]`:
///
/// | | |
/// |---|---|
/// | `"ServiceID"` | the key, where it is not the name's PascalCase |
/// | `embed` | the field's own fields stand in its place; its type derives `Wire` too |
/// | `omit_empty` | left out when equal to its type's default |
/// | `nil_when_empty` | written as nil when `is_empty()` |
/// | `default = "path"` | a missing field gets the value of `path()`, and not its type's default |
/// | `skip` | not on the wire |
/// | `rest` | a `Rest` that keeps unknown fields and writes them back; not in embedded structures |
/// | `carrier` | a `GoStr` to which unknown fields are attached, also the unknown fields of inner structures: see `Carrier`; not in embedded or generic structures |
/// | `secret` | on the one unnamed field of a structure: the structure is a secret, see `Shaped::IS_SECRET` |
/// | `with = "path"` | written and read by `path::serialize` and `path::deserialize`; `path::shape` returns its shape |
///
/// `Vec<u8>`, `bytes::Bytes`, `&[u8]`, `Cow<[u8]>` and options of them are byte strings. `&str`, `&[u8]` and `Cow` borrow.
/// A lifetime parameter is taken to be the lifetime of the input bytes.
#[proc_macro_derive(Wire, attributes(wire))]
pub fn wire(input: TokenStream) -> TokenStream {
    let input = syn::parse_macro_input!(input as syn::DeriveInput);
    expand::wire(&input).unwrap_or_else(syn::Error::into_compile_error).into()
}
