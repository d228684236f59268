//! `inline-certificate`: a certificate for DNS names, and the key that belongs to it.
use proconsul_ca::PrivateKey;
use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::InlineCertificate;
use x509_parser::{
    der_parser::parse_der,
    prelude::{FromDer, GeneralName, SubjectPublicKeyInfo, X509Certificate},
};

use super::meta;
use crate::{
    refusal::{Verdict, quoted, refusal, require},
    syntax,
};

const RSA_BITS_MIN: u64 = 2048;

/// Block of a PEM text.
struct Block {
    label: String,
    der: Vec<u8>,
}

pub(super) fn check(entry: &InlineCertificate) -> Verdict {
    meta(&entry.meta)?;
    let (keys, chain) = (blocks(entry.private_key.reveal()), blocks(&entry.certificate));
    key_length(keys.first().ok_or_else(|| refusal!("failed to parse private key PEM"))?)?;
    let first = chain.first().ok_or_else(|| refusal!("failed to parse certificate PEM"))?;
    let Ok(([], leaf)) = X509Certificate::from_der(&first.der) else {
        return Err(refusal!("failed to parse certificate: x509: malformed certificate"));
    };
    require!(
        first.label == "CERTIFICATE",
        "tls: failed to find \"CERTIFICATE\" PEM block in certificate input after skipping PEM blocks of the following \
         types: [{}]",
        first.label
    );
    belongs_to(&keys, leaf.public_key())?;
    hosts(&leaf)
}

/// Reads the well-formed blocks, and skips all other text.
fn blocks(text: &GoStr) -> Vec<Block> {
    let block = |part: &str| {
        let (head, rest) = part.split_once('\n')?;
        let label = head.trim_end().strip_suffix("-----")?;
        let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
        let digits: String =
            body.lines().skip_while(|line| line.contains(':')).flat_map(str::split_whitespace).collect();
        Some(Block { label: label.to_owned(), der: syntax::base64(digits.as_bytes())? })
    };
    format!("\n{text}").split("\n-----BEGIN ").skip(1).filter_map(block).collect()
}

fn key_length(key: &Block) -> Verdict {
    if key.label != "RSA PRIVATE KEY" {
        return Ok(());
    }
    let modulus = parse_der(&key.der).ok().and_then(|(_, key)| key.as_sequence().ok()?.get(1)?.as_biguint().ok());
    let modulus = modulus.ok_or_else(|| refusal!("x509: failed to parse RSA private key"))?;
    require!(modulus.bits() >= RSA_BITS_MIN, "key length must be at least {RSA_BITS_MIN} bits");
    Ok(())
}

fn belongs_to(keys: &[Block], certified: &SubjectPublicKeyInfo<'_>) -> Verdict {
    let Some(key) = keys.iter().find(|block| block.label.ends_with("PRIVATE KEY")) else {
        let labels = keys.iter().map(|block| &*block.label).collect::<Vec<_>>().join(" ");
        require!(labels != "CERTIFICATE", "tls: found a certificate rather than a key in the PEM for the private key");
        return Err(refusal!(
            "tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key input after skipping PEM blocks \
             of the following types: [{labels}]"
        ));
    };
    let public = PrivateKey::from_der(&key.der).and_then(|key| key.public_info()).unwrap_or_default();
    let (_, own) = SubjectPublicKeyInfo::from_der(&public).map_err(|_| refusal!("tls: failed to parse private key"))?;
    require!(
        own.algorithm.algorithm == certified.algorithm.algorithm,
        "tls: private key type does not match public key type"
    );
    require!(
        own.subject_public_key.data == certified.subject_public_key.data,
        "tls: private key does not match public key"
    );
    Ok(())
}

/// Checks the common name, which must be present, and the alternative DNS names.
fn hosts(leaf: &X509Certificate<'_>) -> Verdict {
    let common = leaf.subject().iter_common_name().last().map_or(&[][..], |name| name.as_slice());
    let alternatives = leaf.subject_alternative_name().ok().flatten();
    let others = alternatives.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.as_bytes()),
        _ => None,
    });
    for host in std::iter::once(common).chain(others) {
        require!(syntax::is_domain_name(host), "host {} must be a valid DNS hostname", quoted(host));
    }
    Ok(())
}
