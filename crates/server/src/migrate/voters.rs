//! Queries each voter's status directly, over the connections that a server would make, because autopilot's view is seconds old.
use std::{error::Error, time::Duration};

use futures_util::future::join_all;
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_router::{Call, Connect, ErrorChain, Peer, TcpConnect, internal::call_alone};
use proconsul_services::acl::ServersDefault;
use proconsul_structs::{
    GoDuration, Method,
    methods::{
        acl::TokenRead,
        status::{Leader, RaftStats},
    },
    status::EmptyReadRequest,
};
use proconsul_tls::Tls;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use crate::{Config, forwarding::to_other_servers};

/// Time limit for all responses of one voter.
const TIME_MAX: Duration = Duration::from_secs(5);

type Failure = Box<dyn Error + Send + Sync>;

/// What a voter reports about itself.
#[derive(Clone, Debug)]
pub struct VoterStatus {
    /// Address of its leader; empty: it has none.
    pub leader: String,
    /// Term of its last entry.
    pub last_term: u64,
    /// Time since it has last heard from its leader; `None`: it never has.
    pub last_contact: Option<Duration>,
}

/// Returns the status of the server at each address, or the reason why it gave none.
pub async fn ask_voters(config: &Config, tls: &Tls, addresses: &[&str]) -> Vec<Result<VoterStatus, String>> {
    let tcp = &to_other_servers(&config.datacenter, config.bind_addr, tls, None);
    let asked = addresses.iter().map(|address| async move {
        let status = timeout(TIME_MAX, ask(tcp, &config.datacenter, address)).await;
        status.map_err(|_| format!("no response in {TIME_MAX:?}"))?.map_err(|error| ErrorChain(&*error).to_string())
    });
    join_all(asked).await
}

/// Returns true if the `acl.default_policy` of the first server that reports one is `allow`.
///
/// # Errors
/// The reason why the last of the servers has reported none.
pub async fn ask_acl_default(config: &Config, tls: &Tls, addresses: &[String]) -> Result<bool, String> {
    let tcp = &to_other_servers(&config.datacenter, config.bind_addr, tls, None);
    let ask = async |address| -> Result<bool, Failure> {
        let (server, request) =
            (peer(&config.datacenter, address)?, ServersDefault::request(config.datacenter.as_str().into()));
        let reply = timeout(TIME_MAX, call::<TokenRead>(tcp, &server, &request)).await??;
        Ok(ServersDefault::of_reply(&reply).ok_or("the server has reported none")?)
    };
    let mut outcome = Err("no server is known".to_owned());
    for address in addresses {
        outcome = ask(address).await.map_err(|error| ErrorChain(&*error).to_string());
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

fn peer(datacenter: &str, address: &str) -> Result<Peer, Failure> {
    Ok(Peer { datacenter: datacenter.into(), name: address.into(), address: address.parse()?, use_tls: false })
}

async fn ask(tcp: &TcpConnect, datacenter: &str, address: &str) -> Result<VoterStatus, Failure> {
    let (voter, request) = (peer(datacenter, address)?, EmptyReadRequest::default());
    let leader = call::<Leader>(tcp, &voter, &request).await?.to_string();
    let stats = call::<RaftStats>(tcp, &voter, &request).await?;
    let nanos = GoDuration::parse_as_go(&stats.last_contact).ok().and_then(|since| u64::try_from(since.0).ok());
    Ok(VoterStatus { leader, last_term: stats.last_term, last_contact: nanos.map(Duration::from_nanos) })
}

async fn call<M: Method<Reply: DeserializeOwned>>(
    tcp: &TcpConnect,
    voter: &Peer,
    request: &impl Serialize,
) -> Result<M::Reply, Failure> {
    let body = to_vec(request)?;
    let call = Call { method: M::ROW.name, body: &body, timeout: None, repeatable: true, caller: None };
    let stream = tcp.open(voter, proconsul_mux::Route::RpcSingle).await?;
    Ok(from_slice(&call_alone(stream, call).await?)?)
}
