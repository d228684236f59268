//! Reads of config entries. All have the index of the whole table.
use std::{collections::HashSet, sync::Arc};

use proconsul_entries::{
    REPEATED_BYTES_MAX,
    loose::{self, Mode},
};
use proconsul_msgpack::{Decoder, GoStr, from_slice, to_vec};
use proconsul_netrpc::{Encode, Fault};
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{
    config_entry::{
        BoundApiGateway, ConfigEntry, ConfigEntryKind as Kind, ConfigEntryListAllRequest, ConfigEntryQuery,
        ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries, UpstreamConfig,
    },
    methods::config_entry::{Get, List, ListAll, ResolveServiceConfig},
    query::QueryMeta,
    service_config::{ServiceConfig, ServiceConfigRequest, ServiceConfigResponse},
};

use super::{access, check_kind, consul_agents};
use crate::{
    Access, Rights, View,
    blocking::{Found, Query, fingerprint_of},
    call::faults::{because, require},
    central,
    methods::{catalog::filtered, filter::mesh::matching},
};

/// Kinds of Consul 1.8, whose servers name none when they replicate.
const OLDEST_KINDS: &[Kind] = &[
    Kind::ServiceDefaults,
    Kind::ProxyDefaults,
    Kind::ServiceRouter,
    Kind::ServiceSplitter,
    Kind::ServiceResolver,
    Kind::IngressGateway,
    Kind::TerminatingGateway,
];

pub(super) struct One;

impl Query for One {
    type Method = Get;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request @ ConfigEntryQuery { kind, name, .. }: &ConfigEntryQuery,
        watches: &mut WatchSet,
    ) -> Result<Found<ConfigEntryResponse>, Fault> {
        check_kind(kind).map_err(Fault::answer)?;
        access::to_read(rights, kind, name).map_or(Ok(()), |access| rights.demand(access))?;
        let (mut index, entry) = at.record::<ConfigEntry>(&[&GoStr::from(kind), name], watches);
        if let Some(stored) = entry.as_ref().map(|entry| entry.name()).filter(|stored| *stored != name) {
            access::to_read(rights, kind, stored).map_or(Ok(()), |access| rights.demand(access))?;
        }
        let entry = match entry.map(Arc::unwrap_or_clone) {
            Some(ConfigEntry::BoundApiGateway(stored)) if consul_agents::is_marked(request) => {
                let mut bound = BoundApiGateway::clone(&stored);
                // The agent may have the whole entry at this index, from a server before its upgrade. It acts only on a higher index.
                index = index.max(consul_agents::withhold_routes(at, &mut bound, watches)) + 1;
                if bound != *stored {
                    consul_agents::warn(name);
                }
                Some(bound.into())
            }
            entry => entry,
        };
        let reply = ConfigEntryResponse { entry, query_meta: filtered(index, false) };
        Ok(Found { something: reply.entry.is_some(), also: None, reply })
    }
}

pub(super) struct OfKind;

impl Query for OfKind {
    type Method = List;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &ConfigEntryQuery,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedConfigEntries>, Fault> {
        let (kind, filter) = (request.kind.clone(), &request.query_options.filter);
        let stored = if kind == Kind::default() {
            at.records(watches)
        } else {
            check_kind(&kind).map_err(Fault::answer)?;
            at.config_entries_of_kind(&GoStr::from(&kind), watches)
        };
        require!(
            filter.is_empty() || kind == Kind::ServiceDefaults,
            "filtering not supported for config entry kind={kind}"
        );
        let (entries, query_meta) = readable(rights, stored);
        let reply = IndexedConfigEntries { kind, entries: Some(matching(filter, entries)?), query_meta };
        Ok(Found { something: true, also: None, reply })
    }

    fn fingerprint(&self, reply: &IndexedConfigEntries) -> Option<u64> {
        let versions = reply.entries.iter().flatten().map(|it| (it.name(), it.raft_index().map(|at| at.modify_index)));
        fingerprint_of(&versions.collect::<Vec<_>>())
    }

