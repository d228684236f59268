//! Establishes a peering: the accepting cluster generates a token, and the dialling cluster exchanges it for the secret of its streams.
use std::{sync::Arc, time::Duration};

use proconsul_peering::{Token, addresses, entry};
use proconsul_proto::{
    pbpeering::{
        EstablishRequest, GenerateTokenRequest, Peering, PeeringState,
        secrets_write_request::{self, Request as Change},
    },
    pbpeerstream::ExchangeSecretRequest,
};
use proconsul_services::connect;
use proconsul_state::{PeeringFacts, WatchSet};
use proconsul_types::internal::GoQuoted;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};
use uuid::Uuid;

use crate::peers::{Peers, in_words};

/// Time for which the addresses are tried again: Consul's.
const EXCHANGE_PERIOD: Duration = Duration::from_secs(3);
/// Time after which not even an untried address is dialled.
const EXCHANGE_PERIOD_MAX: Duration = Duration::from_secs(20);
/// Time limit of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(150);
/// Longest secret that is taken from a peer. Consul's are UUIDs.
const SECRET_BYTES_MAX: usize = 256;

/// Creates the peering if it is new, and replaces the secret of its previous token.
pub(super) async fn generate_token(peers: &Peers, request: GenerateTokenRequest) -> Result<Token, Status> {
    check_dialable(peers)?;
    let (server_name, roots) = own_identity(peers).map_err(Status::unknown)?;
    let own = addresses::own(&peers.services.context.store.snapshot());
    let _changing = peers.changing.lock().await;
    let peering = stored_in_role(peers, &request.peer_name, false)?.map_or_else(
        || Peering { id: new_id(), name: request.peer_name, meta: request.meta, ..Peering::default() },
        Arc::unwrap_or_clone,
    );
    let (peer_id, secret) = (peering.id.clone(), new_id());
    let change = secrets_write_request::GenerateTokenRequest { establishment_secret: secret.clone() };
    write(peers, peering, Some(Change::GenerateToken(change))).await?;
    Ok(Token {
        ca: Some(roots),
        manual_server_addresses: Some(request.server_external_addresses).filter(|all| !all.is_empty()),
        server_addresses: Some(own.map_err(|lack| Status::unknown(lack.to_string()))?),
        server_name,
        peer_id,
        establishment_secret: secret,
        remote: peers.place("").into(),
    })
}

/// Stores the peering, and then its secret. The record comes first, as mesh gateways learn the peer's addresses from it.
pub(super) async fn establish(peers: &Peers, request: EstablishRequest, token: Token) -> Result<(), Status> {
    check_other_cluster(peers, &token)?;
    let exchange = ExchangeSecretRequest {
        peer_id: token.peer_id.clone(),
        establishment_secret: token.establishment_secret.clone(),
    };
    let mut peering = store_dialling(peers, request, token).await?;
    let change = secrets_write_request::EstablishRequest {
        active_stream_secret: stream_secret(peers, &peering, &exchange).await?,
    };
    peering.set_state(PeeringState::Establishing);
    write(peers, peering.clone(), Some(Change::Establish(change))).await?;
    peers.resync(&peering);
    Ok(())
}

async fn store_dialling(peers: &Peers, request: EstablishRequest, token: Token) -> Result<Peering, Status> {
    let _changing = peers.changing.lock().await;
    let stored = stored_in_role(peers, &request.peer_name, true)?;
    // An open stream to the same cluster has brought newer addresses than the token's.
    let is_connected = |it: &&Arc<Peering>| {
        it.peer_server_name == token.server_name && peers.progress(it).is_some_and(|progress| progress.is_connected())
    };
    let streamed = stored.as_ref().filter(is_connected).map(|it| it.peer_server_addresses.clone());
    let peering = Peering {
        id: stored.map_or_else(new_id, |stored| stored.id.clone()),
        name: request.peer_name,
        meta: request.meta,
        peer_id: token.peer_id,
        peer_ca_pems: token.ca.unwrap_or_default(),
        peer_server_name: token.server_name,
        peer_server_addresses: streamed.or(token.server_addresses).unwrap_or_default(),
        manual_server_addresses: token.manual_server_addresses.unwrap_or_default(),
        remote: Some(token.remote.into()),
        ..Peering::default()
    };
    write(peers, peering.clone(), None).await.map(|()| peering)
}

/// Gets the stream secret. The own mesh gateways have a period for themselves, in which they learn of the peer.
async fn stream_secret(peers: &Peers, peering: &Peering, request: &ExchangeSecretRequest) -> Result<String, Status> {
    let store = &peers.services.context.store;
    let gateways = addresses::outgoing_gateways(&store.snapshot());
    if let Ok(secret) = exchange_at_any(peers, peering, request, &gateways).await {
        return Ok(secret);
    }
    let all = addresses::to_dial(&store.snapshot(), peering);
    exchange_at_any(peers, peering, request, &all).await
}

