//! The operations of a transaction as clients write them. They are the types of Consul's Go client, and have its names, because errors
//! show them. A field that `convert` leaves out is accepted and has no effect, as in Consul.
use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};
use proconsul_structs::{
    GoDuration, List, Map, check,
    kvs::DirEntry,
    node::{Locality, Node},
    proxy::ConnectProxyConfig,
    raft::RaftIndex,
    service::{NodeService, ServiceAddress, ServiceConnect, ServiceKind, Weights},
    txn,
};

/// One operation. Of several members, the first counts.
#[derive(Wire, Default)]
pub(super) struct TxnOp {
    #[wire("KV")]
    kv: Option<Box<KvTxnOp>>,
    node: Option<Box<NodeTxnOp>>,
    service: Option<Box<ServiceTxnOp>>,
    check: Option<Box<CheckTxnOp>>,
}

#[derive(Wire, Default)]
struct KvTxnOp {
    verb: GoStr,
    key: GoStr,
    value: Option<Bytes>,
    flags: u64,
    index: u64,
    session: GoStr,
    namespace: GoStr,
    partition: GoStr,
}

#[derive(Wire, Default)]
struct NodeTxnOp {
    verb: GoStr,
    node: Node,
}

#[derive(Wire, Default)]
struct ServiceTxnOp {
    verb: GoStr,
    node: GoStr,
    service: AgentService,
}

#[derive(Wire, Default)]
struct AgentService {
    kind: ServiceKind,
    #[wire("ID")]
    id: GoStr,
    service: GoStr,
    tags: List<GoStr>,
    meta: Map<GoStr>,
    port: i64,
    address: GoStr,
    socket_path: GoStr,
    tagged_addresses: Map<ServiceAddress>,
    weights: Weights,
    enable_tag_override: bool,
    create_index: u64,
    modify_index: u64,
    content_hash: GoStr,
    proxy: Option<ConnectProxyConfig>,
    connect: Option<ServiceConnect>,
    peer_name: GoStr,
    namespace: GoStr,
    partition: GoStr,
    datacenter: GoStr,
    locality: Option<Locality>,
}

#[derive(Wire, Default)]
struct CheckTxnOp {
    verb: GoStr,
    check: TxnCheck,
}

#[derive(Wire, Default)]
struct TxnCheck {
    node: GoStr,
    #[wire("CheckID")]
    check_id: GoStr,
    name: GoStr,
    status: GoStr,
    notes: GoStr,
    output: GoStr,
    #[wire("ServiceID")]
    service_id: GoStr,
    service_name: GoStr,
    service_tags: List<GoStr>,
    #[wire("Type")]
    check_type: GoStr,
    namespace: GoStr,
    partition: GoStr,
    exposed_port: i64,
    peer_name: GoStr,
    definition: TxnCheckDefinition,
    create_index: u64,
    modify_index: u64,
}

/// Each duration has two names, of which the longer one wins. Unknown fields are ignored.
#[derive(Wire, Default)]
struct TxnCheckDefinition {
    #[wire("HTTP")]
    http: GoStr,
    header: Map<List<GoStr>>,
    method: GoStr,
    body: GoStr,
    #[wire("TLSServerName")]
    tls_server_name: GoStr,
    #[wire("TLSSkipVerify")]
    tls_skip_verify: bool,
    #[wire("TCP")]
    tcp: GoStr,
    #[wire("TCPUseTLS")]
    tcp_use_tls: bool,
    #[wire("GRPC")]
    grpc: GoStr,
    #[wire("GRPCUseTLS")]
    grpc_use_tls: bool,
    #[wire("OSService")]
    os_service: GoStr,
    interval: GoDuration,
    interval_duration: Option<GoDuration>,
    timeout: GoDuration,
    timeout_duration: Option<GoDuration>,
    deregister_critical_service_after: GoDuration,
    deregister_critical_service_after_duration: Option<GoDuration>,
}

