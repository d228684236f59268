//! Trusted CAs and verification of chains.
use std::{
    cell::Cell,
    collections::HashSet,
    fmt,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustls::{
    CertificateError, DistinguishedName, Error, OtherError, client::verify_server_name, server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, VerifiedPath, anchor_from_trusted_cert};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

use crate::{
    chain_cache::ChainCache,
    error::Fault,
    explain::DAMAGED,
    files,
    limits::{CaConstraints, Dates, Usage, UsageValidator, allows},
    peer::PeerCertificate,
    policies::{self, PolicyFault},
    presented::{Presented, signatures},
    provider::provider,
};

/// A pool of trusted CAs.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// CAs that may sign certificates.
    anchors: Vec<TrustAnchor<'static>>,
    /// For each trust anchor: its validity dates, key usages and path length limit, which Go enforces and rustls does not, and its whole
    /// certificate, for X.509 policy validation.
    limits: Vec<(CaConstraints, CertificateDer<'static>)>,
    /// All certificates of the pool. As in Go, a leaf that is itself in the pool is trusted regardless of its issuer.
    whole: HashSet<CertificateDer<'static>>,
    /// Chains that were verified before.
    cache: ChainCache,
    /// Subjects of all CAs. Servers send them so that a client can choose its certificate.
    subjects: Vec<DistinguishedName>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pool({} CAs)", self.0.anchors.len())
    }
}

