//! Watches a called service's discovery chain (its routes, splits and failover targets) and the instances of each target, and merges them
//! into one stream of server lists.
use std::{
    collections::{BTreeMap, BTreeSet},
    future::{pending, poll_fn},
    task::Poll,
};

use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use serde_json::Value;

use super::{
    instances::{self, Instances, Query},
    routing::{Known, Routing},
};
use crate::{
    Agent, Error,
    agent::{Request, Retries, Watch, check_name},
    chain::{Chain, ChainSplit, Target},
    identity::ServiceName,
    ignored::IgnoredSettings,
};

/// The API paths of the config entry lists that change whenever a service's routing changes.
///
/// If too many blocking queries are running, a service's routing configuration is reread when one of these lists changes, instead of
/// getting its own blocking query.
const CHAIN_SIGNALS: [&str; 3] = ["config/service-resolver", "config/service-splitter", "config/service-router"];

/// The service that the user wants to call, with the tags, filters and datacenter that select its instances.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub(super) service: String,
    pub(super) tags: Vec<String>,
    pub(super) filters: Vec<String>,
    pub(super) datacenter: Option<String>,
}

impl Selection {
    pub(crate) fn of(service: String) -> Self {
        Self { service, ..Self::default() }
    }
}

/// Returns a stream of the selected service's server lists, whose first item is available at once.
///
/// A caller in the mesh passes its own datacenter as `mesh_datacenter`. The service's routes, splits and failover targets then apply.
///
/// # Errors
/// Fails if the service's name is invalid, if its discovery chain cannot be read, or if the instances of none of its targets can be read.
pub(crate) async fn follow(
    agent: &Agent,
    selection: Selection,
    mesh_datacenter: Option<String>,
) -> Result<BoxStream<'static, Routing>, Error> {
    check_name("the name of a service", &selection.service)?;
    let mut upstream = Upstream {
        agent: agent.clone(),
        selection,
        own_datacenter: mesh_datacenter.clone().unwrap_or_default(),
        chains: None,
        ignored: IgnoredSettings::default(),
        splits: Vec::new(),
        is_http2: false,
        targets: BTreeMap::new(),
    };
    if mesh_datacenter.is_some() {
        upstream.start_with_chain().await?;
    } else {
        upstream.start_without_chain().await?;
    }
    let first = upstream.next(None).await;
    if upstream.targets.values().all(|target| !matches!(target.latest, Some(Ok(_))))
        && let Some(error) = upstream.targets.values_mut().find_map(|target| target.latest.take()?.err())
    {
        return Err(error);
    }
    let later = stream::unfold((upstream, first.clone()), |(mut upstream, last)| async move {
        let routing = upstream.next(Some(&last)).await;
        Some((routing.clone(), (upstream, routing)))
    });
    Ok(stream::iter([first]).chain(later).boxed())
}

struct Upstream {
    agent: Agent,
    selection: Selection,
    /// The local agent's datacenter. Outside the mesh it is looked up only if the user has selected a datacenter, and is empty otherwise.
    own_datacenter: String,
    /// The watch of the service's discovery chain (its compiled routing configuration), or `None` for a lookup outside the mesh.
    chains: Option<Watch>,
    ignored: IgnoredSettings,
    splits: Vec<ChainSplit>,
    is_http2: bool,
    targets: BTreeMap<Target, WatchedTarget>,
}

struct WatchedTarget {
    lists: BoxStream<'static, Result<Instances, Error>>,
    /// The target's latest instances, or `None` while the initial read is in flight. Only the initial read can produce an error.
    latest: Option<Result<Instances, Error>>,
}

impl Upstream {
    async fn start_with_chain(&mut self) -> Result<(), Error> {
        let request = Chain::request(&self.selection.service).signalled_by(&CHAIN_SIGNALS);
        let request = self.selection.datacenter.iter().fold(request, |it, name| it.parameter("compile-dc", name));
        let (first, chains) = self.agent.watch(&request).await?;
        self.chains = Some(chains);
        self.set_chain(&Chain::read(&first)?)
    }

