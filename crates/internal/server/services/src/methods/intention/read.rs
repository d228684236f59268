//! Reads of intentions. A caller sees an intention if it may read the destination or the local source.
use std::collections::HashSet;

use proconsul_entries::intentions::{self, DEFAULT, Decisions, Listed, Target, by_id};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{
    Tables, WatchSet,
    entry_rules::{quoted, refuse_each},
};
use proconsul_structs::{
    Shared,
    intention::{
        IndexedIntentionMatches, IndexedIntentions, Intention, IntentionListRequest, IntentionMatchEntry,
        IntentionMatchType, IntentionQueryCheck, IntentionQueryCheckResponse, IntentionQueryExact, IntentionQueryMatch,
        IntentionQueryRequest, IntentionSourceType,
    },
    methods::{
        intention::{Get, List, Match},
        internal::GatewayIntentions,
    },
};
use proconsul_types::WireText;

use super::{check_id, check_namespace};
use crate::{
    Access, Caller, Rights, View,
    acl::spellings,
    blocking::{Found, Query, fingerprint_of},
    call::faults::require,
    methods::{
        catalog::{filtered, list},
        filter::mesh::matching,
    },
};

/// Names in one `Intention.Match`. Agents send one.
const MATCH_NAMES_MAX: usize = 1024;
/// Intentions that one `Intention.Match` may have collected before its last name.
const MATCHED_MAX: usize = 100_000;

pub(super) struct One;

impl Query for One {
    type Method = Get;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &IntentionQueryRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedIntentions>, Fault> {
        let found = look_up(at, &request.intention_id, request.exact.as_ref(), watches)?;
        require!(!found.1.is_empty(), "Intention not found");
        let reply = readable(rights, found);
        if reply.query_meta.results_filtered_by_acls {
            return Err(WireText::PERMISSION_DENIED.into());
        }
        Ok(Found { something: true, also: None, reply })
    }

    fn fingerprint(&self, reply: &IndexedIntentions) -> Option<u64> {
        fingerprint_of(&reply.intentions)
    }
}

fn look_up(
    at: &Tables,
    id: &GoStr,
    exact: Option<&IntentionQueryExact>,
    watches: &mut WatchSet,
) -> Result<Listed, Fault> {
    if let Some(exact) = exact {
        check_namespace("SourceNS", &exact.source_ns)?;
        check_namespace("DestinationNS", &exact.destination_ns)?;
    }
    if !id.is_empty() {
        return check_id(id).map(|()| intentions::with_id(at, id, watches));
    }
    let Some(IntentionQueryExact { source_peer, source_name, destination_name, .. }) = exact else {
        return Ok(Listed::default());
    };
    check_names(source_name, destination_name)?;
    Ok(intentions::with_names(at, (source_peer, source_name), destination_name, watches))
}

pub(super) fn check_names(source: &GoStr, destination: &GoStr) -> Result<(), WireText> {
    let missing = [("Source", source), ("Destination", destination)].into_iter().filter(|(_, name)| name.is_empty());
    refuse_each(missing.map(|(end, _)| format!("{end}Name is missing")))
}

pub(super) struct All;

impl Query for All {
    type Method = List;

    /// A bad filter is refused before the token is looked at.
    fn needs_rights(&self, request: &IntentionListRequest) -> bool {
        matching::<Shared<Intention>>(&request.query_options.filter, Vec::new()).is_ok()
    }

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &IntentionListRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedIntentions>, Fault> {
        let mut reply =
            readable(rights, if request.legacy { by_id::stored(at, watches) } else { intentions::all(at, watches) });
        reply.intentions = Some(matching(&request.query_options.filter, reply.intentions.unwrap_or_default())?);
        reply.data_origin =
            if at.intentions_are_entries(watches) && !request.legacy { "config" } else { "legacy" }.into();
        Ok(Found { something: true, also: None, reply })
    }

    fn fingerprint(&self, reply: &IndexedIntentions) -> Option<u64> {
        fingerprint_of(&(&reply.intentions, &reply.data_origin))
    }
}

pub(super) struct Covering;

impl Query for Covering {
    type Method = Match;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &IntentionQueryRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedIntentionMatches>, Fault> {
        let (query, entries) = match_of(request)?;
        admit_names(rights, entries)?;
        let (mut index, mut matches, mut count) = (0, Vec::new(), 0);
        for IntentionMatchEntry { name, .. } in entries {
            require!(count <= MATCHED_MAX, "more than {MATCHED_MAX} intentions match: ask for fewer names at a time");
            let (own_index, found) = match &query.match_type {
                IntentionMatchType::Source => intentions::from_source(at, name, Target::Service, watches),
                IntentionMatchType::Destination => {
                    spellings::demand_stored_intentions(rights, at, name)?;
                    intentions::to_destination(at, name, watches)
                }
                IntentionMatchType::Unknown(other) => {
                    return Err(Fault::answer(format!("invalid intention match type: {other}")));
                }
            };
            (index, count) = (own_index, count + found.len());
            matches.push(list(found));
        }
        let matches = if query.with_sameness_groups { Some(matches) } else { list(matches) };
        Ok(Found {
            something: true,
            also: None,
            reply: IndexedIntentionMatches { matches, query_meta: filtered(index, false) },
        })
    }

