//! Addresses, names and readiness of a server.
use std::{
    io,
    net::{IpAddr, SocketAddr},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use super::{
    call::{self, Answer},
    case::Port,
    link,
    session::Session,
    tls,
};

/// Maximum time until a server has a leader and its own entry in the catalog.
pub const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checks of a server that is not ready.
const READY_INTERVAL: Duration = Duration::from_millis(100);
/// The management token of the variant `acl`.
pub const MANAGEMENT_TOKEN: &str = "11111111-2222-3333-4444-555555555555";

/// Check of a reply's body that returns true if the server is ready.
type IsReady = fn(&Value) -> bool;

/// A server to replay against.
#[derive(Clone, Debug)]
pub struct Target {
    /// The server port.
    pub rpc: SocketAddr,
    /// Server port of the second server, if the variant has one.
    pub rpc2: Option<SocketAddr>,
    /// External gRPC port, if it is open.
    pub grpc: Option<SocketAddr>,
    /// External gRPC port with TLS, if it is open.
    pub grpc_tls: Option<SocketAddr>,
    /// `${dc}`: its datacenter.
    pub dc: String,
    /// `${node}`: its node name.
    pub node: String,
    /// `${mgmt}`: a token that may do anything.
    pub mgmt: String,
    /// Source address of connections; `None`: the operating system chooses.
    pub source: Option<IpAddr>,
    /// Opens sessions over TLS after type byte 3 with the client certificate, as the server accepts no others.
    pub session_tls: bool,
}

impl Target {
    /// A target with the names that all variants share.
    pub fn at(rpc: SocketAddr) -> Self {
        Self {
            rpc,
            rpc2: None,
            grpc: None,
            grpc_tls: None,
            dc: "dc1".into(),
            node: "probe-srv1".into(),
            mgmt: MANAGEMENT_TOKEN.into(),
            source: None,
            session_tls: false,
        }
    }

    /// Adapts the target to a variant's recording: some were recorded from a source address of their own, some over TLS.
    pub fn for_variant(mut self, variant: &str) -> Self {
        if variant == "limits" || variant.starts_with("rate-") {
            self.source = Some(IpAddr::from([127, 0, 0, 9]));
        }
        self.session_tls = matches!(variant, "tls" | "tls-vsh");
        self
    }

    /// Starts a session with a server port, over TLS if the variant needs it. The inner error comes from the operating system or TLS.
    ///
    /// # Errors
    /// The client certificate cannot be read.
    pub fn session(&self, to: SocketAddr) -> Result<io::Result<Session>> {
        let tcp = match link::connect(self, to) {
            Ok(tcp) => tcp,
            Err(error) => return Ok(Err(error)),
        };
        Ok(match self.session_tls {
            false => Session::start(Box::new(tcp)),
            true => tls::connect(tcp, &tls::Wanted::session())?.and_then(|link| Session::start(Box::new(link))),
        })
    }

    /// Address of a port, if the server has it.
    pub fn port(&self, port: Port) -> Option<SocketAddr> {
        match port {
            Port::Rpc => Some(self.rpc),
            Port::Rpc2 => self.rpc2,
            Port::Grpc => self.grpc,
            Port::GrpcTls => self.grpc_tls,
        }
    }

    /// Waits until the server has a leader, its own entry in the catalog, and a root certificate. A check whose method the server does
    /// not know is skipped.
    ///
    /// # Errors
    /// The server is not ready within [`READY_TIMEOUT`]. The error names the failed check.
    pub fn wait_ready(&self) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        let questions: [(&str, Value, IsReady); 3] = [
            ("Status.Leader", json!({}), |reply| reply.as_str().is_some_and(|leader| !leader.is_empty())),
            (
                "Catalog.ServiceNodes",
                json!({"Datacenter": self.dc, "ServiceName": "consul", "Token": self.mgmt}),
                |reply| reply["ServiceNodes"].as_array().is_some_and(|nodes| !nodes.is_empty()),
            ),
            ("ConnectCA.Roots", json!({"Datacenter": self.dc}), |reply| {
                reply["ActiveRootID"].as_str().is_some_and(|id| !id.is_empty())
            }),
        ];
        for (method, args, is_ready) in questions {
            loop {
                let last = self.ask(method, &args);
                match &last {
                    Ok(Answer::Reply(reply, _)) if is_ready(&reply.body) => break,
                    Ok(Answer::Reply(reply, _)) if is_unknown_method(&reply.header) => break,
                    _ if Instant::now() > deadline => bail!("{} is not ready: {method}: {last:?}", self.rpc),
                    _ => thread::sleep(READY_INTERVAL),
                }
            }
        }
        Ok(())
    }

    /// Waits until both servers of the variant `wan` know two datacenters.
    ///
    /// # Errors
    /// They do not within [`READY_TIMEOUT`].
    pub fn wait_joined(&self) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        for rpc in [Some(self.rpc), self.rpc2].into_iter().flatten() {
            let server = Self { rpc, ..self.clone() };
            loop {
                let last = server.ask("Catalog.ListDatacenters", &json!({}));
                match &last {
                    Ok(Answer::Reply(reply, _)) if reply.body.as_array().is_some_and(|known| known.len() == 2) => break,
                    _ if Instant::now() > deadline => bail!("{rpc} knows no other datacenter: {last:?}"),
                    _ => thread::sleep(READY_INTERVAL),
                }
            }
        }
        Ok(())
    }

    /// Waits until the server's cluster has `count` voters.
    ///
    /// # Errors
    /// It does not within [`READY_TIMEOUT`].
    pub fn wait_voters(&self, count: usize) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        let voters =
            |body: &Value| body["Servers"].as_array().into_iter().flatten().filter(|one| one["Voter"] == true).count();
        loop {
            let last = self.ask("Operator.RaftGetConfiguration", &json!({}));
            match &last {
                Ok(Answer::Reply(reply, _)) if voters(&reply.body) == count => return Ok(()),
                _ if Instant::now() > deadline => bail!("{} has no {count} voters: {last:?}", self.rpc),
                _ => thread::sleep(READY_INTERVAL),
            }
        }
    }

    fn ask(&self, method: &str, args: &Value) -> Result<Answer> {
        let deadline = Instant::now() + Duration::from_secs(5);
        // Not from the source address: where connections are counted by it, these are not the case's.
        let from_anywhere = Self { source: None, ..self.clone() };
        let mut session = from_anywhere.session(self.rpc)?.context("dialling")?;
        let stream = session.open()?;
        stream.send(&call::request(1, method, args)?, deadline)?;
        Ok(call::read_on_stream(&stream, deadline))
    }
}

fn is_unknown_method(header: &Value) -> bool {
    header["Error"].as_str().is_some_and(|error| error.contains("rpc: can't find"))
}
