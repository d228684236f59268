//! Detects the route of a connection that begins a TLS handshake.
use std::sync::Arc;

use bytes::Bytes;
use proconsul_tls::Incoming;
use tokio::time::Instant as Deadline;

use super::Dispatcher;
use crate::{
    Needs, Posture, Row, Then, TlsPolicy,
    driver::{
        Entry, Stream,
        detect::{Choice, Failed, read_choice},
        entry::Handshaken,
        rules::PortRules,
        tls::{Established, Handshake},
        transport::Transport,
    },
};

/// Returns the kind of TLS handshake that the client's first bytes call for, or `None` if the connection stays plaintext.
pub(super) fn handshake_of(choice: Choice) -> Option<Incoming> {
    match choice {
        Choice::ClientHello => Some(Incoming::Alpn),
        Choice::Row(Row { then: Then::StartTls(TlsPolicy::Verify), .. }) => Some(Incoming::TypeByte),
        Choice::Row(Row { then: Then::StartTls(TlsPolicy::Insecure), .. }) => Some(Incoming::Insecure),
        Choice::Row(Row { needs: Needs::Tls, .. }) => Some(Incoming::Grpc),
        _ => None,
    }
}

impl<R: PortRules> Dispatcher<R> {
    /// Performs the TLS handshake, and returns the protocol that the client selects inside TLS.
    ///
    /// If the server has no certificate, this returns the plaintext connection and the original `choice`.
    pub(super) async fn start_tls(
        &self,
        (choice, ahead): (Choice, Bytes),
        how: Incoming,
        transport: Transport,
        deadline: Deadline,
        entry: &Arc<Entry>,
    ) -> Result<(Choice, Stream), Failed> {
        let policy = self.rules.client_policy(how);
        let Some(config) = self.rules.tls_config(how) else {
            return Ok((choice, Stream::plain(ahead, transport, Arc::clone(entry))));
        };
        // The timeouts match Consul's. If the client starts directly with a ClientHello, the original deadline also covers the
        // handshake. Otherwise a new deadline starts, which covers the handshake and the type byte inside TLS.
        let deadline = if how == Incoming::Alpn { deadline } else { self.deadline() };
        // Other servers bypass the handshake queue, so that a flood of client handshakes cannot delay Raft.
        let is_server = self.registry.reserve.as_ref().is_some_and(|reserve| reserve.is_server(entry.peer().ip()));
        let handshake = Handshake::new(transport, ahead, deadline, (!is_server).then_some(&self.handshakes));
        let Established { mut io, facts, client, deadline } = match how {
            Incoming::Grpc => handshake.accept_any_name(config, self.rules.settings().tls.as_ref()).await?,
            _ => handshake.accept(config).await?,
        };
        entry.set_tls(Handshaken { facts, policy, client });
        let chosen = match how {
            Incoming::Grpc | Incoming::Insecure => Some(choice),
            Incoming::Alpn => self.rules.by_alpn(io.state().alpn_protocol().and_then(|name| str::from_utf8(name).ok())),
            Incoming::TypeByte => None,
        };
        let inside = Posture { inside_tls: true, ..self.rules.posture() };
        let (choice, ahead) = match chosen {
            Some(choice) => (choice, Bytes::new()),
            None => read_choice(&mut io, inside, &self.rules, deadline, entry).await?,
        };
        Ok((choice, Stream::tls(ahead, io, Arc::clone(entry))))
    }
}
