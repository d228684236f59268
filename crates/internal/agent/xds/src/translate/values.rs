//! Small messages that all kinds of resources contain: durations, addresses, data sources and matchers.
use std::net::IpAddr;

use proconsul_envoy::{
    core::{self, Address, CidrRange, DataSource, address, data_source::Specifier, socket_address::PortSpecifier},
    matcher::{RegexMatcher, StringMatcher, string_matcher::MatchPattern},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{GoDuration, List};
use prost_types::Duration;

/// The items of a list that may be nil.
pub(crate) fn items<T>(list: &List<T>) -> &[T] {
    list.as_deref().unwrap_or_default()
}

/// Copies a list of texts.
pub(crate) fn strings(list: &List<GoStr>) -> Vec<String> {
    items(list).iter().map(GoStr::to_string).collect()
}

/// Converts a duration. Envoy rejects a negative duration, and in some fields one of 2³² seconds, so it is clamped.
pub(crate) fn duration(span: GoDuration) -> Duration {
    let nanos = span.0.max(0);
    Duration { seconds: (nanos / 1_000_000_000).min(u32::MAX.into()), nanos: (nanos % 1_000_000_000) as i32 }
}

/// Converts a number of milliseconds.
pub(crate) fn milliseconds(count: i64) -> Duration {
    duration(GoDuration(count.saturating_mul(1_000_000)))
}

/// Converts a duration for which zero means "not set".
pub(crate) fn nonzero_duration(span: GoDuration) -> Option<Duration> {
    (span != GoDuration::ZERO).then(|| duration(span))
}

/// A TCP address; `None` if the port is out of range.
pub(crate) fn socket_address(host: &str, port: i64) -> Option<Address> {
    let port_specifier = Some(PortSpecifier::PortValue(u16::try_from(port).ok()?.into()));
    let socket = core::SocketAddress { address: host.to_owned(), port_specifier, ..Default::default() };
    Some(Address { address: Some(address::Address::SocketAddress(socket)) })
}

/// The address of a Unix socket. A `mode` of 0 leaves the permissions to Envoy.
pub(crate) fn pipe_address(path: &str, mode: u32) -> Address {
    Address { address: Some(address::Address::Pipe(core::Pipe { path: path.to_owned(), mode })) }
}

/// The range that contains only this address; `None`: the text is not an IP address.
pub(crate) fn host_range(address: &str) -> Option<CidrRange> {
    let prefix_len = if address.parse::<IpAddr>().ok()?.to_canonical().is_ipv4() { 32 } else { 128 };
    Some(CidrRange { address_prefix: address.to_owned(), prefix_len: Some(prefix_len) })
}

/// Data that the resource contains.
pub(crate) fn inline(text: impl Into<String>) -> DataSource {
    DataSource { specifier: Some(Specifier::InlineString(text.into())), ..Default::default() }
}

/// Data that Envoy reads from a file on its own host.
pub(crate) fn file(path: impl Into<String>) -> DataSource {
    DataSource { specifier: Some(Specifier::Filename(path.into())), ..Default::default() }
}

/// A case-sensitive matcher.
pub(crate) fn string_matcher(pattern: MatchPattern) -> StringMatcher {
    StringMatcher { match_pattern: Some(pattern), ..Default::default() }
}

/// A regular expression in RE2's syntax.
pub(crate) fn regex(pattern: impl Into<String>) -> RegexMatcher {
    RegexMatcher { regex: pattern.into(), ..Default::default() }
}

/// A matcher that ignores case if `ignore_case` is set. Envoy does not support that for a regular expression.
pub(crate) fn folding_matcher(pattern: MatchPattern, ignore_case: bool) -> StringMatcher {
    let ignore_case = ignore_case && !matches!(pattern, MatchPattern::SafeRegex(_));
    StringMatcher { ignore_case, match_pattern: Some(pattern) }
}

/// Copies a text for which empty means "not set".
pub(crate) fn non_empty(text: &GoStr) -> Option<String> {
    (!text.is_empty()).then(|| text.to_string())
}

/// A URI that Envoy fetches through `cluster`.
pub(crate) fn http_uri(uri: String, cluster: String, timeout: Option<Duration>) -> core::HttpUri {
    core::HttpUri { uri, timeout, http_upstream_type: Some(core::http_uri::HttpUpstreamType::Cluster(cluster)) }
}
