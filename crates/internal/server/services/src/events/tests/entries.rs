//! Log entries for tests.
use proconsul_msgpack::GoStr;
use proconsul_state::Entry;
use proconsul_structs::{
    Shared,
    acl::{AclLink, AclPolicy, AclPolicyBatchSetRequest, AclToken, AclTokenBatchSetRequest},
    catalog::{DeregisterRequest, RegisterRequest},
    check::HealthCheck,
    config_entry::{ConfigEntry, ConfigEntryOp, ConfigEntryRequest},
    kvs::{DirEntry, KvOp, KvsRequest},
    service::NodeService,
    session::{Session, SessionOp, SessionRequest},
};

pub(super) fn service(node: &str, service: NodeService) -> Entry {
    let peer_name = service.peer_name.clone();
    register(RegisterRequest { peer_name, service: Some(service), ..of_node(node) })
}

pub(super) fn check(node: &str, id: &str, service_id: &str, status: &str) -> Entry {
    let check = HealthCheck {
        node: node.into(),
        check_id: id.into(),
        service_id: service_id.into(),
        status: status.into(),
        ..HealthCheck::default()
    };
    register(RegisterRequest { check: Some(check), ..of_node(node) })
}

pub(super) fn of_node(node: &str) -> RegisterRequest {
    RegisterRequest { node: node.into(), address: "10.0.0.1".into(), ..RegisterRequest::default() }
}

pub(super) fn register(request: RegisterRequest) -> Entry {
    Entry::Register(Box::new(request))
}

pub(super) fn deregister(node: &str, service_id: &str, check_id: &str) -> Entry {
    Entry::Deregister(Box::new(DeregisterRequest {
        node: node.into(),
        service_id: service_id.into(),
        check_id: check_id.into(),
        ..DeregisterRequest::default()
    }))
}

pub(super) fn configure(op: ConfigEntryOp, entry: ConfigEntry) -> Entry {
    Entry::ConfigEntry(Box::new(ConfigEntryRequest { op, entry, ..ConfigEntryRequest::default() }))
}

pub(super) fn key(op: KvOp, key: &str, value: &'static str) -> Entry {
    let dir_ent = DirEntry { key: key.into(), value: Some(value.into()), ..DirEntry::default() };
    Entry::Kvs(Box::new(KvsRequest { op, dir_ent, ..KvsRequest::default() }))
}

pub(super) fn session(op: SessionOp, id: &str, node: &str) -> Entry {
    let session = Session { id: id.into(), node: node.into(), ..Session::default() };
    Entry::Session(Box::new(SessionRequest { op, session, ..SessionRequest::default() }))
}

/// A UUID that ends with this digit.
pub(super) fn id(digit: u8) -> GoStr {
    format!("00000000-0000-0000-0000-0000000000a{digit}").into()
}

pub(super) fn policy(digit: u8, rules: &str) -> Entry {
    let policy =
        AclPolicy { id: id(digit), name: format!("p{digit}").into(), rules: rules.into(), ..AclPolicy::default() };
    let policies = Some(vec![Shared::from(policy)]);
    Entry::AclPolicySet(Box::new(AclPolicyBatchSetRequest { policies }))
}

/// Token with a policy.
pub(super) fn token(secret: &str, digit: u8, policy: u8) -> Entry {
    let link = AclLink { id: id(policy), ..AclLink::default() };
    let token = AclToken {
        accessor_id: id(digit),
        secret_id: proconsul_structs::Token::new(secret),
        policies: Some(vec![link]),
        ..AclToken::default()
    };
    let tokens = Some(vec![Shared::from(token)]);
    Entry::AclTokenSet(Box::new(AclTokenBatchSetRequest { tokens, ..AclTokenBatchSetRequest::default() }))
}
