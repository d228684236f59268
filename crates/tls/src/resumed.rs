//! Declines to resume a session whose client certificates are no longer valid, as Go does.
//!
//! rustls verifies no certificate when it resumes a session, and each resumption gives the client a new ticket. A check after the
//! handshake would come too late: the client would already have its next ticket for the expired certificate, and would never
//! present its renewed one. So the check is made where rustls looks the session up. A declined session leads to a full handshake.
use std::{fmt, sync::Arc};

use rustls::{
    ServerConfig,
    server::{ProducesTickets, StoresServerSessions},
};
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::{
    limits::{Dates, Usage},
    pool::Pool,
};

/// Makes `config` answer with a full handshake when a client offers a session in which one of its certificates has expired.
///
/// It is for a configuration of your own, on your own listener. The configurations of [`Tls`](crate::Tls) verify the whole chain of a
/// session again. A `Port` of `proconsul-mux` and a server of `proconsul-rpc` call this function themselves.
pub fn decline_expired_sessions(config: &mut ServerConfig) {
    let clock = Arc::clone(&config.time_provider);
    let is_current = move |chain: &[CertificateDer<'_>]| {
        let is_valid_at = |now| chain.iter().all(|der| Dates::parse(der).is_some_and(|dates| dates.check(now).is_ok()));
        clock.current_time().is_some_and(is_valid_at)
    };
    check_sessions(config, Arc::new(is_current));
}

/// Makes `config` resume only the sessions whose chain `pool` still verifies.
pub(crate) fn verify_sessions(config: &mut ServerConfig, pool: Pool) {
    let verifies = move |chain: &[CertificateDer<'_>]| pool.verify_chain(chain, Usage::Client, UnixTime::now()).is_ok();
    check_sessions(config, Arc::new(verifies));
}

type ChainCheck = Arc<dyn Fn(&[CertificateDer<'_>]) -> bool + Send + Sync>;

fn check_sessions(config: &mut ServerConfig, check: ChainCheck) {
    config.ticketer = Arc::new(Checked { source: Arc::clone(&config.ticketer), check: Arc::clone(&check) });
    config.session_storage = Arc::new(Checked { source: Arc::clone(&config.session_storage), check });
}

/// A source of sessions, tickets or a cache, that withholds those whose client chain fails a check.
struct Checked<S: ?Sized> {
    source: Arc<S>,
    check: ChainCheck,
}

impl<S: ?Sized> Checked<S> {
    fn may_resume(&self, session: &[u8]) -> bool {
        client_chain(session).is_some_and(|chain| chain.is_empty() || (self.check)(&chain))
    }
}

impl ProducesTickets for Checked<dyn ProducesTickets> {
    fn enabled(&self) -> bool {
        self.source.enabled()
    }

    fn lifetime(&self) -> u32 {
        self.source.lifetime()
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        self.source.encrypt(session)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.source.decrypt(ticket).filter(|session| self.may_resume(session))
    }
}

impl StoresServerSessions for Checked<dyn StoresServerSessions> {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        self.source.put(id, session)
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.source.get(id).filter(|session| self.may_resume(session))
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.source.take(id).filter(|session| self.may_resume(session))
    }

    fn can_cache(&self) -> bool {
        self.source.can_cache()
    }
}

impl<S: fmt::Debug + ?Sized> fmt::Debug for Checked<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt(f)
    }
}

/// Returns the client's certificates in a session, as rustls 0.23 encodes it.
///
/// rustls has no accessor for them, and does not promise this layout. So every field is read, and a session with another layout
/// gives `None`. It is then declined, which costs a full handshake and admits nobody.
fn client_chain(session: &[u8]) -> Option<Vec<CertificateDer<'_>>> {
    let mut fields = Fields(session);
    let _server_name = fields.optional_vector(1)?;
    let _version_and_suite = fields.fixed(4)?;
    let _secret = fields.vector(1)?;
    let _is_extended_secret = fields.flag()?;
    let mut certificates = Fields(fields.optional_vector(3)?);
    let _alpn = fields.optional_vector(1)?;
    let _application_data = fields.vector(2)?;
    let _creation_time_and_age_offset = fields.fixed(12)?;
    let mut chain = Vec::new();
    while !certificates.0.is_empty() {
        chain.push(certificates.vector(3)?.into());
    }
    fields.0.is_empty().then_some(chain)
}

/// The unread fields of a structure in the presentation language of TLS (RFC 8446, section 3).
struct Fields<'b>(&'b [u8]);

impl<'b> Fields<'b> {
    fn fixed(&mut self, length: usize) -> Option<&'b [u8]> {
        self.0.split_off(..length)
    }

    fn flag(&mut self) -> Option<bool> {
        match self.fixed(1)? {
            [0] => Some(false),
            [1] => Some(true),
            _ => None,
        }
    }

    fn vector(&mut self, length_bytes: usize) -> Option<&'b [u8]> {
        let length = self.fixed(length_bytes)?.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte));
        self.fixed(length)
    }

    /// An absent vector is returned as an empty one.
    fn optional_vector(&mut self, length_bytes: usize) -> Option<&'b [u8]> {
        if self.flag()? { self.vector(length_bytes) } else { Some(&[]) }
    }
}
