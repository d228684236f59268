//! Checks of names and metadata, with Consul's texts.
use std::collections::BTreeMap;

use tonic::Status;

/// Consul's bounds on metadata: pairs, and bytes of a key and a value.
const META_PAIRS_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
const META_VALUE_BYTES_MAX: usize = 512;

/// Accepts the default partition only, as there are no others.
pub(crate) fn partition(partition: &str) -> Result<(), Status> {
    default_only(partition, "Partitions")
}

/// Accepts the default namespace only, as there are no others.
pub(super) fn namespace(namespace: &str) -> Result<(), Status> {
    default_only(namespace, "Namespaces")
}

fn default_only(name: &str, feature: &str) -> Result<(), Status> {
    if name.is_empty() || name.eq_ignore_ascii_case("default") {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("{feature} are a Consul Enterprise feature")))
}

/// Checks that a peer's name is a DNS label in lower case.
pub(super) fn name(name: &str) -> Result<(), String> {
    let ends = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    let bytes = name.as_bytes();
    let inner = bytes.iter().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || *byte == b'-');
    if ends(bytes.first()) && ends(bytes.last()) && inner && bytes.len() <= 63 {
        return Ok(());
    }
    Err(format!(
        "{name} is not a valid peer name: a valid peering name must consist of lower case alphanumeric characters or '-', and \
         must start and end with an alphanumeric character"
    ))
}

/// Checks metadata against Consul's bounds.
pub(super) fn metadata(meta: &BTreeMap<String, String>) -> Result<(), String> {
    let failed = |why: String| Err(format!("meta tags failed validation: {why}"));
    if meta.len() > META_PAIRS_MAX {
        return failed(format!("Node metadata cannot contain more than {META_PAIRS_MAX} key/value pairs"));
    }
    for (key, value) in meta {
        let why = if key.is_empty() {
            "Key cannot be blank".to_owned()
        } else if !key.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')) {
            "Key contains invalid characters".to_owned()
        } else if key.len() > META_KEY_BYTES_MAX {
            format!("Key is too long (limit: {META_KEY_BYTES_MAX} characters)")
        } else if key.starts_with("consul-") {
            "Key prefix 'consul-' is reserved for internal use".to_owned()
        } else if value.len() > META_VALUE_BYTES_MAX {
            format!("Value is too long (limit: {META_VALUE_BYTES_MAX} characters)")
        } else {
            continue;
        };
        return failed(format!("Couldn't load metadata pair ('{key}', '{value}'): {why}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_named_like_a_dns_label() {
        for good in ["a", "0", "peer-1", &"a".repeat(63)] {
            assert_eq!(name(good), Ok(()));
        }
        for bad in ["", "-a", "a-", "A", "a_b", "a.b", &"a".repeat(64)] {
            assert!(name(bad).is_err_and(|text| text.starts_with(&format!("{bad} is not a valid peer name: "))));
        }
    }

    #[test]
    fn metadata_has_bounds() {
        let one = |key: &str, value: &str| metadata(&BTreeMap::from([(key.to_owned(), value.to_owned())]));
        assert_eq!(one("a", "b"), Ok(()));
        assert!(one("", "b").is_err_and(|text| text.ends_with("('', 'b'): Key cannot be blank")));
        assert!(one("consul-x", "").is_err_and(|text| text.ends_with("reserved for internal use")));
        assert!(one("a b", "").is_err_and(|text| text.ends_with("Key contains invalid characters")));
    }
}
