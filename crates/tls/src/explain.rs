//! Explains why a file has no certificate or key, and how to convert it.
use base64::{Engine, prelude::BASE64_STANDARD};
use rustls_pki_types::PrivateKeyDer;
use x509_parser::{
    certification_request::X509CertificationRequest,
    prelude::{FromDer, X509Certificate},
    public_key::PublicKey,
};

use crate::{
    der::{INTEGER, SEQUENCE, take},
    files::CERTIFICATE,
    pem::{Block, Pem},
};

/// Expected content of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Certificate,
    Key,
}

/// Error for a block that is labelled as a certificate and cannot be parsed.
pub(crate) const DAMAGED: &str = "its certificate is damaged, or no X.509 certificate: copy the file again";
const HAS_PASSWORD: &str =
    "the key has a password: take it off with `openssl pkey -in OLD -out NEW`, and name the new file";

/// Labels of PEM blocks that users supply by mistake, each with a description and a remedy.
const LABELS: &[(&str, &str)] = &[
    ("CERTIFICATE REQUEST", REQUEST),
    ("NEW CERTIFICATE REQUEST", REQUEST),
    ("TRUSTED CERTIFICATE", OPENSSL_FORM),
    ("X509 CERTIFICATE", OPENSSL_FORM),
    ("PKCS7", PKCS7),
    ("CMS", PKCS7),
    ("X509 CRL", "it holds a list of revoked certificates, and no certificate"),
    ("PUBLIC KEY", PUBLIC),
    ("RSA PUBLIC KEY", PUBLIC),
    ("EC PARAMETERS", PARAMETERS),
    ("DH PARAMETERS", PARAMETERS),
    ("DSA PARAMETERS", PARAMETERS),
];
const REQUEST: &str =
    "it holds a request for a certificate: let a CA sign that (`openssl x509 -req`), and name what comes of it";
const OPENSSL_FORM: &str =
    "it holds a certificate in a form that only OpenSSL reads: `openssl x509 -in OLD -out NEW` writes the usual one";
const PKCS7: &str =
    "it holds certificates as PKCS #7: `openssl pkcs7 -print_certs -in OLD -out NEW` writes the usual form";
const PUBLIC: &str = "it holds a public key: name the file with the private one";
const PARAMETERS: &str = "it holds the parameters of a key, and no key: copy the key's block, too";

/// The maximum number of characters of an unknown PEM label that an error message quotes.
const LABEL_LETTERS_MAX: usize = 64;

/// First bytes of Java keystores.
const KEYSTORES: [&[u8]; 2] = [b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce"];
/// `signedData` of PKCS #7, with tag and length.
const SIGNED_DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";

/// Returns the reason why a text, parsed as `pem`, has no certificate or key.
pub(crate) fn why_none(text: &[u8], pem: &Pem, wanted: Wanted) -> String {
    // Base the explanation on a key or certificate block if there is one. The first block may be only the parameters of a key.
    let telling = pem.blocks.iter().find(|block| is_key(&block.label) || block.label == CERTIFICATE);
    if let Some(block) = telling.or(pem.blocks.first()) {
        return match (wanted, is_key(&block.label), block.label.as_str()) {
            (Wanted::Certificate, true, _) => {
                "it holds a private key and no certificate: are two files swapped?".into()
            }
            (Wanted::Key, _, CERTIFICATE) => "it holds a certificate and no private key: are two files swapped?".into(),
            (_, _, label) => match LABELS.iter().find(|(known, _)| *known == label) {
                Some((_, why)) => (*why).into(),
                None => {
                    let label: String = label.chars().take(LABEL_LETTERS_MAX).collect();
                    format!("it holds {}", label.escape_debug())
                }
            },
        };
    }
    if let Some(why) = pem.broken {
        return why.into();
    }
    without_blocks(text, wanted).into()
}

/// Returns true if a block of that label is a private key, by Go's rule.
pub(crate) fn is_key(label: &str) -> bool {
    label == "PRIVATE KEY" || label.ends_with(" PRIVATE KEY")
}

/// Describes a text without PEM blocks, by its first bytes.
fn without_blocks(text: &[u8], wanted: Wanted) -> &'static str {
    if text.trim_ascii().is_empty() {
        return "the file is empty";
    }
    if matches!(text, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [b'-', 0, ..] | [0, b'-', ..]) {
        return "it is UTF-16, as PowerShell and Notepad write: save it as UTF-8 or ASCII";
    }
    if KEYSTORES.iter().any(|start| text.starts_with(start)) {
        return "it is a keystore of Java: `keytool -importkeystore -srckeystore OLD -destkeystore NEW.p12 -deststoretype PKCS12`, then \
                `openssl pkcs12 -in NEW.p12 -nodes` writes certificate and key";
    }
    if let Some(form) = binary_form(text) {
        return form;
    }
    let letters: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    match BASE64_STANDARD.decode(letters) {
        Ok(inner) if inner.starts_with(b"-----BEGIN ") => {
            "its PEM text is base64 once more, as Kubernetes shows secrets: `base64 -d OLD > NEW` takes that off"
        }
        Ok(inner) if inner.first() == Some(&SEQUENCE) => match wanted {
            Wanted::Certificate => "its lines -----BEGIN CERTIFICATE----- and -----END CERTIFICATE----- are missing",
            Wanted::Key => "its lines -----BEGIN PRIVATE KEY----- and -----END PRIVATE KEY----- are missing",
        },
        _ => "it is no PEM text, which has a line -----BEGIN …-----",
    }
}

