//! A compiled chain as a tree: routes, then splits, then targets with their failover.
use std::collections::HashSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    config_entry::ConfigEntryKind as Kind,
    discovery_chain::{CompiledDiscoveryChain, DiscoveryGraphNode, DiscoveryRoute, DiscoverySplit, DiscoveryTarget},
};
use serde_json::{Value, json};

use super::{entries::Entries, words};
use crate::print;

/// Most characters of a step's text in a drawing.
const TEXT_CHARS_MAX: usize = 400;

/// One line of the tree, with the lines below it.
pub(super) struct Step {
    text: String,
    /// Labels of the entries behind the step, in the order in which traffic passes them.
    entries: Vec<String>,
    next: Vec<Step>,
}

impl Step {
    fn new(text: String, entries: impl IntoIterator<Item = String>, next: impl IntoIterator<Item = Self>) -> Self {
        Self { text, entries: entries.into_iter().collect(), next: next.into_iter().collect() }
    }

    pub(super) fn json(&self) -> Value {
        json!({"step": self.text, "entries": self.entries, "next": self.next.iter().map(Self::json).collect::<Value>()})
    }

    pub(super) fn drawing(&self) -> String {
        let mut rows = Vec::new();
        self.draw("", "", &mut rows);
        print::columns_under(["Step", "Entries"], rows.into_iter())
    }

    fn draw(&self, lead: &str, indent: &str, rows: &mut Vec<[String; 2]>) {
        rows.push([format!("{lead}{:.TEXT_CHARS_MAX$}", self.text), self.entries.join(", ")]);
        for (number, step) in (1..).zip(&self.next) {
            let (branch, trunk) = if number == self.next.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            step.draw(&format!("{indent}{branch}"), &format!("{indent}{trunk}"), rows);
        }
    }
}

/// Builds the tree of a chain.
pub(super) fn tree(chain: &CompiledDiscoveryChain, entries: &Entries) -> Step {
    let (mut builder, service) = (Builder { chain, entries, drawn: HashSet::new() }, &chain.service_name);
    let next = match builder.node(&chain.start_node).and_then(|node| node.routes.as_deref()?.split_last()) {
        Some((catch_all, routes)) => builder.routes(routes, catch_all),
        None => builder.behind(&chain.start_node, service),
    };
    let defaults = [entries.label(Kind::ServiceDefaults, service), entries.label(Kind::ProxyDefaults, b"global")];
    let text = format!("{service} from {}, protocol {}", chain.datacenter, chain.protocol);
    Step::new(text, defaults.into_iter().flatten(), next)
}

struct Builder<'a> {
    chain: &'a CompiledDiscoveryChain,
    entries: &'a Entries,
    /// Keys of the splitters that are in the tree. Each is drawn once.
    drawn: HashSet<&'a GoStr>,
}

impl<'a> Builder<'a> {
    fn node(&self, key: &GoStr) -> Option<&'a DiscoveryGraphNode> {
        self.chain.nodes.as_ref()?.get(key)
    }

    fn target(&self, id: &GoStr) -> Option<&'a DiscoveryTarget> {
        self.chain.targets.as_ref()?.get(id)
    }

    fn routes(&mut self, routes: &'a [DiscoveryRoute], catch_all: &'a DiscoveryRoute) -> Vec<Step> {
        let (own, mut steps) = (&self.chain.service_name, Vec::new());
        for (route, key) in routes.iter().filter_map(|it| Some((it.definition.as_ref()?, &it.next_node))) {
            let service = route.destination.as_ref().map(|to| &to.service).filter(|name| !name.is_empty());
            let next = self.behind(key, service.unwrap_or(own));
            steps.push(Step::new(words::route(route), self.entries.label(Kind::ServiceRouter, own), next));
        }
        steps.push(Step::new("otherwise".into(), None, self.behind(&catch_all.next_node, own)));
        steps
    }

    /// Steps of the splitter or resolver at which traffic for a service arrives.
    fn behind(&mut self, key: &'a GoStr, service: &GoStr) -> Vec<Step> {
        match self.node(key).and_then(|node| node.splits.as_deref()) {
            None => Vec::from_iter(self.end(key, Some(service))),
            Some(splits) if self.drawn.insert(key) => self.splits(splits, service),
            Some(_) => {
                vec![Step::new("split as above".into(), self.entries.label(Kind::ServiceSplitter, service), None)]
            }
        }
    }

    fn splits(&self, splits: &[DiscoverySplit], service: &GoStr) -> Vec<Step> {
        let mut paths = self.entries.split_paths(service, splits.len()).into_iter().flatten();
        let step = |split: &DiscoverySplit| {
            let (splitters, named) = paths.next().map(|path| (path.splitters, path.service)).unzip();
            let splitters =
                splitters.unwrap_or_else(|| Vec::from_iter(self.entries.label(Kind::ServiceSplitter, service)));
            Step::new(format!("{} %", split.weight), splitters, self.end(&split.next_node, named))
        };
        splits.iter().map(step).collect()
    }

    /// Step of a resolver. `named` is the service before any redirect, if that is known.
    fn end(&self, key: &GoStr, named: Option<&GoStr>) -> Option<Step> {
        let node = self.node(key)?;
        let resolver = node.resolver.as_ref()?;
        let target = self.target(&resolver.target)?;
        let standbys =
            resolver.failover.iter().flat_map(|it| it.targets.iter().flatten()).filter_map(|id| self.target(id));
        let own = self.entries.label(Kind::ServiceResolver, &target.service);
        let standbys =
            standbys.map(|to| Step::new(format!("failover: {}", words::target(to, None)), own.clone(), None));
        let mut entries = self.entries.resolvers(named.unwrap_or(&target.service));
        entries.extend(self.entries.label(Kind::ServiceDefaults, &target.service));
        Some(Step::new(words::target(target, Some(node)), entries, standbys))
    }
}