    fn fingerprint(&self, reply: &IndexedIntentionMatches) -> Option<u64> {
        fingerprint_of(&reply.matches)
    }
}

fn match_of(request: &IntentionQueryRequest) -> Result<(&IntentionQueryMatch, &[IntentionMatchEntry]), Fault> {
    let query = request.matching.as_ref().ok_or_else(|| Fault::answer("Match must be specified on args"))?;
    Ok((query, query.entries.as_deref().unwrap_or_default()))
}

fn admit_names(rights: &Rights, entries: &[IntentionMatchEntry]) -> Result<(), Fault> {
    require!(entries.len() <= MATCH_NAMES_MAX, "Match has {} entries, more than {MATCH_NAMES_MAX}", entries.len());
    for IntentionMatchEntry { namespace, partition, .. } in entries {
        check_namespace("match entry namespace", namespace)?;
        require!(
            by_id::is_default(partition),
            "Invalid match entry partition {}: Partitions is a Consul Enterprise feature",
            quoted(partition)
        );
    }
    entries.iter().filter(|it| !it.name.is_empty()).try_for_each(|it| rights.demand(Access::IntentionRead(&it.name)))
}

pub(super) struct BehindGateway;

impl Query for BehindGateway {
    type Method = GatewayIntentions;

    fn needs_rights(&self, request: &IntentionQueryRequest) -> bool {
        matches!(match_of(request), Ok((_, [_])))
    }

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &IntentionQueryRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedIntentions>, Fault> {
        let (_, entries) = match_of(request)?;
        let [gateway] = entries else {
            return Err(Fault::answer(format!("Expected 1 gateway name, got {}", entries.len())));
        };
        check_namespace("match entry namespace", &gateway.namespace)?;
        spellings::demand_gateway(rights, at, &gateway.name)?;
        let (mut index, served) = at.gateway_services(&gateway.name, watches);
        let (mut ids, mut all) = (HashSet::new(), Vec::new());
        for link in served {
            let (own_index, found) = intentions::to_destination(at, &link.service.name, watches);
            index = index.max(own_index);
            // Consul tells duplicates by id, and so lists only the first of all intentions without one.
            all.extend(found.into_iter().filter(|intention| ids.insert(intention.id.clone())));
        }
        Ok(Found { something: true, also: None, reply: readable(rights, (index, all)) })
    }
}

pub(super) fn check_of(request: &IntentionQueryRequest) -> Result<&IntentionQueryCheck, Fault> {
    request.check.as_ref().ok_or_else(|| Fault::answer("Check must be specified on args"))
}

/// Decides on a connection. An intention with permissions denies, since there is no request to judge.
pub(super) fn check(
    caller: Caller<'_>,
    request: &IntentionQueryRequest,
    default_allow: bool,
) -> Result<IntentionQueryCheckResponse, Fault> {
    let query = check_of(request)?;
    let (destination, source_type) = (&query.destination_name, &query.source_type);
    check_namespace("source namespace", &query.source_ns)?;
    check_namespace("destination namespace", &query.destination_ns)?;
    require!(
        *source_type == IntentionSourceType::Consul,
        "unsupported SourceType: {}",
        quoted(&GoStr::from(source_type))
    );
    if !destination.is_empty() {
        caller.rights.demand(Access::ServiceRead(destination))?;
    }
    let mut covering = intentions::between(&caller.context.store.snapshot(), &query.source_name, destination);
    // The namespace passes in any letter case, but matches only in one.
    covering.retain(|_| query.destination_ns.is_empty() || query.destination_ns == DEFAULT);
    let allowed = Decisions::by_destination(&covering, default_allow).decide(destination, false).allowed;
    Ok(IntentionQueryCheckResponse { allowed })
}

fn readable(rights: &Rights, (index, mut intentions): Listed) -> IndexedIntentions {
    let hidden = rights.filter(&mut intentions, |rights, it| {
        rights.allows(Access::IntentionRead(&it.destination_name))
            || it.source_peer.is_empty() && rights.allows(Access::IntentionRead(&it.source_name))
    });
    IndexedIntentions { intentions: Some(intentions), data_origin: GoStr::EMPTY, query_meta: filtered(index, hidden) }
}
