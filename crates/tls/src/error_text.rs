//! Readable messages for TLS errors, with remedies. They replace rustls's messages, which contain the names and fields
//! of its Rust types.
use std::{fmt, io};

use rustls::{AlertDescription, CertificateError, Error, PeerMisbehaved};
use rustls_pki_types::UnixTime;
use time::OffsetDateTime;

/// Describes a TLS error: the cause, and a remedy where there is one. In the text, *the peer* is the other side, client or
/// server.
pub fn in_words(error: &Error) -> String {
    match error {
        Error::AlertReceived(alert) => format!("received fatal alert: {alert:?} ({})", alert_in_words(*alert)),
        Error::InvalidCertificate(why) => format!("the peer's certificate {}", certificate_in_words(why)),
        Error::NoCertificatesPresented => {
            "the peer showed no certificate, and one is demanded: give it a certificate and its key".into()
        }
        Error::NoApplicationProtocol => "the peer offers only ALPN names that are not known here".into(),
        Error::PeerIncompatible(why) => format!("the peer and this side have not enough in common: {}", spelled(why)),
        Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName) => {
            "the peer's server name (SNI) is no host name: have it send the name without a port or a wildcard, or none"
                .into()
        }
        Error::PeerMisbehaved(why) => format!("the peer breaks the rules of TLS: {}", spelled(why)),
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } | Error::InappropriateHandshakeMessage { .. } => {
            "the data received is not TLS, or was corrupted in transit: is it the right port?".into()
        }
        Error::InvalidCertRevocationList(why) => {
            format!("a list of revoked certificates is of no use: {}", spelled(why))
        }
        Error::InvalidEncryptedClientHello(why) => format!("the encrypted ClientHello is of no use: {}", spelled(why)),
        Error::InconsistentKeys(_) => "the key does not match the certificate".into(),
        Error::General(text) => text.clone(),
        Error::Other(other) => other.to_string(),
        plain => plain.to_string(),
    }
}

/// Describes the fault of a certificate, as a text that follows "the certificate".
pub(crate) fn certificate_in_words(why: &CertificateError) -> String {
    use CertificateError as E;
    match why {
        E::BadEncoding => "cannot be read: it is damaged, or no X.509 certificate".into(),
        E::Expired => "has expired: replace it".into(),
        E::ExpiredContext { not_after, .. } => format!("expired on {}: replace it", date(*not_after)),
        E::NotValidYet => "is not yet good: compare the clocks".into(),
        E::NotValidYetContext { not_before, .. } => {
            format!("is not good before {}: compare the clocks", date(*not_before))
        }
        E::UnknownIssuer => {
            "is of a CA that is not known here: both sides need that CA, and each must send its intermediate certificates"
                .into()
        }
        E::BadSignature => "has a wrong signature: it was altered, or another key signed it".into(),
        E::NotValidForName => "is not valid for the name that was asked for".into(),
        E::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!(
                "is not valid for {}: it has no alternative names, and its common name does not count",
                expected.to_str()
            )
        }
        E::NotValidForNameContext { expected, presented } => {
            format!("is not valid for {}, but for {}", expected.to_str(), presented.join(", "))
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "is made for another use: a server's needs the extended key usage serverAuth, a client's clientAuth".into()
        }
        E::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { signature_algorithm_id, .. } => {
            format!("is signed with {}: have it signed anew, with SHA-256", algorithm(signature_algorithm_id))
        }
        E::UnhandledCriticalExtension => "has a critical extension that is not known here".into(),
        E::Other(other) => match other.0.downcast_ref::<webpki::Error>() {
            Some(error) => of_webpki(error),
            None => format!("is refused: {other}"),
        },
        other => format!("is refused: {}", spelled(other)),
    }
}

fn of_webpki(error: &webpki::Error) -> String {
    use webpki::Error as E;
    match error {
        E::UnsupportedCertVersion => {
            "leads through a certificate of X.509 version 1, which signs only as a CA that is known here: add it to the CAs, or make it with \
             the extension basicConstraints"
                .into()
        }
        E::NameConstraintViolation => "has names that its CA may not sign for".into(),
        E::PathLenConstraintViolated => "is behind more CAs than one of them allows".into(),
        E::UnsupportedCriticalExtension => "has a critical extension that is not known here".into(),
        E::UnsupportedSignatureAlgorithmContext(context) => {
            format!("is signed with {}: have it signed anew, with SHA-256", algorithm(&context.signature_algorithm_id))
        }
        E::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "is signed by a key of a kind that is not taken here: use a CA with EC (P-256, P-384, P-521), Ed25519, or RSA with 2048 bits or more".into()
        }
        other => format!("is refused: {}", spelled(other)),
    }
}

