//! What the HTTP API of a proconsul or Consul agent shows of an upstream: its targets, their instances, and the intentions.
//!
//! Each part is a [`Fact`], so that a request that failed, or a list that ACLs have shortened, is never taken for an empty result.
use std::collections::BTreeSet;

use proconsul_types::internal::GoQuoted;
use serde_json::Value;

use super::path::{Filter, Path, UpstreamId, Wanted};
use crate::api::{Client, Fields, Request};

/// Most resolvers of a discovery chain, and most targets of a resolver, that are examined.
const TARGETS_MAX: usize = 64;

/// A fact, or the reason why it is not known.
pub(super) type Fact<T> = Result<T, String>;

pub(super) struct Api<'a> {
    pub(super) client: Client,
    pub(super) has_token: bool,
    pub(super) datacenter: &'a str,
    pub(super) is_stale: bool,
}

pub(super) struct Mesh {
    /// The upstream's service, if it is known.
    pub(super) name: Option<String>,
    /// One target for each resolver of the discovery chain: the first with a healthy instance, or else the primary target.
    pub(super) targets: Fact<Vec<Target>>,
    /// The CA's active root, in PEM.
    pub(super) root: Fact<String>,
}

/// A service, or a subset of it, at which traffic arrives.
pub(super) struct Target {
    pub(super) service: String,
    /// The name with its subset and place.
    pub(super) label: String,
    pub(super) is_imported: bool,
    pub(super) only_passing: bool,
    pub(super) instances: Fact<Instances>,
    pub(super) intention: Fact<Intention>,
}

pub(super) enum Instances {
    /// Proxies, terminating gateways and native instances, each with its checks.
    InMesh(Vec<Value>),
    Unregistered,
    /// The service has instances, but none is in the mesh.
    WithoutSidecar,
    /// The subset's filter leaves out every instance.
    OutsideSubset(String),
    /// A `Destination` of `service-defaults`, which has addresses in place of instances.
    Destination,
}

pub(super) struct Intention {
    /// The intention with the highest precedence; null if the default applies.
    pub(super) deciding: Value,
    /// The decision for a connection, which is "denied" under an intention with permissions.
    pub(super) is_allowed: bool,
}

impl Target {
    /// The checks that keep traffic from an instance.
    pub(super) fn failing_checks<'a>(&self, instance: &'a Value) -> Vec<&'a Value> {
        let fails =
            |check: &&Value| check["Status"] == "critical" || (self.only_passing && check["Status"] != "passing");
        instance["Checks"].items().iter().filter(fails).collect()
    }

    pub(super) fn listed(&self) -> &[Value] {
        if let Ok(Instances::InMesh(instances)) = &self.instances { instances } else { &[] }
    }

    pub(super) fn healthy(&self) -> impl Iterator<Item = &Value> {
        self.listed().iter().filter(|instance| self.failing_checks(instance).is_empty())
    }
}

