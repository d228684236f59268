//! The filter chains that an extension changes, and the place at which it inserts a filter.
use proconsul_envoy::{
    hcm::{HttpConnectionManager, HttpFilter},
    listener::{Filter, FilterChain, Listener},
    pack,
};

use super::{Faults, Scope, outcome};
use crate::translate::{connection_manager_of, listeners::network_filter, proxying::CONNECTION_MANAGER};

const ROUTER: &str = "envoy.filters.http.router";
const TCP_PROXY: &str = "envoy.filters.network.tcp_proxy";

/// A filter that an extension adds: inside the HTTP connection manager, or to the chain itself.
pub(super) enum NewFilter {
    Http(HttpFilter),
    Network(Filter),
}

/// `InsertOptions`: a location, and the name of the filter to which the location refers. The default is before the last filter,
/// which is the router or the TCP proxy.
#[derive(Clone, Copy, Default)]
pub(super) struct Placement<'a> {
    pub(super) location: &'a str,
    pub(super) filter_name: &'a str,
}

impl Scope<'_> {
    /// Returns the filter chains of the inbound or outbound listeners, each with the name of its listener.
    ///
    /// The default chain of the outbound listener carries traffic that leaves the mesh, and stays as it is.
    pub(super) fn chains<'m>(
        &self,
        listeners: &'m mut [Listener],
        inbound: bool,
    ) -> impl Iterator<Item = (&'m str, &'m mut FilterChain)> {
        let selected = listeners.iter_mut().filter(move |listener| self.is_inbound_listener(listener) == inbound);
        selected.flat_map(move |Listener { name, filter_chains, default_filter_chain, .. }| {
            let name = name.as_str();
            filter_chains.iter_mut().chain(default_filter_chain.as_mut().filter(|_| inbound)).map(move |it| (name, it))
        })
    }

    /// Inserts a filter into every chain of one direction. If the filter could not be made, each of those chains has that fault.
    pub(super) fn insert(
        &self,
        listeners: &mut [Listener],
        inbound: bool,
        filter: Result<NewFilter, String>,
        placement: Placement<'_>,
    ) -> Result<(), Faults> {
        let faults = self.chains(listeners, inbound).filter_map(|(listener, chain)| {
            let inserted = match &filter {
                // Permissive mTLS forwards plain TCP, whatever the protocol of the service is.
                Ok(NewFilter::Http(_)) if inbound && chain.transport_socket.is_none() => Ok(()),
                Ok(NewFilter::Http(filter)) => insert_http(chain, filter, placement),
                Ok(NewFilter::Network(filter)) => {
                    let names: Vec<_> = chain.filters.iter().map(|filter| filter.name.as_str()).collect();
                    position(&names, &filter.name, placement, TCP_PROXY)
                        .map(|at| chain.filters.insert(at, filter.clone()))
                }
                Err(fault) => Err(fault.clone()),
            };
            let fault = inserted.err()?;
            Some(format!("error patching listener filter chain {listener:?}: error patching filters: {fault}"))
        });
        outcome(faults.collect())
    }
}

/// Changes the HTTP connection manager of a chain. Returns `None` if the chain has none.
pub(super) fn edit_manager<T>(
    chain: &mut FilterChain,
    edit: impl FnOnce(&mut HttpConnectionManager) -> T,
) -> Option<T> {
    let filter = chain.filters.iter_mut().find(|filter| filter.name == CONNECTION_MANAGER)?;
    let mut manager = connection_manager_of(filter)?;
    let result = edit(&mut manager);
    *filter = network_filter(CONNECTION_MANAGER, pack(&manager));
    Some(result)
}

/// Inserts a filter after the filters that authorize a request, and before the router, if there is one.
pub(super) fn insert_before_router(manager: &mut HttpConnectionManager, filter: &HttpFilter) {
    if let Some(at) = manager.http_filters.iter().position(|filter| filter.name == ROUTER) {
        manager.http_filters.insert(at, filter.clone());
    }
}

fn insert_http(chain: &mut FilterChain, filter: &HttpFilter, placement: Placement<'_>) -> Result<(), String> {
    let insert = |manager: &mut HttpConnectionManager| {
        let names: Vec<_> = manager.http_filters.iter().map(|filter| filter.name.as_str()).collect();
        position(&names, &filter.name, placement, ROUTER).map(|at| manager.http_filters.insert(at, filter.clone()))
    };
    edit_manager(chain, insert).unwrap_or_else(|| Err("failed to get HTTP connection manager".into()))
}

/// Returns the index at which the filter `new` goes among the filters `names`.
///
/// As in Consul, a location that is not known means `First`. That includes `BeforeLast`, which only its manual has.
fn position(names: &[&str], new: &str, placement: Placement<'_>, terminal: &str) -> Result<usize, String> {
    let Placement { location, filter_name } = match placement.location {
        "" => Placement { location: "BeforeFirstMatch", filter_name: terminal },
        _ => placement,
    };
    let first = names.iter().position(|name| *name == filter_name);
    let last = names.iter().rposition(|name| *name == filter_name);
    let found = match location {
        "BeforeFirstMatch" => first,
        "AfterFirstMatch" => first.map(|at| at + 1),
        "BeforeLastMatch" => last,
        "AfterLastMatch" => last.map(|at| at + 1),
        "Last" => Some(names.len()),
        _ => Some(0),
    };
    found.ok_or_else(|| {
        format!("failed to insert {new:?} filter: failed to find insert location {location:?} for {filter_name:?}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_those_of_consul() {
        for (location, filter_name, expected) in [
            ("", "a", Some(3)),
            ("First", "b", Some(0)),
            ("Last", "", Some(4)),
            ("BeforeLast", "b", Some(0)),
            ("BeforeFirstMatch", "b", Some(1)),
            ("AfterFirstMatch", "b", Some(2)),
            ("BeforeLastMatch", "b", Some(2)),
            ("AfterLastMatch", "b", Some(3)),
            ("AfterLastMatch", "c", None),
        ] {
            let found = position(&["a", "b", "b", "end"], "new", Placement { location, filter_name }, "end");
            assert_eq!(found.ok(), expected, "{location} {filter_name}");
        }
    }
}
