//! A cluster in memory that answers the queries of a sidecar.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_agent::{
    host::{Access, GrpcReply, GrpcRequest, GrpcStatus, Rights},
    leaves::{LeafError, LeafSubject},
};
use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply, SharedBackend};
use proconsul_msgpack::{GoStr, Time, Value, from_slice, to_vec};
use proconsul_rights::Authorizer;
use proconsul_structs::{
    HasQueryMeta, Secret, Token,
    catalog::{IndexedNodeServiceList, NodeServiceList},
    check::CheckType,
    config_entry::{ConfigEntry, ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries},
    connect_ca::{CaRoot, IndexedCaRoots, IssuedCert},
    discovery_chain::{
        CompiledDiscoveryChain, DiscoveryChainResponse, DiscoveryGraphNode, DiscoveryGraphNodeType, DiscoveryResolver,
        DiscoveryTarget,
    },
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    intention::{IndexedIntentionMatches, Intention, IntentionQueryCheckResponse},
    node::Node,
    service::NodeService,
    service_config::{ServiceConfig, ServiceConfigResponse},
};
use proconsul_types::{Rejected, WireText, internal::token_limit};
use serde::Serialize;
use tokio::sync::watch;

use crate::needs::{Environment, Watcher, principal::Sharing, process::Process};

pub(super) const NODE: &str = "rack-1";
const SERVER_TOKEN: &str = "server";
const LEAF_LIFETIME_SECS: i64 = 2000;

/// Permissions: `service:write` on one service, and `service:read` on some.
#[derive(Clone, Debug, Hash)]
pub(super) struct Grant {
    pub(super) writes: &'static str,
    pub(super) reads: &'static [&'static str],
}

impl Authorizer for Grant {
    fn allows(&self, access: Access<'_>) -> bool {
        match access {
            Access::ServiceWrite(name) => *name == self.writes,
            Access::ServiceRead(name) => self.reads.iter().any(|readable| name == readable),
            _ => false,
        }
    }

    fn accessor(&self) -> Option<GoStr> {
        Some("accessor".into())
    }

    fn version(&self) -> Option<u64> {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        Some(BuildHasherDefault::<DefaultHasher>::default().hash_one(self))
    }
}

#[derive(Default)]
pub(super) struct State {
    pub(super) tokens: BTreeMap<GoStr, Grant>,
    /// The services of [`NODE`] in the catalog.
    pub(super) catalog: Vec<NodeService>,
    pub(super) local: Vec<NodeService>,
    pub(super) central: ServiceConfig,
    pub(super) entries: Vec<ConfigEntry>,
    pub(super) intentions: Vec<Intention>,
    /// The servers' default for intentions; `None`: the process has its own default, which allows.
    pub(super) servers_default: Option<bool>,
    /// The instances of every upstream.
    pub(super) instances: Vec<CheckServiceNode>,
    pub(super) leaf_serial: u64,
    /// The number of the CA's active root.
    pub(super) root: u64,
    /// Methods and datacenters that do not answer.
    pub(super) silent: BTreeSet<&'static str>,
    /// Tokens that have exceeded their rates.
    pub(super) limited: BTreeSet<String>,
    /// Methods that fail.
    pub(super) failing: BTreeSet<&'static str>,
    /// Method, datacenter and token of each call.
    pub(super) calls: Vec<(&'static str, String, String)>,
}

struct Store {
    state: Mutex<State>,
    index: watch::Sender<u64>,
    local_changes: watch::Sender<()>,
}

#[derive(Clone)]
pub(super) struct Cluster {
    store: Arc<Store>,
    backend: SharedBackend,
}

impl Cluster {
    pub(super) fn new() -> Self {
        let state = Mutex::new(State { leaf_serial: 1, ..State::default() });
        let store = Arc::new(Store { state, index: watch::Sender::new(1), local_changes: watch::Sender::new(()) });
        Self { backend: SharedBackend::new(Servers(Arc::clone(&store))), store }
    }

    pub(super) fn watcher(&self, sharing: Sharing) -> Watcher {
        let environment = Environment {
            datacenter: "dc1".into(),
            advertise_address: Ipv4Addr::LOCALHOST.into(),
            dns_domain: "consul.".into(),
            dns_alt_domain: String::new(),
            intention_default_allow: self.store.state.lock().servers_default.is_none().then_some(true),
            inline_certificates: false,
        };
        Watcher::of_process(Arc::new(self.clone()), NODE.into(), environment, sharing)
    }