impl TxnOp {
    /// Returns the operation as the servers take it; `None` if it has no member.
    pub(super) fn convert(self, local_datacenter: &GoStr) -> Option<txn::TxnOp> {
        let mut op = txn::TxnOp::default();
        if let Some(kv) = self.kv {
            let KvTxnOp { verb, key, value, flags, index, session, .. } = *kv;
            let dir_ent = DirEntry { key, value, flags, session, raft_index: modified_at(index), lock_index: 0 };
            op.kv = Some(Box::new(txn::TxnKvOp { verb: verb.into(), dir_ent }));
        } else if let Some(written) = self.node {
            let NodeTxnOp { verb, mut node } = *written;
            if node.datacenter.is_empty() {
                node.datacenter = local_datacenter.clone();
            }
            (node.locality, node.raft_index.create_index) = (None, 0);
            op.node = Some(Box::new(txn::TxnNodeOp { verb: verb.into(), node }));
        } else if let Some(written) = self.service {
            let ServiceTxnOp { verb, node, service } = *written;
            op.service = Some(Box::new(txn::TxnServiceOp { verb: verb.into(), node, service: service.convert() }));
        } else {
            let CheckTxnOp { verb, check } = *self.check?;
            op.check = Some(Box::new(txn::TxnCheckOp { verb: verb.into(), check: check.convert() }));
        }
        Some(op)
    }
}

impl AgentService {
    fn convert(self) -> NodeService {
        let proxy = self.proxy.unwrap_or_default();
        NodeService {
            kind: self.kind,
            id: self.id,
            service: self.service,
            tags: self.tags,
            address: self.address,
            tagged_addresses: self.tagged_addresses.filter(|addresses| !addresses.is_empty()),
            meta: self.meta,
            port: self.port,
            weights: Some(self.weights),
            enable_tag_override: self.enable_tag_override,
            proxy: ConnectProxyConfig {
                destination_service_name: proxy.destination_service_name,
                destination_service_id: proxy.destination_service_id,
                local_service_address: proxy.local_service_address,
                local_service_port: proxy.local_service_port,
                local_service_socket_path: proxy.local_service_socket_path,
                mesh_gateway: proxy.mesh_gateway,
                transparent_proxy: proxy.transparent_proxy,
                ..ConnectProxyConfig::default()
            },
            raft_index: modified_at(self.modify_index),
            ..NodeService::default()
        }
    }
}

impl TxnCheck {
    fn convert(self) -> check::HealthCheck {
        check::HealthCheck {
            node: self.node,
            check_id: self.check_id,
            name: self.name,
            status: self.status,
            notes: self.notes,
            output: self.output,
            service_id: self.service_id,
            service_name: self.service_name,
            service_tags: self.service_tags,
            check_type: self.check_type,
            exposed_port: self.exposed_port,
            peer_name: self.peer_name,
            definition: self.definition.convert(),
            raft_index: modified_at(self.modify_index),
            ..check::HealthCheck::default()
        }
    }
}

impl TxnCheckDefinition {
    fn convert(self) -> check::HealthCheckDefinition {
        check::HealthCheckDefinition {
            http: self.http,
            header: self.header,
            method: self.method,
            body: self.body,
            tls_server_name: self.tls_server_name,
            tls_skip_verify: self.tls_skip_verify,
            tcp: self.tcp,
            tcp_use_tls: self.tcp_use_tls,
            grpc: self.grpc,
            grpc_use_tls: self.grpc_use_tls,
            os_service: self.os_service,
            interval: self.interval_duration.unwrap_or(self.interval),
            timeout: self.timeout_duration.unwrap_or(self.timeout),
            deregister_critical_service_after: (self.deregister_critical_service_after_duration)
                .unwrap_or(self.deregister_critical_service_after),
            ..check::HealthCheckDefinition::default()
        }
    }
}

fn modified_at(modify_index: u64) -> RaftIndex {
    RaftIndex { create_index: 0, modify_index }
}