impl Pool {
    /// Creates a pool of CAs from PEM. Other content is skipped.
    ///
    /// # Errors
    /// [`Fault::NoCertificate`] if no certificate can be read.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Fault> {
        Self::new(files::certificates(pem, "the given PEM")?)
    }

    /// Creates a pool of these certificates. Unreadable ones are skipped with a warning; Go skips them without one.
    ///
    /// # Errors
    /// [`Fault::NoCertificate`] if none is left.
    pub fn new(certificates: impl IntoIterator<Item = CertificateDer<'static>>) -> Result<Self, Fault> {
        let mut inner = Inner::default();
        let mut bad = None;
        for certificate in certificates {
            if let Err(why) = inner.add(certificate) {
                tracing::warn!(why, "a CA's certificate cannot be read and is left out");
                bad = Some(why);
            }
        }
        if inner.whole.is_empty() {
            return Err(Fault::NoCertificate { place: "the CAs".into(), why: bad.unwrap_or("there is none").into() });
        }
        Ok(Self(Arc::new(inner)))
    }

    /// Returns the subjects of all CAs, as a server sends them to clients.
    pub(crate) fn subjects(&self) -> &[DistinguishedName] {
        &self.0.subjects
    }

    /// Returns the names of CAs that have expired or are not valid yet.
    pub(crate) fn out_of_date(&self, now: UnixTime) -> Vec<&str> {
        let bad = self.0.limits.iter().map(|(limits, _)| limits).filter(|limits| limits.dates.check(now).is_err());
        bad.map(|limits| limits.name.as_str()).collect()
    }

    /// Verifies that `leaf` leads to a CA of the pool through `intermediates`, and is valid at `now` for this usage, by Go's
    /// rules. Names are not checked.
    ///
    /// # Errors
    /// The rustls error, which determines the TLS alert that the peer receives.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let cache = &self.0.cache;
        let key = ChainCache::key(leaf, intermediates, usage);
        if cache.get(&key).is_some_and(|dates| dates.check(now).is_ok()) {
            return Ok(());
        }
        let good = self.check(leaf, intermediates, usage, now)?;
        if let Some(good) = good {
            cache.insert(key, good);
        }
        Ok(())
    }

    /// As [`Pool::verify`], for a chain whose first certificate is the leaf.
    pub(crate) fn verify_chain(&self, chain: &[CertificateDer<'_>], usage: Usage, now: UnixTime) -> Result<(), Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify(leaf, intermediates, usage, now)
    }

    /// As [`Pool::verify`], without the cache. Returns the time in which the whole path is valid, if it is known.
    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<Option<Dates>, Error> {
        let shown: Vec<_> = intermediates.iter().map(Presented::intermediate).collect();
        let policy_fault = Cell::new(None);
        let leads = |leaf: &Presented<'_>| self.leads_to(leaf, &shown, usage, now, &policy_fault);
        // Go accepts a leaf that is marked as a CA, and webpki does not. Retry such a leaf without the mark.
        let led = match leads(&Presented::leaf(leaf)) {
            Err(webpki::Error::CaUsedAsEndEntity) => leads(&Presented::not_a_ca(leaf)),
            led => led,
        };
        match led {
            Ok(dates) => Ok(dates.zip(Dates::parse(leaf)).map(|(of_cas, of_leaf)| of_cas.and(of_leaf))),
            Err(_) if self.0.whole.contains(leaf) => trusted_itself(leaf, usage, now).map(|()| None),
            Err(error) => Err(match policy_fault.get() {
                Some(fault) => CertificateError::Other(OtherError(Arc::new(fault))).into(),
                None => rustls_error(error),
            }),
        }
    }

    /// Builds a path from the leaf to a trust anchor, and returns the period in which all CAs on it are valid. If a
    /// path fails only its policy check, the cause is stored in `policy_fault`, because webpki has no error for it.
    fn leads_to(
        &self,
        leaf: &Presented<'_>,
        intermediates: &[Presented<'_>],
        usage: Usage,
        now: UnixTime,
        policy_fault: &Cell<Option<PolicyFault>>,
    ) -> Result<Option<Dates>, webpki::Error> {
        let Inner { anchors, limits, .. } = &*self.0;
        let of = |anchor: &TrustAnchor<'_>| {
            let which = anchors.iter().position(|candidate| std::ptr::eq(candidate, anchor));
            which.and_then(|which| limits.get(which))
        };
        let within = |path: &VerifiedPath<'_>| {
            let (limits, anchor) = of(path.anchor()).ok_or(webpki::Error::UnknownIssuer)?;
            let between: Vec<_> = path.intermediate_certificates().map(|certificate| certificate.der()).collect();
            limits.check(usage, now, between.len())?;
            let below: Vec<&[u8]> = between.iter().rev().map(|der| &**der).chain([&*leaf.der]).collect();
            policies::check(anchor, &below).map_err(|fault| {
                policy_fault.set(Some(fault));
                webpki::Error::UnknownIssuer
            })
        };
        let chain: Vec<_> = [leaf].into_iter().chain(intermediates).collect();
        let algorithms = signatures(&chain, provider().signature_verification_algorithms.all);
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> = algorithms.iter().map(|one| one as _).collect();
        let intermediates: Vec<_> = intermediates.iter().map(|shown| CertificateDer::from(&*shown.der)).collect();
        let end = EndEntityCert::try_from(&leaf.der)?;
        let path = end.verify_for_usage(
            &algorithms,
            anchors,
            &intermediates,
            now,
            UsageValidator(usage),
            None,
            Some(&within),
        )?;
        let of_anchor = of(path.anchor()).map(|(limits, _)| limits.dates);
        let mut between = path.intermediate_certificates().map(|ca| Dates::parse(&ca.der()));
        Ok(of_anchor.and_then(|dates| between.try_fold(dates, |dates, of_ca| Some(dates.and(of_ca?)))))
    }
}

impl Inner {
    fn add(&mut self, der: CertificateDer<'static>) -> Result<(), &'static str> {
        let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| DAMAGED)?;
        if self.whole.contains(&der) {
            return Ok(());
        }
        if may_sign(&certificate) {
            let anchor = anchor_from_trusted_cert(&der).map_err(|_| DAMAGED)?.to_owned();
            self.limits.push((CaConstraints::of(&certificate), der.clone()));
            self.anchors.push(anchor);
        }
        self.subjects.push(DistinguishedName::from(certificate.subject().as_raw().to_vec()));
        drop(certificate);
        self.whole.insert(der);
        Ok(())
    }
}

/// Returns true if one of the certificates can be parsed.
pub(crate) fn any_readable(certificates: &[CertificateDer<'_>]) -> bool {
    certificates.iter().any(|certificate| X509Certificate::from_der(certificate).is_ok())
}

/// Returns true if a certificate may sign others, by the rules of Go's `CheckSignatureFrom`. Without this check, the key of a
/// server's certificate among the CAs could sign further certificates.
fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let constraints = match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        Ok(None) => certificate.version() != X509Version::V3,
        Err(_) => false,
    };
    let usage = match certificate.key_usage() {
        Ok(Some(usage)) => usage.value.key_cert_sign(),
        Ok(None) => true,
        Err(_) => false,
    };
    constraints && usage
}