    /// Changes the state, and wakes every blocking query.
    pub(super) fn write(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.store.state.lock());
        self.store.index.send_modify(|index| *index += 1);
        self.store.local_changes.send_replace(());
    }

    /// Returns the datacenter and the token of each call of a method.
    pub(super) fn calls(&self, method: &str) -> Vec<(String, String)> {
        let state = self.store.state.lock();
        state.calls.iter().filter(|call| call.0 == method).map(|call| (call.1.clone(), call.2.clone())).collect()
    }
}

impl State {
    pub(super) fn grant(&mut self, token: &str, grant: Grant) {
        self.tokens.insert(token.into(), grant);
    }

    fn rights(&self, token: &GoStr) -> Result<Rights, CallError> {
        if self.failing.contains("ACL.TokenRead") {
            return Err(CallError::NoLeader);
        }
        match self.tokens.get(token) {
            Some(grant) => Ok(Rights::new(Arc::new(grant.clone()))),
            None if token.is_empty() || *token == SERVER_TOKEN => Ok(Rights::default()),
            None => Err(CallError::Failed(WireText::ACL_NOT_FOUND.as_str().into())),
        }
    }

    fn answer(&self, method: &str, request: &Value, index: u64) -> Result<Bytes, CallError> {
        fn encode(mut reply: impl Serialize + HasQueryMeta, index: u64) -> Bytes {
            reply.meta_mut().index = index;
            to_vec(&reply).unwrap().into()
        }
        if self.failing.contains(method) {
            return Err(CallError::NoLeader);
        }
        if self.limited.contains(text(request, "Token")) {
            return Err(CallError::Failed(token_limit::error(Rejected::RateLimited).as_str().into()));
        }
        let rights = self.rights(&text(request, "Token").into())?;
        Ok(match method {
            "Catalog.NodeServiceList" => {
                let node = Some(Node { node: NODE.into(), ..Node::default() }.into());
                let services = Some(self.catalog.iter().cloned().map(Into::into).collect());
                encode(
                    IndexedNodeServiceList { node_services: NodeServiceList { node, services }, ..Default::default() },
                    index,
                )
            }
            "ConnectCA.Roots" => {
                let id = GoStr::from(format!("root-{}", self.root));
                let roots = Some(vec![CaRoot { root_cert: id.clone(), id, active: true, ..CaRoot::default() }.into()]);
                encode(IndexedCaRoots { trust_domain: "t.consul".into(), roots, ..Default::default() }, index)
            }
            "ConnectCA.Sign" => {
                let serial = self.calls.iter().filter(|call| call.0 == method).count();
                let now = i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
                let mut leaf = IssuedCert {
                    service: "web".into(),
                    cert_pem: format!("leaf-{serial}-of-root-{}", self.root).into(),
                    valid_after: Time::from_unix(now, 0),
                    valid_before: Time::from_unix(now + LEAF_LIFETIME_SECS, 0),
                    ..Default::default()
                };
                leaf.raft_index.modify_index = serial as u64;
                to_vec(&leaf).unwrap().into()
            }
            "ConfigEntry.Get" => encode(ConfigEntryResponse::default(), index),
            "ConfigEntry.List" => encode(IndexedConfigEntries::default(), index),
            "ConfigEntry.ListAll" => {
                encode(IndexedGenericConfigEntries { entries: self.entries.clone(), ..Default::default() }, index)
            }
            "ConfigEntry.ResolveServiceConfig" => encode(ServiceConfigResponse::from(self.central.clone()), index),
            "Intention.Match" => {
                let matches = Some(vec![Some(self.intentions.iter().cloned().map(Into::into).collect())]);
                encode(IndexedIntentionMatches { matches, ..Default::default() }, index)
            }
            "Intention.Check" => {
                to_vec(&IntentionQueryCheckResponse { allowed: self.servers_default.unwrap() }).unwrap().into()
            }
            "DiscoveryChain.Get" => {
                let name = text(request, "Name");
                rights.demand(Access::ServiceRead(&name.into())).map_err(|fault| CallError::Failed(fault.text))?;
                let chain = Some(plain_chain(name, text(request, "EvaluateInDatacenter")).into());
                encode(DiscoveryChainResponse { chain, ..Default::default() }, index)
            }
            "Health.ServiceNodes" => encode(
                IndexedCheckServiceNodes { nodes: Some(self.instances.clone()), query_meta: Default::default() },
                index,
            ),
            other => panic!("unexpected call of {other}"),
        })
    }
}

