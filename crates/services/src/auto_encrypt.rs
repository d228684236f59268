//! AutoEncrypt: initial certificates of agents, served on byte 7.
use std::sync::Arc;

use proconsul_msgpack::{DecodeError, GoStr};
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Registry, Reply, answering, decode, probe};
use proconsul_structs::{
    Method,
    connect_ca::{CaSignRequest, SignedResponse},
    methods::{auto_encrypt::Sign, connect_ca},
    query::DcSpecificRequest,
};
use proconsul_types::{CallInfo, WireText};

use crate::{Elsewhere, Services, connect::AgentTls};

/// Registers the refusal of a server without `auto_encrypt.allow_tls`.
pub(crate) fn register(registry: &mut Registry) {
    registry.insert(
        Sign::INDEX,
        answering(|_: &CallInfo, _: CaSignRequest, _: &[u8]| Err(WireText::AUTO_ENCRYPT_NOT_ENABLED.into())),
    );
}

/// Handler of a server with `auto_encrypt.allow_tls`. A follower answers too: it asks the leader through `ConnectCA`.
pub(crate) struct AutoEncrypt(pub(crate) Arc<Services>);

impl Handler for AutoEncrypt {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let (services, request) = match decode::<CaSignRequest>(call.body) {
            Ok(request) => (Arc::clone(&self.0), request),
            Err(fault) => return HandlerFuture::ready(Err(fault)),
        };
        HandlerFuture::pending(async move {
            match sign(&services, &request).await {
                Ok(reply) => Ok(Answer::Now(Reply::value(reply))),
                // The bare text would have the call wait for a leader once more.
                Err(fault) if Elsewhere::of(&fault).is_some() => {
                    Err(Fault::answer(format!("nothing is signed: {fault}")))
                }
                Err(fault) => Err(fault),
            }
        })
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<CaSignRequest>(partial)
    }
}

async fn sign(services: &Services, request: &CaSignRequest) -> Result<SignedResponse, Fault> {
    let (theirs, ours) = (&request.datacenter, &services.context.datacenter);
    if theirs != ours {
        return Err(Fault::answer(format!(
            "mismatched datacenter (client_dc='{theirs}' server_dc='{ours}'); check client has same datacenter set as servers"
        )));
    }
    let issued_cert = services.calls.call::<connect_ca::Sign>(request).await?;
    let here = DcSpecificRequest { datacenter: ours.clone(), ..DcSpecificRequest::default() };
    let connect_ca_roots = services.calls.call::<connect_ca::Roots>(&here).await?;
    let AgentTls { cas, verify_server_hostname } = services.connect.agent_tls();
    let manual_ca_roots = (!cas.is_empty()).then(|| cas.into_iter().map(GoStr::from).collect());
    Ok(SignedResponse { issued_cert, connect_ca_roots, manual_ca_roots, verify_server_hostname, ..Default::default() })
}
