//! Wrong files in place of a certificate, a key or a CA. Those that Consul accepts are accepted; the others are refused with a
//! description and a remedy. The files in `golden/keys` were made by OpenSSL 3.0 and are valid for a hundred years.
use std::{fs, path::Path};

use base64::{Engine, prelude::BASE64_STANDARD};
use proconsul_tls::{Incoming, LoadError, Policy, Tls, create};

use crate::support::{self, Lab, server_request, settings};

/// Reads a file of `golden/keys`.
fn golden(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/keys").join(name)).expect("it is there")
}

/// Loads these as `cert_file`, `key_file` and `ca_file`.
fn load(cert: &[u8], key: &[u8], ca: &[u8]) -> Result<Tls, LoadError> {
    let lab = Lab::new();
    let file = |name: &str, bytes: &[u8]| {
        fs::write(lab.path(name), bytes).expect("written");
        Some(lab.path(name))
    };
    Tls::load(settings(Policy {
        cert_file: file("cert", cert),
        key_file: file("key", key),
        ca_file: file("ca", ca),
        ..Policy::default()
    }))
}

/// Checks that a text contains no value of a Rust type, such as `Other(OtherError(..))` or `[45, 45]`.
#[track_caller]
fn in_plain_words(text: &str) {
    let mut letters = text.chars().zip(text.chars().skip(1));
    let value = letters.any(|(before, letter)| before.is_ascii_alphanumeric() && matches!(letter, '(' | '{'));
    assert!(!value && !text.contains("::") && !text.contains("[4"), "{text}");
}

#[track_caller]
fn refused(loaded: Result<Tls, LoadError>, words: &str) {
    let text = loaded.expect_err(words).to_string();
    assert!(text.contains(words), "{words:?} is not in {text}");
    assert!(!text.contains('\n') && text.len() < 700, "{text}");
    in_plain_words(&text);
}

/// Returns the DER of a text's last block.
fn der(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8(pem.to_vec()).expect("text");
    let start = text.rfind("-----BEGIN").expect("a block");
    let base64: String = text[start..].lines().filter(|line| !line.starts_with('-')).collect();
    BASE64_STANDARD.decode(base64).expect("base64")
}

fn each_line(text: &[u8], change: impl Fn(&str) -> String) -> Vec<u8> {
    String::from_utf8_lossy(text).lines().map(change).collect::<String>().into_bytes()
}

fn utf16(text: &[u8]) -> Vec<u8> {
    [0xff, 0xfe].into_iter().chain(text.iter().flat_map(|byte| [*byte, 0])).collect()
}

/// Returns variants of a text as copying and editing may change it, with the expected error; `None`: it is still valid, as in Go.
fn changed(text: &[u8]) -> Vec<(Vec<u8>, Option<&'static str>)> {
    let joined = |parts: &[&[u8]]| parts.concat();
    vec![
        (text.to_vec(), None),
        (each_line(text, |line| format!("{line}\r\n")), None),
        (each_line(text, |line| format!("{line}  \n")), None),
        (joined(&[b"Bag Attributes\n    friendlyName: x\nsubject=CN = x\n\n", text, b"\nand more\n"]), None),
        (joined(&[b"-----BEGIN CERTIFICATE-----\nAAA", b"\n", text]), None),
        (joined(&[b"\xef\xbb\xbf", text]), Some("byte-order mark")),
        (utf16(text), Some("UTF-16")),
        (
            each_line(text, |line| if line.starts_with("-----END") { String::new() } else { format!("{line}\n") }),
            Some("no END line"),
        ),
        (text[..text.len() * 2 / 3].to_vec(), Some("no END line")),
        (each_line(text, |line| format!("    {line}\n")), Some("indented")),
        (each_line(text, |line| format!("{line}\\n")), Some("line ends back")),
        (each_line(text, |line| format!("{line} ")), Some("line ends back")),
        (each_line(text, |line| format!("{}\n", line.replace('A', "!"))), Some("no base64")),
        (
            each_line(text, |line| if line.starts_with('-') { String::new() } else { format!("{line}\n") }),
            Some("are missing"),
        ),
        (BASE64_STANDARD.encode(text).into_bytes(), Some("`base64 -d OLD > NEW`")),
        (Vec::new(), Some("the file is empty")),
        (b"\n \n".to_vec(), Some("the file is empty")),
        (b"read me\n".to_vec(), Some("it is no PEM text")),
        (b"\xfe\xed\xfe\xed\0\0\0\x02\0\0\0\x01".to_vec(), Some("keytool")),
        (golden("p256.p12"), Some("openssl pkcs12")),
    ]
}

#[test]
fn changed_texts_are_accepted_or_refused_with_the_reason() {
    let lab = Lab::new();
    let pair = lab.server();
    let (cert, key, ca) = (pair.cert_pem.as_bytes(), pair.key_pem.as_bytes(), lab.ca.cert_pem.as_bytes());
    load(cert, key, ca).expect("good");
    for of in 0..3 {
        for (text, words) in changed([cert, key, ca][of]) {
            let mut files = [cert, key, ca];
            files[of] = &text;
            let loaded = load(files[0], files[1], files[2]);
            match words {
                Some(words) => refused(loaded, words),
                None => drop(loaded.unwrap_or_else(|error| panic!("file {of}: {error}: {}", text.escape_ascii()))),
            }
        }
    }
}