    fn encodable(&self, _: &ConfigEntryQuery, reply: IndexedConfigEntries) -> Box<dyn Encode + Send> {
        match (reply.kind == Kind::default()).then(|| without_kind(&reply)).flatten() {
            Some(raw) => Box::new(raw),
            None => Box::new(reply),
        }
    }
}

/// Encodes a list of all kinds. Its head names no kind, or a client would take all entries for the kind of the first.
fn without_kind(reply: &IndexedConfigEntries) -> Option<GoStr> {
    let raw: GoStr = from_slice(&to_vec(reply).ok()?).ok()?;
    let mut parts = Decoder::new(&raw);
    let (count, _kind): (u64, GoStr) = (parts.decode().ok()?, parts.decode().ok()?);
    Some([&to_vec(&count).ok()?, &to_vec(&GoStr::EMPTY).ok()?, parts.remaining()].concat().into())
}

pub(super) struct OfKinds;

impl Query for OfKinds {
    type Method = ListAll;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &ConfigEntryListAllRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedGenericConfigEntries>, Fault> {
        let named = request.kinds.as_deref().filter(|kinds| !kinds.is_empty());
        let kinds: HashSet<_> = named.unwrap_or(OLDEST_KINDS).iter().collect();
        let (mut entries, query_meta) = readable(rights, at.records(watches));
        entries.retain(|entry| kinds.contains(&entry.kind()));
        // The end of the migration of intentions moves the index too.
        at.intentions_are_entries(watches);
        Ok(Found { something: true, also: None, reply: IndexedGenericConfigEntries { entries, query_meta } })
    }
}

fn readable(rights: &Rights, (index, stored): (u64, Vec<Arc<ConfigEntry>>)) -> (Vec<ConfigEntry>, QueryMeta) {
    let mut entries = stored.into_iter().map(Arc::unwrap_or_clone).collect();
    let hidden = rights.filter(&mut entries, access::may_read);
    (entries, filtered(index, hidden))
}

pub(super) struct Resolved;

impl Query for Resolved {
    type Method = ResolveServiceConfig;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &ServiceConfigRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<ServiceConfigResponse>, Fault> {
        rights.demand(Access::ServiceRead(&request.name))?;
        check_defaults(at, request)?;
        // Each entry is watched by itself, so that no other one ends the wait.
        let (index, config) = central::resolve(at, request, watches);
        let reply = ServiceConfig { query_meta: filtered(index, false), ..config }.into();
        Ok(Found { something: true, also: None, reply })
    }
}

/// Checks that the settings which apply to every upstream can be read, and that an answer can repeat them so often.
fn check_defaults(at: &Tables, request: &ServiceConfigRequest) -> Result<(), Fault> {
    let watches = &mut WatchSet::off();
    let opaque = at.proxy_defaults(watches).1.map(|all| loose::map_of(&all.config)).unwrap_or_default();
    let of_all: UpstreamConfig = loose::decode(&opaque, Mode::Document)
        .map_err(because("failed to parse upstream config map for proxy-defaults"))?;
    let (_, entry) = at.record(&[b"service-defaults", &request.name], watches);
    let own = if let Some(ConfigEntry::ServiceDefaults(own)) = entry.as_deref() {
        own.upstream_config.as_ref()
    } else {
        None
    };
    let repeated = (&of_all.protocol, opaque.get("mesh_gateway"), &request.mesh_gateway, own.map(|own| &own.defaults));
    let size = to_vec(&repeated).map_err(|error| Fault::unencodable(&error))?.len();
    let overrides = own.and_then(|own| own.overrides.as_ref()).map_or(0, Vec::len);
    let upstreams = overrides + request.upstream_service_names.as_ref().map_or(0, Vec::len);
    require!(
        size.saturating_mul(upstreams) <= REPEATED_BYTES_MAX,
        "defaults of {size} bytes are too large for {upstreams} upstreams"
    );
    Ok(())
}
