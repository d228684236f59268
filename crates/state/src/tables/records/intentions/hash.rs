//! `Hash` of a `service-intentions` entry, by which datacenters compare their copies.
//!
//! It is a tree of 64-bit FNV-1 hashes over Go's names of types and fields and their values. Source: `mitchellh/hashstructure`, in
//! the version that Consul 1.21.4 uses.

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::ServiceIntentions;
use proconsul_structs::intention::{
    IntentionHttpHeaderPermission, IntentionHttpPermission, IntentionJwtClaimVerification, IntentionJwtProvider,
    IntentionJwtRequirement, IntentionPermission, SourceIntention,
};
use proconsul_structs::{List, Map};

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// Hashes all of an entry but its indexes and its hash.
pub(super) fn of(entry: &ServiceIntentions) -> u64 {
    fnv("ServiceIntentionsConfigEntry")
        ^ text("Kind", &GoStr::from(&entry.kind))
        ^ text("Name", &entry.name)
        ^ list("Sources", &entry.sources, source)
        ^ optional("JWT", entry.jwt.as_ref().map(jwt))
        ^ map("Meta", &entry.meta)
        ^ field("EnterpriseMeta", fnv("EnterpriseMeta"))
}

fn source(source: &SourceIntention) -> u64 {
    // A time has no public fields, so only its presence counts.
    fnv("SourceIntention")
        ^ text("Name", &source.name)
        ^ text("Action", &GoStr::from(&source.action))
        ^ list("Permissions", &source.permissions, permission)
        ^ field("Precedence", fnv(source.precedence.to_le_bytes()))
        ^ text("LegacyID", &source.legacy_id)
        ^ text("Type", &GoStr::from(&source.source_type))
        ^ text("Description", &source.description)
        ^ map("LegacyMeta", &source.legacy_meta)
        ^ optional("LegacyCreateTime", source.legacy_create_time.map(|_| fnv("Time")))
        ^ optional("LegacyUpdateTime", source.legacy_update_time.map(|_| fnv("Time")))
        ^ field("EnterpriseMeta", fnv("EnterpriseMeta"))
        ^ text("Peer", &source.peer)
        ^ text("SamenessGroup", &source.sameness_group)
}

fn permission(permission: &IntentionPermission) -> u64 {
    fnv("IntentionPermission")
        ^ text("Action", &GoStr::from(&permission.action))
        ^ optional("HTTP", permission.http.as_ref().map(http))
        ^ optional("JWT", permission.jwt.as_ref().map(jwt))
}

fn http(http: &IntentionHttpPermission) -> u64 {
    fnv("IntentionHTTPPermission")
        ^ text("PathExact", &http.path_exact)
        ^ text("PathPrefix", &http.path_prefix)
        ^ text("PathRegex", &http.path_regex)
        ^ list("Header", &http.header, header)
        ^ list("Methods", &http.methods, fnv)
}

fn header(header: &IntentionHttpHeaderPermission) -> u64 {
    fnv("IntentionHTTPHeaderPermission")
        ^ text("Name", &header.name)
        ^ flag("Present", header.present)
        ^ text("Exact", &header.exact)
        ^ text("Prefix", &header.prefix)
        ^ text("Suffix", &header.suffix)
        ^ text("Contains", &header.contains)
        ^ text("Regex", &header.regex)
        ^ flag("Invert", header.invert)
        ^ flag("IgnoreCase", header.ignore_case)
}

fn jwt(jwt: &IntentionJwtRequirement) -> u64 {
    fnv("IntentionJWTRequirement") ^ list("Providers", &jwt.providers, provider)
}

fn provider(provider: &IntentionJwtProvider) -> u64 {
    fnv("IntentionJWTProvider") ^ text("Name", &provider.name) ^ list("VerifyClaims", &provider.verify_claims, claim)
}

fn claim(claim: &IntentionJwtClaimVerification) -> u64 {
    fnv("IntentionJWTClaimVerification") ^ list("Path", &claim.path, fnv) ^ text("Value", &claim.value)
}

fn text(name: &str, value: &GoStr) -> u64 {
    field(name, fnv(value))
}

fn flag(name: &str, value: bool) -> u64 {
    field(name, fnv([u8::from(value)]))
}

/// Hashes a pointer. Nil counts as the number zero.
fn optional(name: &str, hash: Option<u64>) -> u64 {
    field(name, hash.unwrap_or_else(|| fnv(0_i64.to_le_bytes())))
}

fn list<'a, T>(name: &str, items: &'a List<T>, hash: impl Fn(&'a T) -> u64) -> u64 {
    field(name, items.iter().flatten().map(hash).fold(0, pair))
}

fn map(name: &str, pairs: &Map<GoStr>) -> u64 {
    field(name, pairs.iter().flatten().fold(0, |all, (key, value)| all ^ pair(fnv(key), fnv(value))))
}

fn field(name: &str, hash: u64) -> u64 {
    pair(fnv(name), hash)
}

fn pair(first: u64, second: u64) -> u64 {
    fnv([first.to_le_bytes(), second.to_le_bytes()].as_flattened())
}

fn fnv(bytes: impl AsRef<[u8]>) -> u64 {
    bytes.as_ref().iter().fold(FNV_OFFSET, |hash, byte| hash.wrapping_mul(FNV_PRIME) ^ u64::from(*byte))
}