/// Converts an error of webpki to one of rustls, which decides the alert for the peer.
fn rustls_error(error: webpki::Error) -> Error {
    use webpki::Error as E;
    Error::InvalidCertificate(match error {
        E::BadDer | E::BadDerTime | E::TrailingData(_) => CertificateError::BadEncoding,
        E::CertNotValidYet { time, not_before } => CertificateError::NotValidYetContext { time, not_before },
        E::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        E::InvalidCertValidity => CertificateError::Expired,
        // A CA with the issuer's name and another key is not the issuer. Go reports the same, so the peer gets the same alert.
        E::UnknownIssuer | E::InvalidSignatureForPublicKey => CertificateError::UnknownIssuer,
        E::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Checks that a certificate has a DNS name or an address, by Go's rules: only subject alternative names count, and a `*` stands
/// for one whole leftmost label.
///
/// # Errors
/// [`CertificateError::NotValidForNameContext`], with the names of the certificate.
pub(crate) fn has_name(leaf: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    match verify_server_name(&ParsedCertificate::try_from(&Presented::leaf(leaf).der)?, name) {
        Err(Error::InvalidCertificate(_)) if has_dns_name(leaf, name) => Ok(()),
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { expected, .. })) => {
            // webpki's texts contain names of its Rust types.
            let presented = PeerCertificate::parse(leaf).map(|facts| facts.names).unwrap_or_default();
            Err(CertificateError::NotValidForNameContext { expected, presented }.into())
        }
        verified => verified,
    }
}

/// Matches the DNS names that webpki ignores, such as `*.internal`. webpki requires two labels after a wildcard, and Go
/// does not.
fn has_dns_name(leaf: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    matches!(name, ServerName::DnsName(name) if covers(leaf, name.as_ref()))
}

/// Returns true if a DNS name of the certificate is `name`, or a wildcard for its first label. `name` need not be a valid host name.
pub(crate) fn covers(leaf: &CertificateDer<'_>, name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let parent = name.split_once('.').filter(|(label, parent)| !label.is_empty() && !parent.is_empty());
    let matches = |pattern: &str| {
        let below = pattern.strip_prefix("*.").zip(parent);
        pattern.eq_ignore_ascii_case(name) || below.is_some_and(|(own, (_, parent))| own.eq_ignore_ascii_case(parent))
    };
    let Ok((_, certificate)) = X509Certificate::from_der(leaf) else { return false };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return false };
    names.value.general_names.iter().any(|own| matches!(own, GeneralName::DNSName(pattern) if matches(pattern)))
}

/// Checks the dates and key usage of a leaf that is itself one of the trusted certificates, such as a self-signed one, and so needs no
/// chain.
fn trusted_itself(leaf: &CertificateDer<'_>, usage: Usage, now: UnixTime) -> Result<(), Error> {
    let bad = |error: CertificateError| Err(Error::InvalidCertificate(error));
    let Ok((_, certificate)) = X509Certificate::from_der(leaf) else { return bad(CertificateError::BadEncoding) };
    Dates::of(&certificate).check(now).map_err(rustls_error)?;
    allows(&certificate, usage).map_err(Error::InvalidCertificate)
}

/// Converts seconds since 1970 to a system time; earlier times become 1970.
pub(crate) fn moment(seconds: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::create::{self, CaRequest};

    #[test]
    fn subjects_are_told_as_rustls_tells_them() {
        let ca = create::ca(&CaRequest::default()).expect("made");
        let pool = Pool::from_pem(ca.cert_pem.as_bytes()).expect("a CA");
        let [anchor] = pool.0.anchors.as_slice() else { panic!("one CA") };
        let [subject] = pool.subjects() else { panic!("one subject") };
        assert_eq!(subject.as_ref(), DistinguishedName::in_sequence(&anchor.subject).as_ref());
    }
}