/// If a file is binary DER instead of PEM, returns an error text that says what it holds, such as PKCS #12, and how to convert it.
fn binary_form(der: &[u8]) -> Option<&'static str> {
    let (inner, _) = take(SEQUENCE, der)?;
    Some(if X509Certificate::from_der(der).is_ok() {
        "it is a certificate in DER, not PEM: `openssl x509 -inform DER -in OLD -out NEW` writes PEM"
    } else if take(INTEGER, inner).is_some_and(|(version, _)| version == [3]) {
        "it is a PKCS #12 file (.p12, .pfx): `openssl pkcs12 -in OLD -nokeys -out CERT` and `openssl pkcs12 -in OLD -nocerts -nodes -out KEY` \
         write certificate and key"
    } else if inner.starts_with(SIGNED_DATA) {
        "it is PKCS #7 in DER: `openssl pkcs7 -inform DER -print_certs -in OLD -out NEW` writes the usual form"
    } else if X509CertificationRequest::from_der(der).is_ok() {
        REQUEST
    } else if PrivateKeyDer::try_from(der).is_ok() {
        "it is a key in DER, not PEM: `openssl pkey -inform DER -in OLD -out NEW` writes PEM"
    } else {
        "it is binary (DER), not PEM: `openssl pkey` or `openssl x509`, with -inform DER, writes PEM"
    })
}

/// Returns the reason if a key is encrypted or in the form of OpenSSH.
pub(crate) fn unreadable_key(key: &Block) -> Option<&'static str> {
    match key.label.as_str() {
        "ENCRYPTED PRIVATE KEY" => Some(HAS_PASSWORD),
        "OPENSSH PRIVATE KEY" => Some("it is in the form of OpenSSH: `ssh-keygen -p -m PEM -f FILE` rewrites it"),
        _ => key.has_headers.then_some(HAS_PASSWORD),
    }
}

/// Returns the reason why a key cannot be used, judged by its certificate.
pub(crate) fn unusable_key(leaf: &[u8]) -> String {
    let kind = X509Certificate::from_der(leaf).ok().and_then(|(_, leaf)| unusable_kind(&leaf));
    let kind = kind.unwrap_or_else(|| "it is damaged, or of a kind that TLS does not use".into());
    format!("{kind}; {USABLE_KEYS}")
}

pub(crate) const USABLE_KEYS: &str =
    "make a key that is EC (P-256, P-384, P-521), Ed25519, or RSA with 2048 bits or more";

/// Returns the kind of a certificate's key, if that kind is not supported.
pub(crate) fn unusable_kind(leaf: &X509Certificate<'_>) -> Option<String> {
    /// Curves and algorithms by their object identifiers.
    const KINDS: &[(&str, &str)] = &[
        ("1.2.840.10040.4.1", "DSA keys are not used in TLS"),
        ("1.3.101.113", "Ed448 keys are not taken here, nor by Consul"),
        ("1.2.840.113549.1.1.10", "RSA keys for PSS alone are not taken here, nor by Consul"),
        ("1.3.132.0.33", "EC keys on P-224 are too weak"),
        ("1.3.132.0.10", "EC keys on secp256k1 are not used in TLS"),
    ];
    let key = leaf.public_key();
    if let Ok(PublicKey::RSA(key)) = key.parsed() {
        return (key.key_size() < 2048).then(|| format!("RSA with {} bits is too weak", key.key_size()));
    }
    let curve = key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
    let ids = [Some(key.algorithm.algorithm.to_id_string()), curve.map(|curve| curve.to_id_string())];
    KINDS.iter().find(|(id, _)| ids.iter().flatten().any(|mine| mine == id)).map(|(_, what)| (*what).to_owned())
}
