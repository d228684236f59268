//! Authorizes certificate signing requests, and signs leaf and intermediate certificates.
use std::{fmt::Display, sync::Arc};

use futures_util::future::try_join;
use proconsul_ca::{Csr, Identity, Names, SpiffeId};
use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_structs::{
    RpcInfo, Token,
    connect_ca::{CaSignRequest, IssuedCert},
    raft::RaftIndex,
    service::ServiceKind,
};
use proconsul_types::internal::GoQuoted;

use super::{authority::Authority, fault, now, server_names::ServerNames, writes};
use crate::{Access, Failure, Rights, Services};

const NO_LEAF_ID: &str = "SPIFFE ID in CSR must be a service, mesh-gateway, or agent ID";

/// Reason why no leaf is signed. gRPC has a status code for each.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// The request is malformed, or for a name that this datacenter does not give out.
    #[error("{0}")]
    Invalid(String),
    /// The token is unknown.
    #[error(transparent)]
    Unauthenticated(Fault),
    /// The token lacks the right to the name.
    #[error(transparent)]
    Denied(Fault),
    /// Too many requests wait. Agents know this text, and try again.
    #[error("Rate limit reached, try again later")]
    RateLimited,
    /// The authority cannot sign, or the URI is no SPIFFE ID.
    #[error(transparent)]
    Failed(#[from] Fault),
}

impl From<SignError> for Fault {
    fn from(error: SignError) -> Self {
        fault(error)
    }
}

fn invalid(cause: impl Display) -> SignError {
    SignError::Invalid(cause.to_string())
}

/// Signs the leaf that a request in PEM asks for, if the token has the right to its name. Only the leader can.
///
/// # Errors
/// See [`SignError`].
pub async fn sign(services: &Services, csr: &[u8], token: Option<&Token>) -> Result<IssuedCert, SignError> {
    let csr = Csr::parse(csr).map_err(invalid)?;
    let rights = services.context.rights(token).await.map_err(SignError::Unauthenticated)?;
    let id = requested_id(&csr.names)?;
    authorize(&id, &rights, &services.context.datacenter)?;
    sign_unchecked(services, csr, id).await
}

/// As [`sign`], for a caller whose right to `id` is established. The leaf has `id` as its only URI; Vault leaves an agent
/// the trust domain of its request.
///
/// Only a server's leaf has the host name of a server. Elsewhere such a name is left out, so that a gateway with one unfit host still
/// gets its leaf. Vault signs a request as it is, so there the request is refused.
///
/// # Errors
/// See [`SignError`].
pub(crate) async fn sign_unchecked(services: &Services, mut csr: Csr, id: SpiffeId) -> Result<IssuedCert, SignError> {
    let authority = Authority::ready(services).await?;
    let id = within(&authority.trust_domain, id)?;
    csr.names = Names { uris: vec![certified_uri(&authority.trust_domain, &id)], emails: Vec::new(), ..csr.names };
    csr.names.uris.iter().for_each(|uri| proconsul_backend::audit::CallRecord::note_target("sign", uri.as_bytes()));
    let (is_server, server_names) =
        (matches!(id.identity, Identity::Server { .. }), ServerNames::of(services, &authority.trust_domain));
    let is_forbidden = |name: &str| !is_server && server_names.matches(name);
    let mut issued = naming(id)?;
    let _turn = services.connect.limiter.admit(authority.provider.limit).await?;
    let left_out: Vec<_> = csr.names.dns.extract_if(.., |name| is_forbidden(name)).collect();
    if let Some(name) = left_out.first() {
        tracing::warn!(uri = ?csr.names.uris, ?name, "a leaf does not get a requested DNS name, because it names a server");
    }
    let csr = csr.verify().map_err(invalid)?;
    // Both entries travel in one round of replication.
    let (serial, index) =
        try_join(authority.next_serial(services), writes::next_leaf_index(services)).await.map_err(Fault::from)?;
    // The root may have been rotated during these waits.
    let authority = Authority::ready(services).await?;
    authority.check_unexpired(now())?;
    let leaf = authority.leaf(services, csr, serial).await?;
    if let Some(name) = leaf.names.dns.iter().find(|name| is_forbidden(name)) {
        return Err(invalid(format!("{} names a server: remove it from the CSR", GoQuoted(name))));
    }
    if !issued.agent_uri.is_empty() {
        issued.agent_uri = leaf.names.uris.concat().into();
    }
    issued.cert_pem = leaf.pem.into();
    issued.serial_number = leaf.serial.into();
    issued.valid_after = Time::from_unix(leaf.terms.not_before, 0);
    issued.valid_before = Time::from_unix(leaf.terms.not_after, 0);
    issued.raft_index = RaftIndex { create_index: index, modify_index: index };
    Ok(issued)
}

fn requested_id(names: &Names) -> Result<SpiffeId, SignError> {
    match (names.uris.as_slice(), names.emails.as_slice()) {
        ([uri], []) => Ok(SpiffeId::parse(uri).map_err(fault)?),
        ([_], _) => Err(invalid("CSR SAN does not allow specifying email addresses")),
        (uris, _) => Err(invalid(format!("CSR SAN contains an invalid number of URIs: {}", uris.len()))),
    }
}

