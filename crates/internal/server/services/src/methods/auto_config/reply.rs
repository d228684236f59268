//! Builds the reply with an agent's settings, certificate and token, once the agent has proved that it may use its node name.
use proconsul_ca::{Csr, Identity, SpiffeId};
use proconsul_convert::Mirror;
use proconsul_netrpc::Fault;
use proconsul_proto::{
    pbautoconf::{AutoConfigRequest, AutoConfigResponse},
    pbconfig,
};
use proconsul_state::{Entry, WatchSet};
use proconsul_structs::{
    GoDuration, Token,
    acl::{AclNodeIdentity, AclToken, AclTokenBatchSetRequest},
};
use proconsul_types::internal::GoQuoted;

use super::Network;
use crate::{
    Failure, Services,
    acl::{AclSettings, DownPolicy, gate, names::new_id},
    call::faults::{because, require},
    methods::connect,
};

pub(super) async fn make(
    services: &Services,
    network: &dyn Network,
    request: AutoConfigRequest,
) -> Result<AutoConfigResponse, Failure> {
    let AutoConfigRequest { node, segment, partition, csr, .. } = request;
    let csr = (!csr.is_empty()).then(|| agent_csr(&csr, &node)).transpose()?;
    require!(!node.is_empty(), "Cannot generate auto config response without a node name");
    require!(
        segment.is_empty(),
        "Failed to retrieve members for segment {segment}: Network segments are not supported in this version of Consul"
    );
    // The token comes last: an agent that the CA's rate limit sends away leaves none behind.
    let certificates = certificates(services, network, csr).await?;
    let tokens = tokens(services, &node).await?;
    let config = pbconfig::Config {
        datacenter: services.context.datacenter.to_string(),
        primary_datacenter: services.primary.to_string(),
        node_name: node,
        partition,
        acl: Some(pbconfig::Acl { tokens, ..acl_settings(&services.features.acl) }),
        gossip: Some(network.gossip()),
        tls: Some(network.tls()),
        ..Default::default()
    };
    Ok(AutoConfigResponse { config: Some(config), ..certificates })
}

/// Parses a request for the certificate of this node's agent, and of nothing else.
fn agent_csr(pem: &str, node: &str) -> Result<(Csr, SpiffeId), Fault> {
    let csr = Csr::parse(pem.as_bytes()).map_err(because("Failed to parse CSR"))?;
    let [uri] = csr.names.uris.as_slice() else {
        return Err(because("CSR SAN contains an invalid number of URIs")(csr.names.uris.len()));
    };
    require!(csr.names.emails.is_empty(), "CSR SAN does not allow specifying email addresses");
    let id = SpiffeId::parse(uri).map_err(because("Failed to parse the SPIFFE URI"))?;
    let Identity::Agent { node: named, .. } = &id.identity else {
        return Err(Fault::answer("SPIFFE ID is not an Agent ID"));
    };
    require!(
        named == node,
        "Spiffe ID agent name ({named}) of the certificate signing request is not for the correct node ({node})"
    );
    Ok((csr, id))
}

/// Makes a reply with the certificate and the roots only.
async fn certificates(
    services: &Services,
    network: &dyn Network,
    csr: Option<(Csr, SpiffeId)>,
) -> Result<AutoConfigResponse, Fault> {
    const NOT_SIGNED: &str = "Failed to sign CSR";
    const NO_ROOTS: &str = "Failed to lookup the CA roots";
    let mut reply = AutoConfigResponse::default();
    if services.features.connect_disabled {
        return Ok(reply);
    }
    if let Some((csr, id)) = csr {
        let leaf = connect::sign_unchecked(services, csr, id).await.map_err(because(NOT_SIGNED))?;
        reply.certificate = Some(leaf.to_proto().map_err(because(NOT_SIGNED))?);
    }
    let roots = connect::roots(&services.context.store.snapshot(), &mut WatchSet::off()).map_err(because(NO_ROOTS))?;
    reply.ca_roots = Some(roots.to_proto().map_err(because(NO_ROOTS))?);
    reply.extra_ca_certificates = network.authorities();
    Ok(reply)
}

/// Stores the agent's token. It bypasses the token writer: a node's name may have dots and capitals, which that refuses.
async fn tokens(services: &Services, node: &str) -> Result<Option<pbconfig::AclTokens>, Failure> {
    if !services.features.acl.enabled {
        return Ok(None);
    }
    let (datacenter, secret) = (services.context.datacenter.clone(), new_id());
    let failed = format!("Failed to generate an ACL token for node {}", GoQuoted(node));
    require!(
        gate::local_tokens_enabled(services),
        "{failed}: Agent Auto Configuration requires local token usage to be enabled in this datacenter: {datacenter}"
    );
    let token = AclToken {
        accessor_id: new_id(),
        secret_id: Token::new(secret.clone()),
        description: format!("Auto Config Token for Node {}", GoQuoted(node)).into(),
        node_identities: Some(vec![AclNodeIdentity { node_name: node.into(), datacenter }]),
        local: true,
        create_time: gate::now(),
        ..AclToken::default()
    };
    let batch = AclTokenBatchSetRequest { tokens: Some(vec![token.into()]), ..Default::default() };
    gate::apply(services, Entry::AclTokenSet(batch.into()), &failed).await?;
    Ok(Some(pbconfig::AclTokens { agent: secret.to_string(), ..Default::default() }))
}

fn acl_settings(acl: &AclSettings) -> pbconfig::Acl {
    let down_policy = match acl.down_policy {
        DownPolicy::Allow => "allow",
        DownPolicy::Deny => "deny",
        DownPolicy::ExtendCache => "extend-cache",
        DownPolicy::AsyncCache => "async-cache",
    };
    pbconfig::Acl {
        enabled: acl.enabled,
        policy_ttl: GoDuration::from(acl.policy_ttl).to_string(),
        role_ttl: GoDuration::from(acl.role_ttl).to_string(),
        token_ttl: GoDuration::from(acl.token_ttl).to_string(),
        down_policy: down_policy.into(),
        default_policy: if acl.default_allow { "allow" } else { "deny" }.into(),
        enable_key_list_policy: acl.enable_key_list_policy,
        ..Default::default()
    }
}
