//! Checks whether a handshake under the current settings would still accept the peer of an open connection.
use std::time::Duration;

use rustls::{CertificateError, CommonState, Error, NamedGroup, SupportedCipherSuite, crypto::CryptoProvider};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::{
    Incoming, MinVersion, NotAServer, Tls,
    limits::{Dates, Usage},
    pool::has_name,
};

/// What a handshake has accepted: the peer's certificates, and the algorithms.
#[derive(Debug)]
pub struct VerifiedPeer {
    chain: Box<[CertificateDer<'static>]>,
    verified_at: UnixTime,
    /// The leaf's validity; `None` without a leaf, or for a raw public key.
    dates: Option<Dates>,
    suite: Option<SupportedCipherSuite>,
    group: Option<NamedGroup>,
}

impl VerifiedPeer {
    /// Records a handshake that has just finished.
    pub fn of(session: &CommonState) -> Self {
        let chain = session.peer_certificates().unwrap_or_default();
        Self {
            chain: chain.into(),
            verified_at: UnixTime::now(),
            dates: chain.first().and_then(|leaf| Dates::parse(leaf)),
            suite: session.negotiated_cipher_suite(),
            group: session.negotiated_key_exchange_group().map(|group| group.name()),
        }
    }

    /// Returns the peer's chain, the leaf first; empty if it has presented none.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// Returns true if the peer has presented a certificate that is valid for `name`.
    pub fn has_name(&self, name: &ServerName<'_>) -> bool {
        self.chain.first().is_some_and(|leaf| has_name(leaf, name).is_ok())
    }

    /// Returns the time of the handshake.
    pub fn verified_at(&self) -> UnixTime {
        self.verified_at
    }

    /// Checks that the leaf has not expired since the handshake. A leaf that had expired long before the handshake
    /// passes, because the verifier that accepted it then would accept it again.
    ///
    /// # Errors
    /// The leaf has expired.
    pub fn check_expiry(&self, now: UnixTime) -> Result<(), Error> {
        // `verified_at` is recorded after the verification. This margin covers a leaf that expired in between.
        const HANDSHAKE_SECS_MAX: i64 = 120;
        let [then, now] = [self.verified_at, now].map(|time| i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
        match self.dates {
            Some(Dates { to, .. }) if (then - HANDSHAKE_SECS_MAX..now).contains(&to) => {
                Err(CertificateError::Expired.into())
            }
            _ => Ok(()),
        }
    }

    /// Runs `check` for this peer, ignoring any expiry since the handshake.
    ///
    /// It first checks as of the handshake. That fails if a CA's certificate has been reissued with a later start date.
    /// So it then checks as of now or, if the leaf has expired, as of the leaf's last valid moment.
    ///
    /// # Errors
    /// The check's error for the time of the handshake.
    pub fn despite_expiry<E>(&self, check: impl Fn(UnixTime) -> Result<(), E>) -> Result<(), E> {
        check(self.verified_at).or_else(|error| {
            let now = UnixTime::now();
            let end = self.dates.and_then(|dates| u64::try_from(dates.to).ok()).map(Duration::from_secs);
            check(end.map_or(now, |end| UnixTime::since_unix_epoch(end).min(now))).map_err(|_| error)
        })
    }

    fn check_algorithms(&self, provider: &CryptoProvider, min: MinVersion) -> Result<(), Error> {
        let refused = |what: &str| Err(Error::General(format!("the connection's {what} is no longer allowed")));
        match self.suite {
            Some(suite) if suite.tls13().is_none() && min == MinVersion::Tls13 => refused("TLS version"),
            Some(suite) if !provider.cipher_suites.contains(&suite) => refused("cipher suite"),
            _ if self.group.is_some_and(|group| provider.kx_groups.iter().all(|it| it.name() != group)) => {
                refused("key exchange")
            }
            _ => Ok(()),
        }
    }
}

/// The methods of [`Tls`] that verify the peer of an open connection again.
pub trait RecheckExt {
    /// Checks whether a handshake of the kind `how` would accept this client at the time `now`. `server_name` is the
    /// SNI that the client has sent.
    ///
    /// # Errors
    /// The error with which that handshake would fail.
    fn recheck_client(
        &self,
        how: Incoming,
        server_name: Option<&str>,
        client: &VerifiedPeer,
        now: UnixTime,
    ) -> Result<(), Error>;

    /// Checks whether the server of an open connection to `name` would still pass TLS verification under the current settings, at the time
    /// `now`.
    ///
    /// `by_alpn` is true if the connection began with TLS and chose its protocol by ALPN, and false if it began with Consul's byte that
    /// selects TLS. If a new connection would be plaintext, every server passes.
    ///
    /// # Errors
    /// The error with which that connection would fail.
    fn recheck_server(
        &self,
        name: &ServerName<'_>,
        by_alpn: bool,
        server: &VerifiedPeer,
        now: UnixTime,
    ) -> Result<(), Error>;

    /// Checks that the client of an open connection still counts as a server of this datacenter under the current CAs. A certificate that
    /// has expired since the handshake still passes.
    ///
    /// # Errors
    /// [`NotAServer`], under the rules of [`Tls::authorize_server`].
    fn reauthorize_server(&self, client: &VerifiedPeer) -> Result<(), NotAServer>;
}

impl RecheckExt for Tls {
    fn recheck_client(
        &self,
        how: Incoming,
        server_name: Option<&str>,
        client: &VerifiedPeer,
        now: UnixTime,
    ) -> Result<(), Error> {
        let configs = self.current();
        let settings = &configs.source.settings;
        let peering = configs.peering_for(server_name).filter(|_| how == Incoming::Grpc);
        let Some(config) = peering.or(configs.incoming(how)) else {
            return Err(Error::General("the listener no longer has the certificates for this handshake".into()));
        };
        let (policy, listener) = match how {
            Incoming::Grpc => (&settings.grpc, &configs.grpc),
            _ => (&settings.internal_rpc, &configs.internal_rpc),
        };
        client.check_algorithms(config.crypto_provider(), policy.min_version)?;
        let is_excused = peering.is_some() || (client.chain.is_empty() && configs.source.admits_anonymous_clients);
        match listener.client_cas(how, policy) {
            Some(pool) if !is_excused => pool.verify_chain(&client.chain, Usage::Client, now),
            _ => Ok(()),
        }
    }

    fn recheck_server(
        &self,
        name: &ServerName<'_>,
        by_alpn: bool,
        server: &VerifiedPeer,
        now: UnixTime,
    ) -> Result<(), Error> {
        let configs = self.current();
        let policy = &configs.source.settings.internal_rpc;
        if !by_alpn && !policy.verify_outgoing {
            return Ok(());
        }
        let pool = configs.internal_rpc.combined.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        server.check_algorithms(&configs.dials.provider, policy.min_version)?;
        pool.verify_chain(&server.chain, Usage::Server, now)?;
        match server.chain.first() {
            Some(leaf) if by_alpn || policy.verify_server_hostname => has_name(leaf, name),
            _ => Ok(()),
        }
    }

    fn reauthorize_server(&self, client: &VerifiedPeer) -> Result<(), NotAServer> {
        let configs = self.current();
        client.despite_expiry(|time| configs.authorize(&client.chain, time))
    }
}
