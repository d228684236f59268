//! Ids and names of ACL records.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
pub(crate) use proconsul_state::acl::is_identity_name;
pub(super) use proconsul_state::entry_rules::quoted;
pub(crate) use proconsul_types::internal::is_uuid;
use uuid::Uuid;

use crate::call::faults::require;

/// Start of the ids of built-in records.
pub(super) const RESERVED_PREFIX: &str = "00000000-0000-0000-0000-0000000000";
/// Longest name of a policy or of an auth method.
const NAME_BYTES_MAX: usize = 128;
/// Longest name of a role.
const ROLE_NAME_BYTES_MAX: usize = 256;

/// Draws an id or a secret from the operating system's generator. With 122 random bits it needs no check against stored ones.
pub(crate) fn new_id() -> GoStr {
    Uuid::new_v4().to_string().into()
}

/// True for a valid name of a role.
pub(crate) fn is_role_name(name: &[u8]) -> bool {
    (1..=ROLE_NAME_BYTES_MAX).contains(&name.len()) && is_word(name)
}

/// True for a valid name of an auth method.
pub(crate) fn is_auth_method_name(name: &[u8]) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && is_word(name)
}

/// Checks the name of a policy: one word, or two with a slash between them.
pub(crate) fn check_policy_name(name: &[u8]) -> Result<(), Fault> {
    const INVALID: &str = "Invalid Policy: invalid Name.";
    require!(
        (1..=NAME_BYTES_MAX).contains(&name.len()),
        "{INVALID} Length must be greater than 0 and less than {NAME_BYTES_MAX}"
    );
    require!(
        !name.starts_with(b"/") && !name.starts_with(b"builtin/"),
        "{INVALID} Names cannot be prefixed with '/' or 'builtin/'"
    );
    require!(
        name.splitn(2, |byte| *byte == b'/').all(is_word),
        "{INVALID} Only alphanumeric characters, a single '/', '-' and '_' are allowed"
    );
    Ok(())
}

fn is_word(text: &[u8]) -> bool {
    text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_name_has_its_alphabet_and_length() {
        // Policy, role, auth method, identity.
        for (name, expected) in [
            ("", [false; 4]),
            ("a b", [false; 4]),
            ("web\n", [false; 4]),
            ("a/b/c", [false; 4]),
            ("/a", [false; 4]),
            ("builtin/a", [false; 4]),
            ("a-b_1", [true; 4]),
            ("a/b", [true, false, false, false]),
            ("a/", [true, false, false, false]),
            ("Web", [true, true, true, false]),
            ("-a", [true, true, true, false]),
            ("a_", [true, true, true, false]),
            (&"a".repeat(128), [true; 4]),
            (&"a".repeat(129), [false, true, false, true]),
            (&"a".repeat(256), [false, true, false, true]),
            (&"a".repeat(257), [false; 4]),
        ] {
            let it = name.as_bytes();
            let valid =
                [check_policy_name(it).is_ok(), is_role_name(it), is_auth_method_name(it), is_identity_name(it)];
            assert_eq!(valid, expected, "{name:?}");
        }
    }
}
