//! Brings resources into the form of the recordings; see tests/golden/xds/README.md.
use std::collections::BTreeMap;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::{
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use serde_json::Value;
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

/// Lists whose order Envoy ignores, each with the JSON pointer of an element's sort key.
const UNORDERED: [(&str, &str); 10] = [
    ("lbEndpoints", ""),
    ("filterChains", "/filterChainMatch"),
    ("virtualHosts", "/name"),
    ("requestHeadersToAdd", "/header/key"),
    ("responseHeadersToAdd", "/header/key"),
    ("prefixRanges", ""),
    ("matchTypedSubjectAltNames", ""),
    ("matchSubjectAltNames", ""),
    ("serverNames", ""),
    ("domains", ""),
];

/// The values of one run that have a label in the recordings.
#[derive(Default)]
pub(super) struct Labels {
    /// Labels of PEM blocks, by the block.
    pub(super) blocks: BTreeMap<String, String>,
    /// PEM of each root certificate, with the name of its server.
    pub(super) roots: Vec<(String, String)>,
    pub(super) ports: BTreeMap<u64, String>,
}

impl Labels {
    /// Normalizes the value of the field `key`. `chain` is the certificate to which a private key in the value must belong.
    pub(super) fn normal(&self, value: &Value, key: &str, chain: &str) -> Value {
        match value {
            Value::Object(object) => {
                let chain = value["certificateChain"]["inlineString"].as_str().unwrap_or(chain);
                let sorted: BTreeMap<_, _> = object.iter().collect();
                sorted.into_iter().map(|(key, value)| (key.clone(), self.normal(value, key, chain))).collect()
            }
            Value::Array(items) => {
                let mut items: Vec<_> = items.iter().map(|item| self.normal(item, "", chain)).collect();
                if let Some((_, pointer)) = UNORDERED.iter().find(|(list, _)| *list == key) {
                    items.sort_by_key(|item| item.pointer(pointer).map(Value::to_string));
                }
                items.into()
            }
            Value::String(text) if text.contains("-----BEGIN") => self.label_blocks(text, chain).into(),
            Value::Number(number) => {
                let port = number.as_u64().and_then(|port| self.ports.get(&port)).filter(|_| key == "portValue");
                port.map_or_else(|| number.as_f64().into(), |label| label.as_str().into())
            }
            _ => value.clone(),
        }
    }

    fn label_blocks(&self, text: &str, chain: &str) -> String {
        let (mut labelled, mut rest) = (String::new(), text);
        while let Some(begin) = rest.find("-----BEGIN") {
            let footer = rest.find("-----END").expect("a whole block") + "-----END".len();
            let end = footer + rest[footer..].find("-----").expect("a whole block") + "-----".len();
            labelled += &rest[..begin];
            labelled += &self.label(&rest[begin..end], chain);
            rest = &rest[end..];
        }
        (labelled + rest).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn label(&self, block: &str, chain: &str) -> String {
        if let Some(label) = self.blocks.get(block) {
            return label.clone();
        }
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let is_key = block.contains("PRIVATE KEY");
        let leaf = der(if is_key { chain } else { block });
        let (_, leaf) = parse_x509_certificate(&leaf).unwrap();
        if is_key {
            let key = any_supported_type(&PrivateKeyDer::from_pem_slice(block.as_bytes()).unwrap()).unwrap();
            let fits = key.public_key().is_some_and(|public| *public == *leaf.public_key().raw);
            return if fits { "<key of the leaf>" } else { "<key of no certificate>" }.to_owned();
        }
        let alternative = leaf.subject_alternative_name().unwrap().expect("alternative names");
        let name = |name: &GeneralName<'_>| match name {
            GeneralName::URI(text) | GeneralName::DNSName(text) => (*text).to_owned(),
            GeneralName::IPAddress([a, b, c, d]) => format!("{a}.{b}.{c}.{d}"),
            other => other.to_string(),
        };
        let mut names: Vec<_> = alternative.value.general_names.iter().map(name).collect();
        names.sort();
        let has_signed = |root: &str| {
            let root = der(root);
            let (_, root) = parse_x509_certificate(&root).unwrap();
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &root.public_key().subject_public_key.data[..]);
            key.verify(leaf.tbs_certificate.as_ref(), &leaf.signature_value.data).is_ok()
        };
        let signer = self.roots.iter().find(|(root, _)| has_signed(root)).map_or("nobody known", |(_, name)| name);
        format!("<leaf {} signed by {signer}>", names.join(" "))
    }
}

/// Appends a line for each place in which `got` differs from `wanted`.
pub(super) fn compare(path: &str, wanted: &Value, got: &Value, faults: &mut Vec<String>) {
    match (wanted, got) {
        (Value::Object(left), Value::Object(right)) => {
            for key in left.keys().chain(right.keys().filter(|key| !left.contains_key(*key))) {
                compare(&format!("{path}.{key}"), &wanted[key], &got[key], faults);
            }
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            for (at, (wanted, got)) in left.iter().zip(right).enumerate() {
                compare(&format!("{path}[{at}]"), wanted, got, faults);
            }
        }
        _ if wanted == got => {}
        _ => faults.push(format!("{path}: wanted {:.200}, got {:.200}", wanted.to_string(), got.to_string())),
    }
}