/// Names an unsupported signature algorithm, by its object identifier with tag and length.
fn algorithm(id: &[u8]) -> &'static str {
    /// `ecdsa-with-SHA1`, `sha1WithRSAEncryption`, `md5WithRSAEncryption`.
    const WEAK: &[(&[u8], &str)] = &[
        (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 1], "SHA-1, which is too weak"),
        (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 5], "SHA-1, which is too weak"),
        (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 4], "MD5, which is too weak"),
    ];
    let known = WEAK.iter().find(|(weak, _)| id.get(2..).is_some_and(|id| id.starts_with(weak)));
    known.map_or("an algorithm that is not taken here", |(_, name)| name)
}

/// Formats a date with the time of day, which an operator needs to recognize clock skew.
fn date(moment: UnixTime) -> String {
    let moment = i64::try_from(moment.as_secs()).ok().and_then(|secs| OffsetDateTime::from_unix_timestamp(secs).ok());
    let Some(moment) = moment else { return "a day that no calendar has".into() };
    let (hour, minute, second) = moment.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02} UTC", moment.date())
}

/// Formats a `SystemTime` as a UTC date with the time of day, for messages about a certificate's validity.
pub(crate) fn date_of(moment: std::time::SystemTime) -> String {
    date(UnixTime::since_unix_epoch(moment.duration_since(std::time::UNIX_EPOCH).unwrap_or_default()))
}

/// Explains an alert of the peer.
fn alert_in_words(alert: AlertDescription) -> &'static str {
    use AlertDescription as A;
    match alert {
        A::CertificateRequired | A::NoCertificate => "the peer demands a certificate: give one, and its key",
        A::UnknownCA => {
            "the peer does not know the CA of the certificate that it was shown: both sides need the same CA"
        }
        A::BadCertificate | A::CertificateUnknown | A::UnsupportedCertificate | A::AccessDenied => {
            "the peer does not take the certificate that it was shown: look at its CA, dates, names and usages, and at the peer's log"
        }
        A::CertificateExpired => {
            "the peer takes the certificate that it was shown for expired: replace it, or compare the clocks"
        }
        A::CertificateRevoked => "the certificate that the peer was shown is revoked: replace it",
        A::HandshakeFailure | A::InsufficientSecurity => {
            "the peer has no cipher suite, curve or kind of signature in common with this side"
        }
        A::ProtocolVersion => "the peer speaks no version of TLS that this side does: 1.2 and 1.3",
        A::NoApplicationProtocol => "the peer does not know the ALPN name that was offered: is it the right port?",
        A::UnrecognisedName => "the peer has no certificate for the name that was asked for",
        A::InternalError => "the peer failed: look at its log",
        _ => "the peer aborted the handshake",
    }
}

/// Returns the name of an alert in the standards, such as `unknown_ca`; a number if it has none.
pub fn alert_name(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::Unknown(number) => number.to_string(),
        known => spelled(&known).replace(' ', "_"),
    }
}

/// Splits the name of an enum's variant into words, without its fields: `NoKxGroupsInCommon` becomes `no kx groups in common`.
fn spelled(variant: &impl fmt::Debug) -> String {
    let name = format!("{variant:?}");
    let mut words = String::new();
    let mut before_was_lower = false;
    for letter in name.chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_ascii_uppercase() && before_was_lower {
            words.push(' ');
        }
        before_was_lower = !letter.is_ascii_uppercase();
        words.push(letter.to_ascii_lowercase());
    }
    words
}

/// Returns the TLS error inside an I/O error, if there is one.
pub fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Describes an I/O error, with [`in_words`] if it is a TLS error.
pub fn io_in_words(error: &io::Error) -> String {
    tls_error(error).map_or_else(|| error.to_string(), in_words)
}
