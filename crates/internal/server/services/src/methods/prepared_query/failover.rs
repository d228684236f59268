//! Datacenters and peers that are asked when a query finds no instance here.
use std::{collections::HashMap, time::Duration};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use proconsul_msgpack::GoStr;
use proconsul_structs::Token;
use proconsul_structs::{
    methods::prepared_query::ExecuteRemote,
    prepared_query::{
        PreparedQuery, PreparedQueryExecuteRemoteRequest, PreparedQueryExecuteRequest,
        PreparedQueryExecuteResponse as Response, QueryFailoverOptions,
    },
};
use tokio::time::timeout;

use crate::Services;

/// Most targets that one execution asks. Each call carries the whole query.
const FAILOVERS_MAX: usize = 256;

/// Wait for a suspected datacenter after which the next target is asked too.
const PATIENCE: Duration = Duration::from_millis(2500);

/// Place in which a query is run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target<'a> {
    Datacenter(&'a GoStr),
    /// The instances that this datacenter has imported from a peer.
    Peer(&'a GoStr),
}

/// Asks one target after another until one has instances. `reply` is the local answer; a target that fails is passed over.
pub(super) async fn run(
    services: &Services,
    query: &PreparedQuery,
    request: &PreparedQueryExecuteRequest,
    reply: Response,
) -> Response {
    let here = &services.context.datacenter;
    let mut others = services.context.datacenters.as_ref().map(|all| all.by_distance()).unwrap_or_default();
    others.retain(|name| name != here);
    let targets = &targets(&query.service.failover, &others);
    let ask = |position: usize| async move {
        let target = targets[position];
        let mut remote = remote_request(query, request, target, here);
        // Forwarding sees to the caller's token, but not to the token that is stored in the query.
        let token_use = match target {
            Target::Datacenter(_) => {
                services.context.authorizers.prepare_for_other_datacenter(&mut remote.query.token).await
            }
            Target::Peer(_) => Ok(None),
        };
        if token_use.is_err() {
            // It may be local, so the query fails over with its caller's token.
            remote.query.token = Token::default();
        }
        let result = services.calls.send::<ExecuteRemote>(&remote).await;
        if let Err(fault) = &result {
            tracing::warn!(service = %query.service.service, ?target, %fault, "a query's failover target failed");
        }
        result.ok()
    };
    let is_suspected = |position: usize| match (targets[position], &services.context.datacenters) {
        (Target::Datacenter(name), Some(all)) => all.is_suspected(name),
        _ => false,
    };
    first_with_instances(targets.len(), ask, is_suspected, reply).await
}

/// Asks the targets by their positions. A suspected target does not hold up the next one. It may only be slow, so its call goes on.
async fn first_with_instances<F: Future<Output = Option<Response>>>(
    count: usize,
    ask: impl Fn(usize) -> F,
    is_suspected: impl Fn(usize) -> bool,
    mut reply: Response,
) -> Response {
    let mut calls = FuturesUnordered::new();
    for (failovers, position) in (1..).zip(0..count) {
        calls.push(ask(position).map(move |answer| (failovers, answer)));
        let has_next = position + 1 < count;
        loop {
            let (number, answer) = match timeout(PATIENCE, calls.next()).await {
                Ok(Some(ended)) => ended,
                Err(_) if !has_next || !is_suspected(position) => continue,
                _ => break,
            };
            reply = Response { failovers, ..answer.unwrap_or(Response { nodes: None, ..reply }) };
            if reply.nodes.as_ref().is_some_and(|nodes| !nodes.is_empty()) {
                return Response { failovers: number, ..reply };
            }
            if has_next && number == failovers {
                break;
            }
        }
    }
    reply
}

fn remote_request(
    query: &PreparedQuery,
    request: &PreparedQueryExecuteRequest,
    target: Target<'_>,
    here: &GoStr,
) -> PreparedQueryExecuteRemoteRequest {
    let (datacenter, peer) = match target {
        Target::Datacenter(name) => (name.clone(), GoStr::EMPTY),
        Target::Peer(name) => (here.clone(), name.clone()),
    };
    let mut query = query.clone();
    query.service.peer = peer;
    let (limit, connect, query_options) = (request.limit, request.connect, request.query_options.clone());
    PreparedQueryExecuteRemoteRequest { datacenter, query, limit, connect, query_options }
}

/// Targets in order: the nearest datacenters, then the listed places. `others` has the known datacenters, the nearest first.
fn targets<'a>(options: &'a QueryFailoverOptions, others: &'a [GoStr]) -> Vec<Target<'a>> {
    let nearest = usize::try_from(options.nearest_n).unwrap_or(0);
    let ranks: HashMap<&GoStr, usize> = others.iter().zip(0..).collect();
    let farther = |name: &'a GoStr| (*ranks.get(name)? >= nearest).then_some(Target::Datacenter(name));
    let listed = options.datacenters.iter().flatten().filter_map(farther);
    let mixed = options.targets.iter().flatten().filter_map(|to| {
        let is_known = to.datacenter.is_empty() || ranks.contains_key(&to.datacenter);
        if to.peer.is_empty() { farther(&to.datacenter) } else { is_known.then_some(Target::Peer(&to.peer)) }
    });
    others.iter().take(nearest).map(Target::Datacenter).chain(listed).chain(mixed).take(FAILOVERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use proconsul_structs::prepared_query::QueryFailoverTarget;

    use super::*;

    fn order(nearest_n: i64, datacenters: &[&str], places: &[(&str, &str)]) -> Vec<String> {
        let place = |&(name, peer): &(&str, &str)| QueryFailoverTarget { datacenter: name.into(), peer: peer.into() };
        let options = QueryFailoverOptions {
            nearest_n,
            datacenters: Some(datacenters.iter().copied().map(GoStr::from).collect()),
            targets: Some(places.iter().map(place).collect()),
        };
        let shown = |target| match target {
            Target::Datacenter(name) => name.to_string(),
            Target::Peer(name) => format!("peer {name}"),
        };
        let others = ["near", "mid", "far"].map(GoStr::from);
        targets(&options, &others).into_iter().map(shown).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_suspected_target_is_overtaken_and_its_call_goes_on() {
        for (is_suspected, second_has_instances, expected) in
            [(true, true, (2, 2)), (false, true, (1, 9)), (true, false, (1, 9))]
        {
            let ask = |position: usize| async move {
                tokio::time::sleep(Duration::from_secs([9, 0][position])).await;
                let nodes = (position == 0 || second_has_instances).then(|| vec![Default::default()]);
                Some(Response { nodes, ..Response::default() })
            };
            let began = tokio::time::Instant::now();
            let reply = first_with_instances(2, ask, |_| is_suspected, Response::default()).await;
            assert_eq!((reply.failovers, began.elapsed().as_secs()), expected);
        }
    }

    #[test]
    fn the_nearest_come_first_and_unknown_datacenters_are_left_out() {
        assert_eq!(order(0, &[], &[]), [""; 0]);
        assert_eq!(order(9, &[], &[]), ["near", "mid", "far"]);
        assert_eq!(order(1, &["far", "near", "lost", "", "mid"], &[]), ["near", "far", "mid"]);
        let places = [("", "a"), ("far", ""), ("lost", "b"), ("", ""), ("mid", "c")];
        assert_eq!(order(0, &[], &places), ["peer a", "far", "peer c"]);
        assert_eq!(order(0, &["far"; 1000], &[]).len(), FAILOVERS_MAX);
    }
}
