//! A certificate's fields, and the verification of its chain.
use proconsul_tls::{
    in_words,
    internal::{Pool, Usage},
};
use rustls::{
    CertificateError,
    pki_types::{CertificateDer, UnixTime},
};
use x509_parser::{
    extensions::GeneralName,
    prelude::{FromDer, X509Certificate},
    public_key::PublicKey,
};

/// Shortest RSA key that is not reported as weak.
const RSA_BITS_MIN: usize = 2048;

/// Longest text from a peer that is shown; the rest is cut.
const SHOWN_LETTERS_MAX: usize = 200;

/// Fields of one certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Certificate {
    pub(super) der: Vec<u8>,
    /// CN of the subject.
    pub(super) common_name: Option<String>,
    /// DNS names and IP addresses of the subject alternative name.
    pub(super) names: Vec<String>,
    /// URIs of the subject alternative name; Connect's certificates have a SPIFFE one.
    pub(super) uris: Vec<String>,
    /// Issuer's common name; its whole distinguished name if it has none.
    pub(super) issuer: String,
    /// Issuer and subject are the same.
    pub(super) self_signed: bool,
    pub(super) is_ca: bool,
    /// Seconds since 1970.
    pub(super) not_before: i64,
    pub(super) not_after: i64,
    /// Extended key usages are listed, and `serverAuth` (or `clientAuth`) is not among them.
    pub(super) no_server: bool,
    pub(super) no_client: bool,
    /// Weak signature algorithm or key length, in words.
    pub(super) weak: Option<String>,
}

impl Certificate {
    /// Parses a certificate; `None` if `der` is none.
    pub(super) fn read(der: &[u8]) -> Option<Self> {
        let (_, x509) = X509Certificate::from_der(der).ok()?;
        let common_name = x509.subject().iter_common_name().next().and_then(|name| name.as_str().ok()).map(printable);
        let mut names = Vec::new();
        let mut uris = Vec::new();
        if let Ok(Some(alternatives)) = x509.subject_alternative_name() {
            for name in &alternatives.value.general_names {
                match name {
                    GeneralName::DNSName(name) => names.push(printable(name)),
                    GeneralName::IPAddress(bytes) => names.extend(address(bytes)),
                    GeneralName::URI(uri) => uris.push(printable(uri)),
                    _ => {}
                }
            }
        }
        let purposes = x509.extended_key_usage().ok().flatten().map(|usage| usage.value);
        let lacks = |has: fn(&x509_parser::extensions::ExtendedKeyUsage<'_>) -> bool| {
            purposes.is_some_and(|usage| !usage.any && !has(usage))
        };
        let issuer_name =
            x509.issuer().iter_common_name().next().and_then(|name| name.as_str().ok()).map(str::to_owned);
        Some(Self {
            der: der.to_vec(),
            common_name,
            names,
            uris,
            issuer: printable(&issuer_name.unwrap_or_else(|| x509.issuer().to_string())),
            self_signed: x509.issuer().as_raw() == x509.subject().as_raw(),
            is_ca: x509.is_ca(),
            not_before: x509.validity().not_before.timestamp(),
            not_after: x509.validity().not_after.timestamp(),
            no_server: lacks(|usage| usage.server_auth),
            no_client: lacks(|usage| usage.client_auth),
            weak: weak(&x509),
        })
    }

    /// First certificate of a chain.
    pub(super) fn leaf(chain: &[Vec<u8>]) -> Option<Self> {
        chain.first().and_then(|der| Self::read(der))
    }

    /// Is issued by Connect's CA: a server presents such a certificate if the operator configured none.
    pub(super) fn is_automatic(&self) -> bool {
        self.uris.iter().any(|uri| uri.starts_with("spiffe://") && uri.contains("/agent/"))
    }

    /// Is valid for a DNS name: a wildcard stands for one label, the first.
    pub(super) fn fits(&self, name: &str) -> bool {
        self.names.iter().any(|mine| fits(mine, name))
    }

