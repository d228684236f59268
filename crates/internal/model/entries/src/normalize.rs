//! Normalizes a config entry before it is stored: defaults, letter case, order and hash.
use std::sync::Arc;

use proconsul_msgpack::{GoStr, Value, Wire};
use proconsul_state::entry_rules::{self, upper_case};
use proconsul_structs::__private::folded;
use proconsul_structs::{
    List, Shared,
    config_entry::{
        ApiGateway, ConfigEntry, ConfigEntryKind, HttpPathMatchType, HttpRoute, IngressGateway, JwtProvider,
        ProxyDefaults, ResourceReference, ServiceDefaults, ServiceRouter, ServiceSplitter,
    },
    newer::is_newer_kind,
    raft::RaftIndex,
};

use crate::{
    loose::{self, Mode},
    refusal::{Verdict, Within, is_one_of, quoted, require},
    untyped,
};

/// Largest encoded entry. It holds about 25,000 sources of intentions; Consul has no limit.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;

/// Largest size of the parts of an entry that one answer repeats, for each of its sources or for each upstream.
pub const REPEATED_BYTES_MAX: usize = 64 << 20;

const CLOCK_SKEW_SECONDS_DEFAULT: i64 = 30;

/// Brings an entry into the form in which it is stored: fills defaults and sets `Hash`. Unknown fields are kept.
///
/// # Errors
/// The kind is unknown, the entry exceeds [`ENTRY_BYTES_MAX`], a field of newer Consul has the wrong type, or `proxy-defaults` have
/// a wrong name or unreadable settings.
pub fn normalize(entry: &mut ConfigEntry) -> Verdict {
    let size = proconsul_msgpack::to_vec(&*entry).within("invalid config entry: ")?.len();
    require!(size <= ENTRY_BYTES_MAX, "config entry of {size} bytes is larger than the limit of {ENTRY_BYTES_MAX}");
    if is_newer_kind(&entry.kind()) {
        // Such an entry can only be deleted, for which its name is enough.
        return Ok(());
    }
    *entry = untyped::canonical(entry)?;
    fill_defaults(entry)?;
    entry_rules::set_hash(entry);
    Ok(())
}

/// True if two entries differ in nothing but their indexes and the order of opaque settings. Their hashes, which cover unknown
/// fields, must be set.
pub fn same_content(one: &ConfigEntry, other: &ConfigEntry) -> bool {
    if stored_hash(one) != stored_hash(other) {
        return false;
    }
    let [one, other] = [one, other].map(|entry| {
        let mut entry = entry.clone();
        entry.set_raft_index(RaftIndex::default());
        entry
    });
    one == other || untyped::canonical(&one).is_ok_and(|one| Ok(one) == untyped::canonical(&other))
}

/// The field `Hash`; zero for an entry that an old server wrote, and for an unknown kind.
pub fn stored_hash(entry: &ConfigEntry) -> u64 {
    entry_rules::stored_hash(entry)
}

/// Fills the defaults. Only some kinds get their field `Kind` set, as in Consul.
fn fill_defaults(entry: &mut ConfigEntry) -> Verdict {
    match entry {
        ConfigEntry::ProxyDefaults(entry) => proxy_defaults(&mut edit(entry).0)?,
        ConfigEntry::ServiceDefaults(entry) => service_defaults(edit(entry)),
        ConfigEntry::ServiceRouter(entry) => router(edit(entry)),
        ConfigEntry::ServiceSplitter(entry) => splitter(edit(entry)),
        ConfigEntry::ServiceResolver(entry) => edit(entry).kind = ConfigEntryKind::ServiceResolver,
        ConfigEntry::IngressGateway(entry) => ingress_gateway(edit(entry)),
        ConfigEntry::TerminatingGateway(entry) => edit(entry).kind = ConfigEntryKind::TerminatingGateway,
        ConfigEntry::ServiceIntentions(entry) => entry_rules::normalize_intentions(edit(entry), false),
        ConfigEntry::ExportedServices(entry) => {
            edit(entry).services.iter_mut().flatten().for_each(|service| service.namespace = GoStr::EMPTY);
        }
        ConfigEntry::ApiGateway(entry) => api_gateway(edit(entry)),
        ConfigEntry::HttpRoute(entry) => http_route(edit(entry)),
        ConfigEntry::TcpRoute(entry) => default_kind(&mut edit(entry).parents, &ConfigEntryKind::ApiGateway),
        ConfigEntry::JwtProvider(entry) => jwt_provider(edit(entry)),
        _ => {}
    }
    Ok(())
}

fn edit<T: Clone>(shared: &mut Shared<T>) -> &mut T {
    Arc::make_mut(&mut shared.0)
}