#[test]
fn other_things_are_named_with_their_remedy() {
    let (cert, key, ca) = (golden("p256.pem"), golden("p256-key.pem"), golden("ca.pem"));
    load(&cert, &key, &ca).expect("good, with the parameters before the key");
    let parameters =
        String::from_utf8_lossy(&key).split_inclusive("-----END EC PARAMETERS-----\n").next().map(str::to_owned);
    let relabelled = |to: &str| String::from_utf8_lossy(&cert).replace("CERTIFICATE", to).into_bytes();
    for (file, words) in [
        (golden("request.pem"), "a request for a certificate: let a CA sign"),
        (golden("trusted.pem"), "openssl x509 -in OLD -out NEW"),
        (relabelled("X509 CERTIFICATE"), "openssl x509 -in OLD -out NEW"),
        (golden("p256.p7b"), "openssl pkcs7 -print_certs"),
        (golden("p256.p7"), "openssl pkcs7 -inform DER -print_certs"),
        (relabelled("X509 CRL"), "revoked"),
        (relabelled("WORDS"), "it holds WORDS"),
        (der(&cert), "openssl x509 -inform DER"),
        (der(&golden("request.pem")), "a request for a certificate"),
        (key.clone(), "it holds"),
    ] {
        refused(load(&file, &key, &ca), words);
        refused(load(&cert, &key, &file), words);
    }
    for (file, words) in [
        (golden("encrypted-key.pem"), "the key has a password: take it off with `openssl pkey -in OLD -out NEW`"),
        (golden("encrypted-ec-key.pem"), "the key has a password"),
        (relabelled("PUBLIC KEY"), "a public key"),
        (relabelled("OPENSSH PRIVATE KEY"), "ssh-keygen -p -m PEM"),
        (parameters.expect("they stand first").into_bytes(), "the parameters of a key, and no key"),
        (der(&key), "openssl pkey -inform DER"),
        (cert.clone(), "it holds a certificate and no private key: are two files swapped?"),
        (relabelled("PRIVATE KEY"), "it is damaged, or of a kind that TLS does not use"),
        (golden("p224-key.pem"), "of a kind that TLS does not use"),
    ] {
        refused(load(&cert, &file, &ca), words);
    }
    refused(load(&key, &cert, &ca), "are two files swapped?");
}

#[test]
fn keys_that_are_not_used_here_are_named_with_those_that_are() {
    for (name, words) in [
        ("dsa", "DSA keys are not used in TLS"),
        ("ed448", "Ed448"),
        ("p224", "P-224"),
        ("secp256k1", "secp256k1"),
        ("rsa1024", "RSA with 1024 bits is too weak"),
    ] {
        let loaded = load(&golden(&format!("{name}.pem")), &golden(&format!("{name}-key.pem")), &golden("ca.pem"));
        let text = loaded.expect_err(name).to_string();
        assert!(text.contains(words) && text.contains("; make a key that is EC"), "{text}");
        in_plain_words(&text);
    }
}

#[test]
fn a_chain_in_the_wrong_order_is_told_by_its_key() {
    let lab = Lab::new();
    let pair = lab.server();
    let chain = [lab.ca.cert_pem.as_str(), &pair.cert_pem].concat();
    let words = "its certificate is number 2 of the chain, and must be the first";
    refused(load(chain.as_bytes(), pair.key_pem.as_bytes(), lab.ca.cert_pem.as_bytes()), words);
}

#[cfg(unix)]
#[test]
fn other_than_regular_files_are_refused() {
    let lab = Lab::new();
    let error = Tls::load(settings(Policy { ca_file: Some(lab.folder.path().into()), ..Policy::default() }));
    refused(error, "it is no file but a directory");
}

#[test]
fn the_cas_own_files_are_read_as_others_are() {
    let lab = Lab::new();
    let made = |ca: &str, key: &str| create::cert(&server_request(), ca, key).expect_err("refused").to_string();
    let text = |name| String::from_utf8(golden(name)).expect("text");
    for (error, words) in [
        (made(&lab.ca.cert_pem, &text("encrypted-key.pem")), "the key has a password"),
        (made(&text("request.pem"), &lab.ca.key_pem), "a request for a certificate"),
        (made("", &lab.ca.key_pem), "the file is empty"),
    ] {
        assert!(error.contains(words), "{error}");
        in_plain_words(&error);
    }
}

#[test]
fn a_certificate_whose_signature_is_too_weak_is_a_concern() {
    let lab = Lab::new();
    for (name, file) in [("server.pem", "sha1.pem"), ("server-key.pem", "p256-key.pem"), ("ca.pem", "ca.pem")] {
        fs::write(lab.path(name), golden(file)).expect("written");
    }
    let tls = Tls::load(settings(lab.policy("server"))).expect("loads, as with Consul");
    assert!(tls.incoming(Incoming::TypeByte).is_some());
    let concerns = tls.concerns(support::at(0)).join("\n");
    assert!(concerns.contains("is signed with SHA-1, which is too weak"), "{concerns}");
    concerns.lines().for_each(in_plain_words);
}