    /// Its names; without any, its URIs or its common name.
    pub(super) fn described(&self) -> String {
        match (self.names.is_empty(), self.uris.is_empty(), &self.common_name) {
            (false, ..) => self.names.join(", "),
            (true, false, _) => self.uris.join(", "),
            (true, true, Some(name)) => format!("none (CN {name})"),
            (true, true, None) => "none".to_owned(),
        }
    }
}

/// Matches `name` against `mine`, which may begin with a wildcard.
pub(super) fn fits(mine: &str, name: &str) -> bool {
    match mine.strip_prefix("*.") {
        Some(rest) => name.split_once('.').is_some_and(|(_, tail)| tail.eq_ignore_ascii_case(rest)),
        None => mine.eq_ignore_ascii_case(name),
    }
}

/// Replaces control characters, which a terminal would obey, in text from a peer.
pub(super) fn printable(text: &str) -> String {
    text.chars().take(SHOWN_LETTERS_MAX).map(|letter| if letter.is_control() { '.' } else { letter }).collect()
}

fn address(bytes: &[u8]) -> Option<String> {
    if let Ok(v4) = <[u8; 4]>::try_from(bytes) {
        return Some(std::net::Ipv4Addr::from(v4).to_string());
    }
    <[u8; 16]>::try_from(bytes).ok().map(|v6| std::net::Ipv6Addr::from(v6).to_string())
}

fn weak(x509: &X509Certificate<'_>) -> Option<String> {
    /// Signature algorithms by their object identifiers.
    const WEAK: &[(&str, &str)] = &[
        ("1.2.840.113549.1.1.4", "signed with MD5"),
        ("1.2.840.113549.1.1.5", "signed with SHA-1"),
        ("1.2.840.10045.4.1", "signed with SHA-1"),
    ];
    let signature = x509.signature_algorithm.algorithm.to_id_string();
    if let Some((_, what)) = WEAK.iter().find(|(id, _)| *id == signature) {
        return Some((*what).to_owned());
    }
    match x509.public_key().parsed() {
        Ok(PublicKey::RSA(key)) if key.key_size() < RSA_BITS_MIN => Some(format!("RSA with {} bits", key.key_size())),
        _ => None,
    }
}

/// Fault of a chain other than its names and dates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChainProblem {
    /// No known CA signed it, or an intermediate certificate is missing.
    UnknownIssuer,
    /// Its key usages do not allow this purpose.
    Purpose,
    /// Anything else, in words.
    Other(String),
}

/// Verifies a chain against CAs, as Consul does. The leaf's dates are ignored here, so that an expired certificate does not hide
/// another fault; they have findings of their own.
pub(super) fn check(
    chain: &[Vec<u8>],
    authorities: &[Certificate],
    usage: Usage,
    now: i64,
) -> Result<(), ChainProblem> {
    let Some((leaf, between)) = chain.split_first() else { return Ok(()) };
    let Some(facts) = Certificate::read(leaf) else {
        return Err(ChainProblem::Other("it is not a certificate".to_owned()));
    };
    let pool = Pool::new(authorities.iter().map(|ca| CertificateDer::from(ca.der.clone())));
    let pool = pool.map_err(|fault| ChainProblem::Other(fault.to_string()))?;
    let leaf = CertificateDer::from(leaf.clone());
    let between: Vec<CertificateDer<'_>> = between.iter().map(|der| CertificateDer::from(der.clone())).collect();
    let moment = now.clamp(facts.not_before, facts.not_after.max(facts.not_before));
    let moment = UnixTime::since_unix_epoch(std::time::Duration::from_secs(u64::try_from(moment).unwrap_or(0)));
    match pool.verify(&leaf, &between, usage, moment) {
        Ok(()) => Ok(()),
        Err(rustls::Error::InvalidCertificate(why)) => match why {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Err(ChainProblem::UnknownIssuer),
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                Err(ChainProblem::Purpose)
            }
            // A CA's dates: the leaf is valid at `moment`.
            CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => Ok(()),
            other => Err(ChainProblem::Other(in_words(&other.into()))),
        },
        Err(other) => Err(ChainProblem::Other(in_words(&other))),
    }
}