/// Part of the opaque settings of proxies that servers read.
#[derive(Default, Wire)]
struct ProxySettings {
    #[wire("protocol")]
    protocol: GoStr,
}

fn proxy_defaults(entry: &mut ProxyDefaults) -> Verdict {
    let settings = loose::map_of(&entry.config);
    require!(!has_nil_item(&settings), "reflect: call of reflect.Value.Type on zero Value");
    require!(
        is_one_of(&entry.name, &["", "global"]),
        "invalid name ({}), only \"global\" is supported",
        quoted(&entry.name)
    );
    entry.kind = ConfigEntryKind::ProxyDefaults;
    entry.name.set_text("global".into());
    entry.protocol = loose::decode::<ProxySettings>(&settings, Mode::Weak)?.protocol;
    Ok(())
}

/// True if a list within the value holds nil. Consul cannot decode such `proxy-defaults`, neither in an answer nor in its log.
fn has_nil_item(value: &Value) -> bool {
    match value {
        Value::List(items) => items.iter().any(|item| item.is_nil() || has_nil_item(item)),
        Value::Map(pairs) => pairs.iter().any(|(_, value)| has_nil_item(value)),
        _ => false,
    }
}

fn service_defaults(entry: &mut ServiceDefaults) {
    entry.kind = ConfigEntryKind::ServiceDefaults;
    entry.protocol = folded(&entry.protocol);
    let Some(upstreams) = &mut entry.upstream_config else { return };
    for upstream in upstreams.overrides.iter_mut().flatten().chain(&mut upstreams.defaults) {
        upstream.protocol = folded(&upstream.protocol);
        upstream.connect_timeout_ms = upstream.connect_timeout_ms.max(0);
    }
}

fn router(entry: &mut ServiceRouter) {
    entry.kind = ConfigEntryKind::ServiceRouter;
    let matches = entry.routes.iter_mut().flatten().filter_map(|route| route.matching.as_mut()?.http.as_mut());
    matches.flat_map(|http| http.methods.iter_mut().flatten()).for_each(|method| *method = upper_case(method));
}

fn splitter(entry: &mut ServiceSplitter) {
    entry.kind = ConfigEntryKind::ServiceSplitter;
    for split in entry.splits.iter_mut().flatten() {
        split.weight = hundredths(split.weight) as f32 / 100.0;
    }
}

/// Weight of a split in its smallest unit, a hundredth of a percent.
pub(crate) fn hundredths(weight: f32) -> i64 {
    if weight.is_nan() { i64::MIN } else { (weight * 100.0).round() as i64 }
}

fn ingress_gateway(entry: &mut IngressGateway) {
    entry.kind = ConfigEntryKind::IngressGateway;
    for listener in entry.listeners.iter_mut().flatten() {
        listener.protocol = if listener.protocol.is_empty() { "tcp".into() } else { folded(&listener.protocol) };
    }
}

fn api_gateway(entry: &mut ApiGateway) {
    for listener in entry.listeners.iter_mut().flatten() {
        listener.protocol = folded(&GoStr::from(&listener.protocol)).into();
        default_kind(&mut listener.tls.certificates, &ConfigEntryKind::InlineCertificate);
    }
}

fn http_route(entry: &mut HttpRoute) {
    default_kind(&mut entry.parents, &ConfigEntryKind::ApiGateway);
    for rule in entry.rules.iter_mut().flatten() {
        for request in rule.matches.iter_mut().flatten() {
            request.method = upper_case(&GoStr::from(&request.method)).into();
            if request.path.matching == HttpPathMatchType::default() {
                (request.path.matching, request.path.value) = (HttpPathMatchType::Prefix, "/".into());
            }
        }
        // As in Consul 1.22.6, a service with the weight 0 gets no requests. A rule without any weight divides them equally.
        let has_weight = rule.services.iter().flatten().any(|service| service.weight != 0);
        let unweighted = rule.services.iter_mut().flatten().filter(|service| service.weight < 0 || !has_weight);
        unweighted.for_each(|service| service.weight = 1);
    }
}

fn default_kind(references: &mut List<ResourceReference>, kind: &ConfigEntryKind) {
    for reference in references.iter_mut().flatten().filter(|it| it.kind == ConfigEntryKind::default()) {
        reference.kind = kind.clone();
    }
}

fn jwt_provider(entry: &mut JwtProvider) {
    entry.kind = ConfigEntryKind::JwtProvider;
    if entry.clock_skew_seconds == 0 {
        entry.clock_skew_seconds = CLOCK_SKEW_SECONDS_DEFAULT;
    }
}
