//! Support for the fields and config entry kinds that Consul added after version 1.21.
//!
//! The Rust structs have no members for these fields. Each stored record keeps its unknown fields in encoded form, as a [`Carrier`] or in
//! its `rest` map, and the functions here read the fields that a server acts on. [`check_write`] decides whether a leader accepts a write
//! request that has unknown fields.

use proconsul_msgpack::{
    Carrier, GoStr, Shape, Shaped, Value, Verbatim, from_slice,
    internal::{UnknownField, find_unknown},
    to_vec,
};
use proconsul_types::WireText;
use serde::de::DeserializeOwned;

use crate::{
    __private::entry_fields,
    acl::{AclAuthMethod, AclToken},
    catalog::RegisterRequest,
    config_entry::{ConfigEntryKind, ServiceDefaults},
    intention::SourceIntention,
    service::ServicePort,
};

/// Maximum total size of the unknown fields (keys and values) in one request, in bytes. It equals Consul's default size limit for a
/// transaction.
pub const UNKNOWN_BYTES_MAX: usize = 512 * 1024;

/// Maximum length, in characters, of a field path that is quoted in an error message.
const PATH_CHARS_MAX: usize = 200;

/// Kind of the config entry with the cluster's rate limits, since Consul 2.0.
pub const RATE_LIMIT: &str = "rate-limit";
/// Kind of the config entry of an inference gateway, since Consul 2.1.
pub(crate) const INFERENCE_GATEWAY: &str = "inference-gateway";

const TOKEN_NAME: &str = "Name";
const TOKEN_NAME_FORMAT: &str = "TokenNameFormat";

/// Returns true for the config entry kinds that Consul added after version 1.21.
pub fn is_newer_kind(kind: &ConfigEntryKind) -> bool {
    matches!(kind, ConfigEntryKind::Unknown(kind) if *kind == RATE_LIMIT || *kind == INFERENCE_GATEWAY)
}

/// Returns false if a Consul version after 1.21 defines this field with a type that `value` does not have.
///
/// Agents of that version could not decode a reply with such a value. `structure` is the Rust name of the struct that has the field, and
/// `value` is encoded as msgpack.
pub fn has_valid_type(structure: &str, key: &[u8], value: &[u8]) -> bool {
    fn is<T: DeserializeOwned>(value: &[u8]) -> bool {
        from_slice::<T>(value).is_ok()
    }
    match (structure, std::str::from_utf8(key).unwrap_or_default()) {
        ("NodeService", "Ports") | ("ConnectProxyConfig", "LocalServicePorts") => is::<Vec<ServicePort>>(value),
        ("Upstream", "DestinationPort") | ("AclToken", TOKEN_NAME) | ("AclAuthMethod", TOKEN_NAME_FORMAT) => {
            is::<GoStr>(value)
        }
        _ => entry_fields::find(structure, key).is_none_or(|field| (field.accepts)(value)),
    }
}

/// Checks that storing an encoded write request will preserve all its unknown fields.
///
/// Top-level fields of the request are options of the call and need not be preserved. Fields with a zero value need not be preserved
/// either.
///
/// # Errors
/// Names the first field that has no place in a stored record, has the wrong type, or exceeds [`UNKNOWN_BYTES_MAX`].
pub fn check_write(request: Shape, body: &[u8]) -> Result<(), WireText> {
    let (mut bytes, mut refusal) = (0, None);
    let walked = find_unknown(request, body, |field| {
        if refusal.is_some() {
            return;
        }
        bytes += if field.is_kept { field.key.len() + field.value.len() } else { 0 };
        refusal = fault_of(field, bytes).map(|cause| {
            let path: String = field.to_string().chars().take(PATH_CHARS_MAX).collect();
            format!("cannot store the field {path}: {cause}")
        });
    });
    let unreadable = walked.err().map(|cause| format!("cannot store the request's unknown fields: {cause}"));
    refusal.or(unreadable).map_or(Ok(()), |text| Err(WireText::other(text)))
}

/// Returns the reason why a field of a write request that this version does not know cannot be stored, or `None` if it is acceptable.
///
/// Stored records keep such fields in encoded form, up to a size limit. `bytes` is the total size of those that the request would store, up
/// to and including this field.
fn fault_of(field: &UnknownField<'_>, bytes: usize) -> Option<String> {
    if !field.is_kept || is_taken_when_stored(field) {
        let is_lost = !field.is_top_level() && !field.is_zero();
        is_lost.then(|| "this server does not know it, and has no place to keep it. Leave it out".to_owned())
    } else if bytes > UNKNOWN_BYTES_MAX {
        Some(format!("the request's unknown fields are larger than the limit of {UNKNOWN_BYTES_MAX} bytes"))
    } else if from_slice::<Value>(field.value).is_err() {
        Some("its value has too many parts, or nests too deep".to_owned())
    } else if !has_valid_type(field.structure, field.key, field.value) {
        Some("its value does not have the type that the field has in Consul".to_owned())
    } else {
        None
    }
}

/// Returns true if an unknown field's key would collide with a known field when it is stored.
///
/// That can happen because a `Node` is written to snapshots as a `RegisterRequest`, and an `Intention` is stored as a `SourceIntention`.
fn is_taken_when_stored(field: &UnknownField<'_>) -> bool {
    let stored = match field.structure {
        "Node" => RegisterRequest::shape(),
        "Intention" => SourceIntention::shape(),
        _ => return false,
    };
    matches!(stored, Shape::Struct(stored) if stored().fields.iter().any(|known| known.key.as_bytes() == field.key))
}

fn text(kept: Option<&Verbatim>) -> GoStr {
    kept.and_then(|value| from_slice(value.as_bytes()).ok()).unwrap_or_default()
}

impl AclToken {
    /// Returns the token's `Name`; empty if it has none.
    pub fn name(&self) -> GoStr {
        text(self.unknown_fields().get(TOKEN_NAME))
    }

    /// Sets the token's `Name`. Unknown fields such as this are stored inside the [`description`](Self::description) value, so assign the
    /// description first.
    ///
    /// # Errors
    /// The name is longer than MessagePack can express.
    pub fn set_name(&mut self, name: &str) -> Result<(), proconsul_msgpack::EncodeError> {
        let mut fields = self.unknown_fields().clone();
        fields.insert(GoStr::from_static(TOKEN_NAME), Verbatim::from_encoding(to_vec(name)?.into()));
        self.set_unknown_fields(fields);
        Ok(())
    }
}

impl AclAuthMethod {
    /// Returns the auth method's `TokenNameFormat`: the template for the names of the tokens that it creates. Empty if they get no name.
    pub fn token_name_format(&self) -> GoStr {
        text(self.unknown_fields().get(TOKEN_NAME_FORMAT))
    }
}

impl ServiceDefaults {
    /// Returns the entry's `MaxRequestHeadersKB`: the largest size of the headers that the service's proxies accept.
    pub fn max_request_headers_kb(&self) -> Option<u32> {
        entry_fields::MAX_REQUEST_HEADERS_KB.get(&self.rest)
    }
}