/// Formats seconds since 1970 as a date in UTC.
pub(super) fn date(seconds: i64) -> String {
    let time = time::OffsetDateTime::from_unix_timestamp(seconds);
    time.map_or_else(|_| format!("{seconds} seconds after 1970"), |time| time.date().to_string())
}

#[cfg(test)]
pub(super) mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;

    /// RSA with 1024 bits, which our library does not make; signed by itself until 2126.
    const WEAK: &str = "-----BEGIN CERTIFICATE-----\n\
         MIICNDCCAZ2gAwIBAgIUMeBbAViGyJBfB7UGLLNyObbOni0wDQYJKoZIhvcNAQEL\n\
         BQAwHDEaMBgGA1UEAwwRc2VydmVyLmRjMS5jb25zdWwwIBcNMjYxMTIyMjA0NzMy\n\
         WhgPMjEyNjEwMjkyMDQ3MzJaMBwxGjAYBgNVBAMMEXNlcnZlci5kYzEuY29uc3Vs\n\
         MIGfMA0GCSqGSIb3DQEBAQUAA4GNADCBiQKBgQC4mnbHY3GsopiqvoqlJijQ7ItA\n\
         51YjimzsBxV/uczhBNz9bG2Mf5A22tpf7D7tvx2ktD6ZAWZQ71Hwe0g4yhIZLbbU\n\
         GwEdk4ygD5Uf9LW9Ic8IPHF7+1vlFKGDi/X1c3r9WhFasP+0XpAHLE3s1uA2u9Qd\n\
         b/QPvE4q1h2Z8e8OowIDAQABo3EwbzAdBgNVHQ4EFgQUYDNGUq5cS4Qixv3T5m3V\n\
         DebfHKEwHwYDVR0jBBgwFoAUYDNGUq5cS4Qixv3T5m3VDebfHKEwDwYDVR0TAQH/\n\
         BAUwAwEB/zAcBgNVHREEFTATghFzZXJ2ZXIuZGMxLmNvbnN1bDANBgkqhkiG9w0B\n\
         AQsFAAOBgQBWNQYDHBpNn6fcNIGGJvlyYKhRqSYj9zEo2Zu70kCl2o/c3lkOA2x8\n\
         bbw9OuwDADlRIXOvaaTB9Mmc7jbMrtkfMTVrsCBU30yQ08lB9seaagO7rNrnv1/W\n\
         HkORBdclHfAdcFdBb04r9I+tn1aPO8wNlP3P73Sm+DeDG3oB5EOpUw==\n\
         -----END CERTIFICATE-----\n";

    /// A certificate with a weak key.
    pub(in crate::doctor) fn weak() -> Certificate {
        Certificate::read(&CertificateDer::from_pem_slice(WEAK.as_bytes()).expect("it is PEM")).expect("it is one")
    }

    #[test]
    fn a_wildcard_stands_for_one_label() {
        for (mine, name, expected) in [
            ("server.dc1.consul", "server.dc1.consul", true),
            ("SERVER.dc1.consul", "server.DC1.consul", true),
            ("*.dc1.consul", "server.dc1.consul", true),
            ("*.consul", "server.dc1.consul", false),
            ("*.dc1.consul", "a.server.dc1.consul", false),
            ("server.dc2.consul", "server.dc1.consul", false),
            ("*", "server", false),
        ] {
            assert_eq!(fits(mine, name), expected, "{mine} {name}");
        }
    }

    #[test]
    fn dates_are_those_of_the_calendar() {
        for (seconds, expected) in [
            (0, "1970-01-01"),
            (86_399, "1970-01-01"),
            (-1, "1969-12-31"),
            (951_782_400, "2000-02-29"),
            (1_709_164_800, "2024-02-29"),
            (4_107_542_400, "2100-03-01"),
        ] {
            assert_eq!(date(seconds), expected);
        }
    }

    #[test]
    fn what_is_no_certificate_is_not_read() {
        for cut in [&b""[..], b"\x30\x03\x02\x01\x00", &[0xff; 40]] {
            assert_eq!(Certificate::read(cut), None);
        }
    }
}
