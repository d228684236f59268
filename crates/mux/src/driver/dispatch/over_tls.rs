//! Detects the route of a connection that begins a TLS handshake.
use std::sync::Arc;

use bytes::{Buf, Bytes};
use proconsul_tls::{Incoming, Tls};
use tokio::time::Instant as Deadline;
use tokio_rustls::rustls::ServerConfig;

use super::{Destination, Dispatcher, Refusal, Routed, decided};
use crate::{
    Needs, Posture, Reason, Row, TlsPolicy, Verdict, by_alpn,
    driver::{
        Application, Entry, Serve, Stream, Transport,
        detect::read_verdict,
        own,
        tls::{Established, Handshake},
    },
    row_of_alpn, row_of_byte,
};

/// Start of a TLS handshake.
#[derive(Clone, Copy)]
enum TlsStart {
    /// Byte 3.
    TypeByte,
    /// Byte 7, with its row.
    Insecure(&'static Row),
    /// A ClientHello.
    Alpn,
}

impl TlsStart {
    fn incoming(self) -> Incoming {
        match self {
            Self::TypeByte => Incoming::TypeByte,
            Self::Insecure(_) => Incoming::Insecure,
            Self::Alpn => Incoming::Alpn,
        }
    }
}

impl<H: Serve> Dispatcher<H> {
    /// Returns the facts that hold for every connection before its first byte, with the current certificates.
    pub(super) fn posture(&self) -> Posture {
        let tls = self.settings.tls.as_ref();
        let has_own_tls = self.handler.application().is_some_and(Application::requires_tls);
        Posture {
            inside_tls: false,
            native_tls: has_own_tls || tls.is_some_and(Tls::mutual_tls_capable),
            require_tls: has_own_tls || tls.is_some_and(Tls::verify_incoming),
            http2_preface: self.settings.http2_preface,
        }
    }

    fn tls_config(&self, how: Incoming) -> Option<Arc<ServerConfig>> {
        match self.handler.application() {
            Some(application) => application.tls_config(how),
            None => self.settings.tls.as_ref()?.incoming(how),
        }
    }

    /// Follows a verdict that asks for a handshake. The timeouts are Consul's: `deadline` covers the first byte and a ClientHello that
    /// begins with it; after byte 3 a new one covers the handshake and the byte inside.
    pub(super) async fn start_tls(
        &self,
        verdict: Verdict,
        mut ahead: Bytes,
        transport: Transport,
        deadline: Deadline,
        entry: &Arc<Entry>,
    ) -> Result<Routed, Refusal> {
        let row = ahead.first().and_then(|byte| row_of_byte(*byte));
        let (start, deadline) = match (verdict, row) {
            (Verdict::StartTls(TlsPolicy::Insecure), Some(row)) => (TlsStart::Insecure(row), self.deadline()),
            (Verdict::StartTls(_), _) => (TlsStart::TypeByte, self.deadline()),
            _ => (TlsStart::Alpn, deadline),
        };
        if verdict != Verdict::NativeTls {
            ahead.advance(1);
        }
        let Some(config) = self.tls_config(start.incoming()) else {
            let io = Stream::plain(ahead, transport, Arc::clone(entry));
            return match row {
                Some(row) => Ok(Routed { row, to: Destination::Nobody, io }),
                // The certificate was removed since the verdict.
                None => Err(Refusal { row, reason: Reason::NoCertificate, detail: None, io: Some(Box::new(io)) }),
            };
        };
        self.over_tls(start, config, ahead, transport, deadline, entry).await
    }

    /// Handles a port with one route, which speaks TLS from the first byte.
    pub(super) async fn enter_tls_port(
        &self,
        row: &'static Row,
        transport: Transport,
        entry: &Arc<Entry>,
    ) -> Result<Routed, Refusal> {
        let all = self.settings.tls.as_ref();
        let Some(config) = self.tls_config(Incoming::Grpc) else {
            return Err(Refusal { row: Some(row), reason: Reason::NoCertificate, detail: None, io: None });
        };
        let Established { io, facts, .. } =
            Box::pin(self.handshake(transport, Bytes::new(), self.deadline(), entry).accept_any_name(config, all))
                .await?;
        entry.set_tls(facts);
        Ok(Routed::by(row, Stream::tls(Bytes::new(), io, Arc::clone(entry))))
    }

    async fn over_tls(
        &self,
        start: TlsStart,
        config: Arc<ServerConfig>,
        ahead: Bytes,
        transport: Transport,
        deadline: Deadline,
        entry: &Arc<Entry>,
    ) -> Result<Routed, Refusal> {
        let Established { mut io, facts, deadline } =
            self.handshake(transport, ahead, deadline, entry).accept(config).await?;
        let name = facts.alpn.filter(|_| self.own_routes().is_none());
        entry.set_tls(facts);
        let stream = |ahead, io| Stream::tls(ahead, io, Arc::clone(entry));
        let own = io.state().alpn_protocol().and_then(|agreed| match self.own_routes() {
            Some(routes) => routes.by_alpn(agreed),
            None => own::by_alpn(&self.handler, &self.settings, agreed),
        });
        // HTTP/1 has no row, and many of its clients offer no name.
        let chooses_inside =
            matches!(start, TlsStart::Alpn) && name.is_none() && own.is_none() && self.handler.application().is_some();
        let start = if chooses_inside { TlsStart::TypeByte } else { start };
        let found = match start {
            TlsStart::TypeByte => {
                let on = Posture { inside_tls: true, ..self.posture() };
                let (choice, ahead) = read_verdict(&mut io, on, self, deadline).await?;
                decided(choice, ahead, |ahead| stream(ahead, io))?
            }
            TlsStart::Insecure(row) => Routed::by(row, stream(Bytes::new(), io)),
            TlsStart::Alpn => {
                let io = stream(Bytes::new(), io);
                if let Some(index) = own {
                    return Ok(Routed::own(index, io));
                }
                match (name.and_then(row_of_alpn), by_alpn(name.unwrap_or_default())) {
                    (Some(row), Verdict::Serve(_)) => Routed::by(row, io),
                    (row, Verdict::Refuse(reason)) => {
                        return Err(Refusal { row, reason, detail: None, io: Some(Box::new(io)) });
                    }
                    (row, _) => {
                        return Err(Refusal { row, reason: Reason::NoAlpn, detail: None, io: Some(Box::new(io)) });
                    }
                }
            }
        };
        self.authorize(found)
    }

    /// Prepares a handshake. Servers never wait behind clients, so that a flood of handshakes cannot delay Raft.
    fn handshake(&self, transport: Transport, ahead: Bytes, deadline: Deadline, entry: &Entry) -> Handshake<'_> {
        let is_server = self.registry.reserve.as_ref().is_some_and(|reserve| reserve.is_server(entry.peer().ip()));
        Handshake::new(transport, ahead, deadline, (!is_server).then_some(&self.handshakes))
    }

    /// Checks that the client may use the route: some are for servers only, if the configuration says so.
    fn authorize(&self, found: Routed) -> Result<Routed, Refusal> {
        if found.row.needs != Needs::ServerCertificate {
            return Ok(found);
        }
        let tls = self.settings.tls.as_ref();
        match tls.and_then(|tls| tls.authorize_server(found.io.peer_certificates()).err()) {
            None => Ok(found),
            Some(why) => Err(Refusal {
                row: Some(found.row),
                reason: Reason::NotAServer,
                detail: Some(why.to_string()),
                io: Some(Box::new(found.io)),
            }),
        }
    }
}