/// Tries addresses in turn. The error has the first failure of each.
async fn exchange_at_any(
    peers: &Peers,
    peering: &Peering,
    request: &ExchangeSecretRequest,
    addresses: &[String],
) -> Result<String, Status> {
    let (began, mut failures) = (Instant::now(), Vec::new());
    for address in addresses.iter().cycle() {
        match exchange_at(peers, peering, request, address).await {
            Ok(secret) => return Ok(secret),
            Err(status) if status.code() == Code::PermissionDenied => {
                return Err(Status::permission_denied(format!(
                    "a new peering token must be generated: {}",
                    status.message()
                )));
            }
            Err(status) if failures.len() < addresses.len() => failures.push((address, status)),
            Err(_) => {}
        }
        if began.elapsed() >= if failures.len() < addresses.len() { EXCHANGE_PERIOD_MAX } else { EXCHANGE_PERIOD } {
            break;
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    let texts = failures.iter().map(|(address, status)| {
        format!("failed to exchange peering secret through address {}: {}", GoQuoted(address), in_words(status))
    });
    let text = proconsul_state::entry_rules::refuse_each(texts).err();
    Err(Status::new(
        failures.first().map_or(Code::Unknown, |(_, status)| status.code()),
        text.map(|it| it.to_string()).unwrap_or_default(),
    ))
}

async fn exchange_at(
    peers: &Peers,
    peering: &Peering,
    request: &ExchangeSecretRequest,
    address: &str,
) -> Result<String, Status> {
    let call = async { peers.connect(peering, address).await?.exchange_secret(request.clone()).await };
    let reply =
        timeout(ATTEMPT_TIMEOUT, call).await.map_err(|_| Status::deadline_exceeded("the peer does not answer"))??;
    Some(reply.into_inner().stream_secret)
        .filter(|secret| secret.len() <= SECRET_BYTES_MAX)
        .ok_or_else(|| Status::internal("the peer's stream secret is too long"))
}

fn check_dialable(peers: &Peers) -> Result<(), Status> {
    if peers.services.features.connect_disabled {
        Err(Status::unknown(
            "connect.enabled must be set to true in the server's configuration when generating peering tokens",
        ))
    } else if !peers.accepts_tls() {
        Err(Status::unknown("TLS for gRPC must be enabled when generating peering tokens"))
    } else {
        Ok(())
    }
}

fn check_other_cluster(peers: &Peers, token: &Token) -> Result<(), Status> {
    let (own, _) =
        own_identity(peers).map_err(|cause| Status::unknown(format!("failed to fetch TLS materials: {cause}")))?;
    if own != token.server_name {
        return Ok(());
    }
    Err(Status::unknown(format!(
        "cannot create a peering within the same cluster {}. Refer to the `exported-services` documentation if you want to export \
         between partitions without peering",
        GoQuoted(&own)
    )))
}

/// Name in the certificates of this cluster's servers, and the roots that verify them.
fn own_identity(peers: &Peers) -> Result<(String, Vec<String>), String> {
    let context = &peers.services.context;
    let roots = connect::roots(&context.store.snapshot(), &mut WatchSet::off());
    let roots = roots.map_err(|fault| format!("failed to fetch roots: {fault}"))?;
    let pems: Vec<_> = roots.roots.iter().flatten().map(|root| root.root_cert.to_string()).collect();
    if pems.is_empty() {
        return Err("CA has not finished initializing".into());
    }
    Ok((connect::peering_server_name(&context.datacenter.to_str_lossy(), &roots.trust_domain.to_str_lossy()), pems))
}

/// Finds a peering, and refuses one in which this cluster has the other role.
fn stored_in_role(peers: &Peers, name: &str, dials: bool) -> Result<Option<Arc<Peering>>, Status> {
    let other = if dials { "an existing peering expecting to be dialed" } else { "already an established peering" };
    match peers.stored(name) {
        Some(stored) if stored.dials() != dials => Err(Status::unknown(format!(
            "cannot create peering with name: {}; there is {other}",
            GoQuoted(&stored.name)
        ))),
        stored => Ok(stored),
    }
}

async fn write(peers: &Peers, peering: Peering, secrets: Option<Change>) -> Result<(), Status> {
    let written = peers.services.apply(entry::write(peering, secrets)).await;
    written.map(drop).map_err(|fault| Status::unknown(format!("failed to write peering: {fault}")))
}

fn new_id() -> String {
    Uuid::new_v4().to_string()
}
