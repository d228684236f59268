//! Checks that the token may write the names in a registration, before the service's central settings are read.

use std::time::Duration;

use proconsul_backend::{Backend, Origin};
use proconsul_msgpack::GoStr;
use proconsul_rights::{Access, Rights, registration::names, spellings::SECOND_SPELLING};
use proconsul_structs::{
    Token,
    methods::txn::Apply,
    query::WriteRequest,
    service::NodeService,
    txn::{RecordOp, TxnOp, TxnRequest, TxnServiceOp},
};
use proconsul_types::internal::fold::fold;

use super::Agent;
use crate::{RegistrationError, definition::NewService};

/// Longest wait for the servers' decision on a spelling. A registration succeeds without servers, which then decide when it is synced.
const SPELLING_WAIT_MAX: Duration = Duration::from_secs(3);

impl Agent {
    /// Rejects a registration whose names or ID the token may not write, here or because the catalog has another spelling.
    pub(super) async fn precheck(&self, rights: &Rights, new: &NewService) -> Result<(), RegistrationError> {
        if rights.allows_all() {
            return Ok(());
        }
        let service = names_only(&new.service);
        let is_update = {
            let current = self.lock_registrations().await;
            current.authorize_instance(rights, &service, None)?;
            current.is_update(&service)
        };
        if is_update || !names(&service).any(|name| may_conflict(rights, name)) {
            return Ok(());
        }
        match tokio::time::timeout(SPELLING_WAIT_MAX, self.spelling_denial(service, &new.token)).await {
            Ok(Some(text)) => Err(RegistrationError::Rejected(text)),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Has the leader authorize an instance without storing it. A transaction with an empty operation never reaches the Raft log, in Consul
    /// as in proconsul, and its response has the denials of the other operations.
    async fn spelling_denial(&self, service: NodeService, token: &Token) -> Option<GoStr> {
        let node = self.host().node();
        let set = TxnServiceOp { verb: RecordOp::Set, node: node.name.clone(), service };
        let request = TxnRequest {
            datacenter: node.datacenter.clone(),
            ops: Some(vec![TxnOp { service: Some(Box::new(set)), ..TxnOp::default() }, TxnOp::default()]),
            write_request: WriteRequest { token: token.clone() },
        };
        let response = Box::pin(self.backend().call::<Apply>(Origin::local(), request)).await.ok()?;
        response.errors?.into_iter().map(|error| error.what).find(|text| text.ends_with(SECOND_SPELLING.as_bytes()))
    }
}

/// False for the usual registration, which thus costs no RPC: a lower-case name, with an exact rule or a rule for all services.
fn may_conflict(rights: &Rights, name: &GoStr) -> bool {
    let upper_case = || GoStr::from(name.to_ascii_uppercase());
    *fold(name) != *name.as_bytes()
        || !(rights.owns_lower_case(Access::ServiceWrite(name)) || rights.allows(Access::ServiceWrite(&upper_case())))
}

/// Returns a valid instance with the ID and the names of `service`, and none of its settings.
fn names_only(service: &NodeService) -> NodeService {
    let mut bare = NodeService {
        kind: service.kind.clone(),
        id: service.id.clone(),
        service: service.service.clone(),
        port: 1,
        ..NodeService::default()
    };
    bare.proxy.destination_service_name.clone_from(&service.proxy.destination_service_name);
    bare.connect.native = service.connect.native;
    bare
}
