//! Applies Consul's table of protocols, its TLS policy and its connection limits to the connections of the server port and the gRPC ports.
use std::sync::Arc;

use tokio::task::JoinHandle;
#[cfg(feature = "tls")]
use {proconsul_tls::Incoming, tokio_rustls::rustls::ServerConfig};

use super::{
    Accepted, Entry, OwnProtocol, Registry, Serve, ServingOwn, Settings, Stream,
    accept::SharedClientCounts,
    admission::{Admit, Admitted, Arrival, Placement},
    detect::Choice,
    reserve::{RESERVED_CONNECTIONS_PER_SERVER, Reserve},
    rules::PortRules,
};
use crate::{Posture, Reason, Route};

/// Applies Consul's routes, TLS policy and connection limits to a listener, and passes the connections to the handler `H`.
pub struct ConsulRules<H> {
    settings: Settings,
    registry: Arc<Registry>,
    handler: H,
    /// Counts the extra connections that other servers have opened from the capacity reserved for Raft.
    reserved: SharedClientCounts,
}

impl<H: Serve> ConsulRules<H> {
    /// Creates the rules for a listener whose connections are recorded in `registry`.
    pub fn new(settings: Settings, registry: Arc<Registry>, handler: H) -> Self {
        for protocol in handler.own_protocols().iter().filter(|own| !own.is_available(&handler, &settings)) {
            tracing::error!(?protocol, "an own protocol is never served: TLS or a served route has its byte or name");
        }
        Self { settings, registry, handler, reserved: SharedClientCounts::default() }
    }

    /// Returns the runtime, connection slots and file descriptors that are set aside for Raft traffic, if there are any and this is the
    /// server port.
    ///
    /// In that case the accept loop runs on a runtime that is dedicated to Raft.
    pub(super) fn lane(&self) -> Option<&Reserve> {
        self.registry.reserve.as_ref().filter(|_| self.settings.only.is_none())
    }

    fn position_of(&self, is_chosen: impl Fn(OwnProtocol) -> bool) -> Option<usize> {
        let mut protocols = self.handler.own_protocols().iter();
        protocols.position(|own| is_chosen(*own) && own.is_available(&self.handler, &self.settings))
    }
}

impl<H: Serve> Admit for ConsulRules<H> {
    async fn admit(&self, arrival: Arrival<'_>) -> Option<Admitted> {
        let Arrival { mut io, peer, clients, limit, registry } = arrival;
        let reloaded = registry.server_port_limit.lock().filter(|_| self.settings.only.is_none());
        let touches_reserve = registry.reserve.as_ref().zip(io.tcp()).is_some_and(|(it, tcp)| it.is_touched_by(tcp));
        let mut slot = if touches_reserve { None } else { clients.take(peer.ip(), reloaded.unwrap_or(limit)) };
        let mut placement = Placement::Client;
        // A connection from another server of the cluster may exceed the ordinary limits, by taking one of the slots set aside for Raft.
        // `calls: None` marks such a connection, which is closed later if its protocol turns out not to be Raft.
        if let Some(reserve) = self.lane().filter(|reserve| reserve.is_server(peer.ip())) {
            placement = Placement::Server { calls: slot.is_some().then(|| reserve.calls.clone()) };
            slot = slot.or_else(|| self.reserved.take(peer.ip(), RESERVED_CONNECTIONS_PER_SERVER));
        }
        let Some(slot) = slot else {
            registry.refused(peer, Reason::TooManyConnections, None);
            return None;
        };
        Some(Admitted { io, slot, registration: registry.register(peer), placement })
    }
}

impl<H: Serve> PortRules for ConsulRules<H> {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn admission(&self) -> &impl Admit {
        self
    }

    fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        match self.lane() {
            Some(reserve) => reserve.calls.spawn(connection),
            None => tokio::spawn(connection),
        }
    }

    fn posture(&self) -> Posture {
        let posture = Posture { http2_preface: self.settings.http2_preface, ..Posture::default() };
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.settings.tls {
            return Posture { native_tls: tls.mutual_tls_capable(), require_tls: tls.verify_incoming(), ..posture };
        }
        posture
    }

    fn by_first_bytes(&self, ahead: &[u8], on: Posture) -> Option<Choice> {
        let first = OwnProtocol::TypeByte(*ahead.first()?);
        self.position_of(|own| own == first).map(Choice::TypeByte).or_else(|| Choice::by_table(ahead, on))
    }

    fn by_alpn(&self, agreed: Option<&str>) -> Option<Choice> {
        if let Some(index) = self.position_of(|own| matches!(own, OwnProtocol::Alpn(name) if Some(name) == agreed)) {
            return Some(Choice::Own(index));
        }
        Some(agreed.and_then(crate::routes::row_of_alpn).map_or(Choice::Refuse(Reason::NoAlpn), Choice::Row))
    }

    #[cfg(feature = "tls")]
    fn tls_config(&self, how: Incoming) -> Option<Arc<ServerConfig>> {
        self.settings.tls.as_ref()?.incoming(how)
    }

    #[cfg(feature = "tls")]
    fn client_policy(&self, how: Incoming) -> Incoming {
        how
    }

    fn serves(&self, route: Route) -> bool {
        self.handler.serves(route)
    }

    fn serve(&self, mut accepted: Accepted) -> impl Future<Output = Reason> + Send {
        // HashiCorp's yamux writes a request as two TCP segments, for which Linux would send a separate ACK packet. Deferring the ACK
        // lets the response carry it.
        if accepted.route == Route::RpcMulti {
            accepted.io.socket_mut().defer_acks();
        }
        self.handler.serve(accepted)
    }

    fn serve_own(&self, index: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        self.handler.serve_own(index, io, entry)
    }
}