/// Checks the scope of a name, the caller's right to it, and its datacenter. As in Consul, an agent may name any datacenter.
fn authorize(id: &SpiffeId, rights: &Rights, here: &GoStr) -> Result<(), SignError> {
    let partition = &id.partition;
    let (allowed, datacenter) = match &id.identity {
        Identity::Service { namespace, .. } if namespace != "default" || partition != "default" => {
            return Err(invalid(format!(
                "Non default partition or namespace is supported in Enterprise only.\
                 Provided namespace is {namespace} and partition is {partition}"
            )));
        }
        Identity::MeshGateway { .. } if partition != "default" => {
            return Err(invalid(format!(
                "Non default partition is supported in Enterprise only.Provided partition is {partition}"
            )));
        }
        Identity::Authority => return Err(invalid(NO_LEAF_ID)),
        Identity::Service { name, datacenter, .. } => {
            (rights.demand(Access::ServiceWrite(&name.as_str().into())), Some(datacenter))
        }
        Identity::Agent { node, .. } => (rights.demand(Access::NodeWrite(&node.as_str().into())), None),
        Identity::MeshGateway { datacenter } => (rights.demand(Access::MeshWrite), Some(datacenter)),
        Identity::Server { datacenter } => (rights.demand(Access::AclWrite), Some(datacenter)),
    };
    allowed.map_err(SignError::Denied)?;
    match datacenter.filter(|named| here != named.as_str()) {
        Some(other) => Err(invalid(format!("SPIFFE ID in CSR from a different datacenter: {other}, we are {here}"))),
        None => Ok(()),
    }
}

/// Checks the trust domain of a name. An agent's is replaced: it asks for its first certificate before it knows the right one.
fn within(trust_domain: &str, mut id: SpiffeId) -> Result<SpiffeId, SignError> {
    if matches!(id.identity, Identity::Agent { .. }) {
        trust_domain.clone_into(&mut id.host);
    }
    if id.host.eq_ignore_ascii_case(trust_domain) {
        return Ok(id);
    }
    Err(invalid(format!("SPIFFE ID in CSR from a different trust domain: {}, we are {trust_domain}", id.host)))
}

/// Returns the URI for a leaf. A service's URI has one spelling, whichever the request used, because Envoy matches it as text:
/// `svc/%77eb` or a trust domain in capitals would escape an intention that denies `web`.
fn certified_uri(trust_domain: &str, id: &SpiffeId) -> String {
    let Identity::Service { namespace, datacenter, name } = &id.identity else { return id.to_string() };
    let escaped = |segment: &str| -> String {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~$&+,:;=@".contains(&byte);
        segment
            .bytes()
            .map(|byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02X}") })
            .collect()
    };
    format!("spiffe://{trust_domain}/ns/{}/dc/{}/svc/{}", escaped(namespace), escaped(datacenter), escaped(name))
}

/// Begins a reply with the fields that name the holder.
fn naming(id: SpiffeId) -> Result<IssuedCert, SignError> {
    let (uri, blank) = (id.to_string().into(), IssuedCert::default());
    match id.identity {
        Identity::Service { name, .. } => Ok(IssuedCert { service: name.into(), service_uri: uri, ..blank }),
        Identity::Agent { node, .. } => Ok(IssuedCert { agent: node.into(), agent_uri: uri, ..blank }),
        Identity::MeshGateway { .. } => Ok(IssuedCert { kind: ServiceKind::MeshGateway, kind_uri: uri, ..blank }),
        Identity::Server { .. } => Ok(IssuedCert { server_uri: uri, ..blank }),
        Identity::Authority => Err(invalid(NO_LEAF_ID)),
    }
}

/// `ConnectCA.SignIntermediate`.
pub(super) async fn intermediate(services: Arc<Services>, request: CaSignRequest) -> Result<GoStr, Failure> {
    if !services.is_primary() {
        return Err(fault("not the primary datacenter").into());
    }
    services.context.rights(request.token()).await?.demand(Access::OperatorWrite)?;
    let csr = Csr::parse(&request.csr).map_err(fault)?;
    let authority = Authority::ready(&services).await?;
    check_intermediate_uris(&csr.names.uris, &authority.trust_domain)?;
    let csr = csr.verify().map_err(fault)?;
    authority.check_unexpired(now())?;
    Ok(authority.intermediate(&services, csr).await?.into())
}

/// Allows one URI of the trust domain, or none: a secondary datacenter with AWS's provider cannot ask for one.
fn check_intermediate_uris(uris: &[String], trust_domain: &str) -> Result<(), Fault> {
    let id = match uris {
        [] => return Ok(()),
        [uri] => SpiffeId::parse(uri).map_err(fault)?,
        _ => return Err(fault(format!("incoming CSR has unexpected number of URIs: {}", uris.len()))),
    };
    if id.host.eq_ignore_ascii_case(trust_domain) && !matches!(id.identity, Identity::Agent { .. }) {
        return Ok(());
    }
    let theirs = id.to_string();
    Err(fault(format!(
        "incoming CSR domain {} is not valid for our domain \"spiffe://{trust_domain}\"",
        GoQuoted(&theirs)
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_has_one_spelling_in_its_leaves() {
        for (requested, name) in [
            ("spiffe://t.consul/ns/default/dc/dc1/svc/%77eb", "web"),
            ("spiffe://T.CONSUL/ap/default/ns/%64efault/dc/dc%31/svc/web", "web"),
            ("spiffe://t.consul/ns/default/dc/dc1/svc/a%2fb*%20c.d", "a%2Fb%2A%20c.d"),
        ] {
            let certified = certified_uri("t.consul", &SpiffeId::parse(requested).unwrap());
            assert_eq!(certified, format!("spiffe://t.consul/ns/default/dc/dc1/svc/{name}"));
        }
    }
}
