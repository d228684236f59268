//! Names of identities, and variables of templated policies.

use proconsul_acl::Template;
use proconsul_structs::acl::AclTemplatedPolicyVariables;
use proconsul_types::internal::GoQuoted;

/// Longest name of a service or node identity.
const IDENTITY_BYTES_MAX: usize = 256;

/// True for a name of a service or node identity: lower-case letters and digits, with `-` and `_` between them.
pub fn is_identity_name(name: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    name.len() <= IDENTITY_BYTES_MAX
        && name.first().is_some_and(is_plain)
        && name.last().is_some_and(is_plain)
        && name.iter().all(|byte| is_plain(byte) || b"-_".contains(byte))
}

/// Checks the variables of a templated policy.
///
/// # Errors
/// The template needs a name, which is missing or invalid. The text is Consul's.
pub fn check_variables(template: &Template, variables: Option<&AclTemplatedPolicyVariables>) -> Result<(), String> {
    // The text for nodes has two spaces behind the name.
    let identities = [(&Template::SERVICE, ("service", " ")), (&Template::NODE, ("node", "  "))];
    let identity = identities.iter().find(|(of, _)| of.id == template.id).map(|(_, kind)| kind);
    let against_schema = |cause| Err(format!("1 error occurred:\n\t* {cause}\n\n"));
    match (variables.map(|variables| &variables.name), identity) {
        _ if !template.takes_name => Ok(()),
        (None, _) => against_schema("Invalid type. Expected: object, given: null"),
        (Some(name), Some((kind, gap))) if !is_identity_name(name) => Err(format!(
            "{kind} identity {}{gap}has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed",
            GoQuoted(&name.to_str_lossy())
        )),
        (Some(name), _) if name.is_empty() => against_schema("name is required"),
        _ => Ok(()),
    }
}