fn text<'a>(request: &'a Value, key: &str) -> &'a str {
    request.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the chain of a service without config entries.
pub(super) fn plain_chain(service: &str, datacenter: &str) -> CompiledDiscoveryChain {
    let id = GoStr::from(format!("{service}.default.default.{datacenter}"));
    let sni = GoStr::from(format!("{service}.default.{datacenter}.internal.t.consul"));
    let (service, datacenter, default) = (GoStr::from(service), GoStr::from(datacenter), GoStr::from("default"));
    let target = DiscoveryTarget {
        id: id.clone(),
        service: service.clone(),
        namespace: default.clone(),
        partition: default.clone(),
        datacenter: datacenter.clone(),
        sni: sni.clone(),
        name: sni,
        ..Default::default()
    };
    let resolver = Some(DiscoveryResolver { default: true, target: id.clone(), ..Default::default() });
    let node = DiscoveryGraphNode { node_type: DiscoveryGraphNodeType::Resolver, resolver, ..Default::default() };
    CompiledDiscoveryChain {
        service_name: service,
        namespace: default.clone(),
        partition: default,
        datacenter,
        default: true,
        protocol: "tcp".into(),
        start_node: "resolver".into(),
        nodes: Some([("resolver".into(), node)].into()),
        targets: Some([(id, target)].into()),
        ..Default::default()
    }
}

struct Servers(Arc<Store>);

impl EncodedBackend for Servers {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        Box::pin(async move {
            let (method, request) = (call.method.name, from_slice::<Value>(&call.body).unwrap());
            let datacenter = text(&request, "Datacenter");
            let known = match request.get("MinQueryIndex") {
                Some(Value::Uint(index)) => *index,
                Some(Value::Int(index)) => index.unsigned_abs(),
                _ => 0,
            };
            self.0.state.lock().calls.push((method, datacenter.to_owned(), text(&request, "Token").to_owned()));
            let answers = |index: &u64| {
                *index > known && self.0.state.lock().silent.iter().all(|silent| ![method, datacenter].contains(silent))
            };
            let index = *self.0.index.subscribe().wait_for(answers).await.unwrap();
            self.0.state.lock().answer(method, &request, index)
        })
    }
}

impl Process for Cluster {
    fn backend(&self) -> &SharedBackend {
        &self.backend
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        Box::pin(async move { self.store.state.lock().rights(token.reveal()) })
    }

    fn grpc(&self, _: GrpcRequest) -> BoxFuture<'_, Result<GrpcReply, GrpcStatus>> {
        let status = match self.store.state.lock().failing.contains("PeeringService") {
            true => GrpcStatus::new(14, "No cluster leader"),
            false => GrpcStatus::new(9, "peering must be enabled to use this endpoint"),
        };
        Box::pin(async { Err(status) })
    }

    fn leaf<'a>(
        &'a self,
        subject: &'a LeafSubject,
        _: Token,
        known: u64,
    ) -> BoxFuture<'a, Result<Arc<IssuedCert>, LeafError>> {
        Box::pin(async move {
            let LeafSubject::Service { name, .. } = subject else { panic!("only sidecars are tested") };
            let serial = || self.store.state.lock().leaf_serial;
            drop(self.store.index.subscribe().wait_for(|_| serial() != known).await);
            let mut leaf = IssuedCert {
                service: name.clone(),
                cert_pem: format!("leaf-{}", serial()).into(),
                ..Default::default()
            };
            (leaf.private_key_pem, leaf.raft_index.modify_index) = (Secret::new("the-key"), serial());
            Ok(Arc::new(leaf))
        })
    }

    fn server_token(&self) -> Option<Token> {
        Some(Token::new(SERVER_TOKEN))
    }

    fn local_service(&self, id: &[u8]) -> Option<Arc<NodeService>> {
        self.store.state.lock().local.iter().find(|service| *service.id == *id).cloned().map(Arc::new)
    }

    fn exposed_checks(&self, _: &GoStr) -> Vec<CheckType> {
        Vec::new()
    }

    fn local_changes(&self) -> watch::Receiver<()> {
        self.store.local_changes.subscribe()
    }
}
