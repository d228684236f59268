//! AutoEncrypt: initial certificates of agents, served on byte 7.
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{
    connect_ca::{CaSignRequest, SignedResponse},
    methods::{auto_encrypt::Sign, connect_ca},
    query::DcSpecificRequest,
};
use proconsul_types::WireText;

use crate::{
    Failure, Services,
    call::{Handler, Methods, Route, future, immediate},
    methods::connect::AgentTls,
};

/// Registers the refusal of a server without `auto_encrypt.allow_tls`.
pub(crate) fn register(methods: &mut Methods) {
    let refusal = immediate(|_, _| Err(WireText::AUTO_ENCRYPT_NOT_ENABLED.into()));
    methods.add::<Sign>(refusal.without_token().routed(|_, _| Ok(Route::Here)));
}

/// Handler of a server with `auto_encrypt.allow_tls`. A follower runs it too: it calls `ConnectCA.Sign`, which is forwarded to the leader
/// and checks the token.
pub(crate) fn handler() -> Handler<Sign> {
    let sign = future(|services, _, request| async move {
        sign(&services, &request).await.map_err(|failure| match failure {
            Failure::Refused(fault) => fault,
            unreachable => Fault::answer(format!("nothing is signed: {unreachable}")),
        })
    });
    sign.without_token().routed(|_, _| Ok(Route::Here))
}

async fn sign(services: &Services, request: &CaSignRequest) -> Result<SignedResponse, Failure> {
    let (theirs, ours) = (&request.datacenter, &services.context.datacenter);
    if theirs != ours {
        return Err(Fault::answer(format!(
            "mismatched datacenter (client_dc='{theirs}' server_dc='{ours}'); check client has same datacenter set as servers"
        )).into());
    }
    let issued_cert = services.calls.try_send::<connect_ca::Sign>(request).await?;
    let here = DcSpecificRequest { datacenter: ours.clone(), ..DcSpecificRequest::default() };
    let connect_ca_roots = services.calls.try_send::<connect_ca::Roots>(&here).await?;
    let AgentTls { cas, verify_server_hostname } = services.connect.agent_tls();
    let manual_ca_roots = (!cas.is_empty()).then(|| cas.into_iter().map(GoStr::from).collect());
    Ok(SignedResponse { issued_cert, connect_ca_roots, manual_ca_roots, verify_server_hostname, ..Default::default() })
}