impl Api<'_> {
    pub(super) async fn examine(&self, source: &str, wanted: &Wanted, path: &Path) -> Mesh {
        let root = self.root().await;
        let id = match &path.id {
            Some(id) => Ok(id.clone()),
            None => self.owner(wanted.label()).await,
        };
        let targets = match &id {
            Ok(id) => self.targets(source, id, path.filter.as_ref().is_some_and(Filter::is_direct)).await,
            Err(why) => Err(why.clone()),
        };
        Mesh { name: id.ok().map(|id| id.name), targets, root }
    }

    /// Returns a response, null for status 404, and whether ACLs may have left something out of it.
    async fn read(&self, request: Request, datacenter: &str) -> Fact<(Value, bool)> {
        let datacenter = if datacenter.is_empty() { self.datacenter } else { datacenter };
        let sent = self.client.send(request.with("dc", datacenter).switch("stale", self.is_stale)).await;
        let response = sent.map_err(|error| error.to_string())?;
        let has = |name: &str, value: &str| response.headers.get(name).is_some_and(|found| found == value);
        // The header about filtering is not sent to a request without a token.
        let is_partial = has("x-consul-results-filtered-by-acls", "true")
            || (!self.has_token && has("x-consul-default-acl-policy", "deny"));
        let body = if response.status == 404 { Ok(Value::Null) } else { response.success().and_then(|it| it.json()) };
        Ok((body.map_err(|error| error.to_string())?, is_partial))
    }

    async fn get(&self, request: Request) -> Fact<Value> {
        Ok(self.read(request, "").await?.0)
    }

    async fn root(&self) -> Fact<String> {
        let roots = self.get(Request::get("/v1/connect/ca/roots")).await?;
        let active = roots["Roots"].items().iter().find(|root| root["Active"] == true);
        active
            .and_then(|root| root["RootCert"].as_str())
            .map(str::to_owned)
            .ok_or("the CA has no active root".to_owned())
    }

    /// Finds the service of an IP address for which Envoy has no filter chain.
    async fn owner(&self, ip: &str) -> Fact<UpstreamId> {
        let ip = GoQuoted(ip);
        let tagged =
            |tag| format!(r#"("{tag}" in ServiceTaggedAddresses and ServiceTaggedAddresses["{tag}"].Address == {ip})"#);
        let filter = format!("{} or {} or ServiceAddress == {ip}", tagged("consul-virtual"), tagged("virtual"));
        let names = self.get(Request::get("/v1/catalog/services").with("filter", &filter)).await?;
        let mut owners = BTreeSet::new();
        for (name, _) in names.as_object().into_iter().flatten().take(TARGETS_MAX) {
            let found = self.get(Request::get(format!("/v1/catalog/service/{name}")).with("filter", &filter)).await?;
            let destination = found[0]["ServiceProxy"]["DestinationServiceName"].as_str();
            owners.insert(destination.filter(|name| !name.is_empty()).unwrap_or(name).to_owned());
        }
        match (owners.first(), owners.len()) {
            (Some(name), 1) => Ok(UpstreamId::named(name)),
            (_, count) => {
                Err(format!("{count} services that the token may read have the address {ip}; name one with -upstream"))
            }
        }
    }

    async fn targets(&self, source: &str, id: &UpstreamId, is_direct: bool) -> Fact<Vec<Target>> {
        if id.is_query {
            return Err("the upstream is a prepared query, whose service only its execution reveals".to_owned());
        }
        if is_direct || !id.peer.is_empty() {
            let only = serde_json::json!({"Service": id.name, "Peer": id.peer});
            return Ok(vec![self.target(source, &only, "").await]);
        }
        let request = Request::get(format!("/v1/discovery-chain/{}", id.name)).with("compile-dc", &id.datacenter);
        let response = self.get(request).await?;
        let chain = &response["Chain"];
        let resolvers = resolvers(chain);
        if resolvers.is_empty() || resolvers.len() > TARGETS_MAX {
            return Err(format!(
                "the discovery chain has {} resolvers; 1 to {TARGETS_MAX} are examined",
                resolvers.len()
            ));
        }
        let home = if id.datacenter.is_empty() { chain["Datacenter"].text() } else { "" };
        let mut targets = Vec::new();
        for resolver in resolvers {
            let mut chosen = self.target(source, &chain["Targets"][resolver["Target"].text()], home).await;
            for standby in resolver["Failover"]["Targets"].items().iter().take(TARGETS_MAX) {
                if chosen.healthy().next().is_some() {
                    break;
                }
                let mut standby = self.target(source, &chain["Targets"][standby.text()], home).await;
                if standby.healthy().next().is_some() {
                    standby.label += &format!(" (the failover of {})", chosen.label);
                    chosen = standby;
                }
            }
            targets.push(chosen);
        }
        Ok(targets)
    }

    /// Examines a target of a discovery chain. Its label leaves out the datacenter `home`.
    async fn target(&self, source: &str, target: &Value, home: &str) -> Target {
        let service = target["Service"].text();
        let mut label = service.to_owned();
        for (words, field) in [("subset", "ServiceSubset"), ("in", "Datacenter"), ("at the peer", "Peer")] {
            let value = target[field].text();
            if !value.is_empty() && (field != "Datacenter" || value != home) {
                label += &format!(" {words} {value}");
            }
        }
        let is_imported = !target["Peer"].text().is_empty();
        let intention = match is_imported {
            true => Err("they are kept in the peer's cluster; run `proconsul intention match` there".to_owned()),
            false => self.intention(source, service).await,
        };
        let only_passing = target["Subset"]["OnlyPassing"] == true;
        let instances = self.instances(target).await;
        Target { service: service.to_owned(), label, is_imported, only_passing, instances, intention }
    }

    async fn instances(&self, target: &Value) -> Fact<Instances> {
        if target["External"] == true {
            return Err("the service has an ExternalSNI, so another system knows its instances".to_owned());
        }
        let (service, peer, filter) =
            (target["Service"].text(), target["Peer"].text(), target["Subset"]["Filter"].text());
        let list = async |kind: &str, filter: &str| -> Fact<Vec<Value>> {
            let request =
                Request::get(format!("/v1/health/{kind}/{service}")).with("filter", filter).with("peer", peer);
            let request = request.switch("merge-central-config", peer.is_empty());
            let (found, is_partial) = self.read(request, target["Datacenter"].text()).await?;
            let is_critical = |check: &Value| check["Status"] == "critical";
            let has_healthy = found.items().iter().any(|it| !it["Checks"].items().iter().any(is_critical));
            if is_partial && !has_healthy {
                return Err("ACLs may hide some of them from this token".to_owned());
            }
            Ok(found.items().to_vec())
        };
        let instances = list("connect", filter).await?;
        if !instances.is_empty() {
            return Ok(Instances::InMesh(instances));
        }
        if !filter.is_empty() && !list("connect", "").await?.is_empty() {
            return Ok(Instances::OutsideSubset(filter.to_owned()));
        }
        if !list("service", "").await?.is_empty() {
            return Ok(Instances::WithoutSidecar);
        }
        let defaults = self.get(Request::get(format!("/v1/config/service-defaults/{service}"))).await?;
        let is_destination = peer.is_empty() && defaults["Destination"].is_object();
        Ok(if is_destination { Instances::Destination } else { Instances::Unregistered })
    }

    async fn intention(&self, source: &str, service: &str) -> Fact<Intention> {
        let request = Request::get("/v1/connect/intentions/match").with("by", "destination").with("name", service);
        let matches = self.get(request).await?;
        let applies = |it: &&Value| {
            [source, "*"].contains(&it["SourceName"].text())
                && ["SourcePeer", "SourceSamenessGroup"].iter().all(|field| it[field].text().is_empty())
        };
        let deciding = matches[service].items().iter().find(applies).cloned().unwrap_or_default();
        if !deciding.is_null() {
            return Ok(Intention { is_allowed: deciding["Action"] == "allow", deciding });
        }
        let request = Request::get("/v1/connect/intentions/check").with("source", source).with("destination", service);
        let is_allowed = self.get(request).await?["Allowed"].as_bool().ok_or("the agent has given no decision")?;
        Ok(Intention { deciding, is_allowed })
    }
}

/// The resolvers of a chain that get traffic. One that only a split with the weight 0 leads to gets none.
fn resolvers(chain: &Value) -> Vec<&Value> {
    let (mut pending, mut seen, mut found) = (vec![chain["StartNode"].text()], BTreeSet::new(), Vec::new());
    while let Some(key) = pending.pop() {
        if seen.insert(key) {
            let node = &chain["Nodes"][key];
            let splits =
                node["Splits"].items().iter().filter(|it| it["Weight"].as_f64().is_some_and(|weight| weight > 0.0));
            pending.extend(node["Routes"].items().iter().chain(splits).map(|step| step["NextNode"].text()));
            found.extend(Some(&node["Resolver"]).filter(|resolver| resolver.is_object()));
        }
    }
    found
}