    async fn start_without_chain(&mut self) -> Result<(), Error> {
        if self.selection.datacenter.is_some() {
            // The member list is the only API endpoint that reveals the agent's datacenter to a token without `agent:read`.
            let request =
                Request::new("agent/members", "").by_reader("find the datacenter of", &self.selection.service);
            let members: Value = self.agent.send(&request).await?.json()?;
            members[0]["Tags"]["dc"].as_str().unwrap_or_default().clone_into(&mut self.own_datacenter);
        }
        let Selection { service, datacenter, .. } = &self.selection;
        let service = ServiceName { name: service.clone(), datacenter: datacenter.clone().unwrap_or_default() };
        let targets =
            vec![Target { service, sni: "".into(), filter: String::new(), only_passing: false, connect_timeout: None }];
        self.set_splits(vec![ChainSplit { weight: 1, targets, ..ChainSplit::default() }]);
        Ok(())
    }

    fn set_chain(&mut self, chain: &Chain) -> Result<(), Error> {
        self.ignored.update(&self.selection.service, chain.ignored_by_clients());
        self.set_splits(chain.splits()?);
        self.is_http2 = chain.is_http2();
        Ok(())
    }

    /// Replaces the traffic splits. It starts watching the instances of new targets, stops watching removed targets, and keeps the watches
    /// of unchanged targets.
    fn set_splits(&mut self, splits: Vec<ChainSplit>) {
        let mut old = std::mem::take(&mut self.targets);
        for target in splits.iter().flat_map(|split| &split.targets).collect::<BTreeSet<_>>() {
            let watched = old.remove(target).unwrap_or_else(|| WatchedTarget {
                lists: instances::follow(self.agent.clone(), self.query(target)),
                latest: None,
            });
            self.targets.insert(target.clone(), watched);
        }
        self.splits = splits;
    }

    fn query(&self, target: &Target) -> Query {
        let datacenter = &target.service.datacenter;
        let filters = self.selection.filters.iter().chain([&target.filter]).filter(|filter| !filter.is_empty());
        Query {
            service: target.service.name.clone(),
            other_datacenter: (!datacenter.eq_ignore_ascii_case(&self.own_datacenter)).then(|| datacenter.clone()),
            tags: self.selection.tags.clone(),
            filter: filters.cloned().reduce(|earlier, filter| format!("({earlier}) and ({filter})")),
            only_passing: target.only_passing,
            is_in_mesh: self.chains.is_some(),
        }
    }

    /// Waits for a routing that differs from `last`.
    async fn next(&mut self, last: Option<&Routing>) -> Routing {
        loop {
            let known = |target: &Target| match self.targets.get(target).and_then(|target| target.latest.as_ref()) {
                None => Known::Unread,
                Some(Err(error)) => Known::Unreadable(error),
                Some(Ok(instances)) => Known::Listed(instances),
            };
            if let Some(routing) = Routing::of(&self.splits, self.is_http2, known).filter(|it| Some(it) != last) {
                let servers = routing.endpoints().count();
                tracing::debug!(service = self.selection.service, servers, "the servers have changed");
                return routing;
            }
            let Self { chains, targets, .. } = self;
            let next_chain = async {
                let Some(chains) = chains else { return pending().await };
                chains.next(Chain::read).await
            };
            tokio::select! {
                chain = next_chain => {
                    if let Err(error) = self.set_chain(&chain) {
                        Retries::default().failed(&error);
                    }
                }
                () = any_changed(targets) => {}
            }
        }
    }
}

/// Waits until at least one target has a new list of instances, and stores each new list in its target.
fn any_changed(targets: &mut BTreeMap<Target, WatchedTarget>) -> impl Future<Output = ()> {
    poll_fn(move |cx| {
        let mut result = Poll::Pending;
        for target in targets.values_mut() {
            if let Poll::Ready(Some(list)) = target.lists.poll_next_unpin(cx) {
                target.latest = Some(list);
                result = Poll::Ready(());
            }
        }
        result
    })
}
