//! The derive macro of `proconsul-msgpack`. It writes a structure's fields sorted by key, and reads them by key or by
//! position.
//!
//! The attributes are described at [`macro@Wire`]. The generated code uses `proconsul_msgpack::internal::derive`.

mod attr; // facts about a field, from its attribute and its type
mod carrier; // generates the code that attaches unknown fields to a string
mod expand; // generates the serde implementations
mod shape; // generates the implementation of `Shaped`

use proc_macro::TokenStream;

/// Implements `serde::Serialize`, `serde::Deserialize` and `Shaped` for a structure, with the encoding of Consul's
/// msgpack codec.
///
/// A structure with named fields is written as a map, sorted by the bytes of its keys. It can be read from a map by
/// key, from a list by position, or from nil. The structure must implement `Default`, which supplies the values of
/// missing fields. Unknown fields are skipped, and if a key is repeated, its last value wins.
///
/// A structure with one unnamed field is written as that field. A structure without fields is written as an empty map.
///
/// A field's key is its name in PascalCase (`node_name` is `NodeName`). In `#[wire(...)]`:
///
/// | | |
/// |---|---|
/// | `"ServiceID"` | sets the key, if it differs from the field's name in PascalCase |
/// | `embed` | flattens the field's own fields into this structure, like an embedded struct in Go; its type must derive `Wire` too |
/// | `omit_empty` | left out when equal to its type's default |
/// | `nil_when_empty` | written as nil when `is_empty()` |
/// | `default = "path"` | a missing field gets the value of `path()`, and not its type's default |
/// | `skip` | not on the wire |
/// | `rest` | a `Rest` that keeps unknown fields and writes them back; not allowed in embedded structures |
/// | `carrier` | a `GoStr` that carries the unknown fields of this structure and of its inner structures (see `Carrier`); not allowed in embedded or generic structures |
/// | `secret` | on the only field of a tuple structure, marks that structure as a secret (see `Shaped::IS_SECRET`) |
/// | `with = "path"` | written and read by `path::serialize` and `path::deserialize`; `path::shape` returns its shape |
///
/// `Vec<u8>`, `bytes::Bytes`, `&[u8]`, `Cow<[u8]>` and an `Option` of any of them are encoded as byte strings. `&str`,
/// `&[u8]` and `Cow` borrow from the input. A lifetime parameter is taken to be the lifetime of the input bytes.
#[proc_macro_derive(Wire, attributes(wire))]
pub fn wire(input: TokenStream) -> TokenStream {
    let input = syn::parse_macro_input!(input as syn::DeriveInput);
    expand::wire(&input).unwrap_or_else(syn::Error::into_compile_error).into()
}
