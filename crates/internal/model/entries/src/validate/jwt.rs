//! `jwt-provider`.
use proconsul_structs::config_entry::{
    ClusterDiscoveryType, JwksCluster, JwksTlsCertTrustedCa, JwtLocation, JwtProvider, LocalJwks, RemoteJwks,
};

use super::{meta, named};
use crate::{
    refusal::{Faults, Verdict, count_set, items, quoted_word, refusal, require},
    syntax,
};

pub(super) fn check(entry: &JwtProvider) -> Verdict {
    named(&entry.name)?;
    meta(&entry.meta)?;
    match entry.json_web_key_set.as_ref().map(|keys| (&keys.local, &keys.remote)) {
        None => Err(refusal!("JSONWebKeySet is required")),
        Some((Some(keys), None)) => local(keys),
        Some((None, Some(keys))) => remote(keys),
        Some(_) => Err(refusal!("must specify exactly one of Local or Remote JSON Web key set")),
    }?;
    let mut faults = Faults::default();
    items(&entry.locations).iter().for_each(|one| faults.add(location(one)));
    faults.verdict()?;
    require!(
        entry.forwarding.iter().all(|to| !to.header_name.is_empty()),
        "Header name required for forwarding config"
    );
    Ok(())
}

fn local(keys: &LocalJwks) -> Verdict {
    require!(
        count_set(&[&keys.jwks, &keys.filename]) == 1,
        "must specify exactly one of String or filename for local keyset"
    );
    require!(syntax::base64(&keys.jwks).is_some(), "JWKS must be valid base64 encoded string");
    Ok(())
}

fn remote(RemoteJwks { uri, retry_policy, jwks_cluster, .. }: &RemoteJwks) -> Verdict {
    require!(!uri.is_empty(), "Remote JWKS URI is required");
    syntax::url::of_request(&uri.to_str_lossy())
        .map_err(|cause| refusal!("Remote JWKS URI is invalid: {cause}, uri: {uri}"))?;
    let pauses = retry_policy.as_ref().and_then(|policy| policy.retry_policy_back_off.as_ref());
    require!(
        pauses.is_none_or(|it| it.max_interval.0 == 0 || it.base_interval.0 <= it.max_interval.0),
        "retry policy backoff's MaxInterval should be greater or equal to BaseInterval"
    );
    jwks_cluster.iter().try_for_each(cluster)
}

fn cluster(JwksCluster { discovery_type, tls_certificates, .. }: &JwksCluster) -> Verdict {
    require!(
        ClusterDiscoveryType::KNOWN.contains(discovery_type),
        "unsupported jwks cluster discovery type: {}",
        quoted_word(discovery_type)
    );
    let Some(trust) = tls_certificates else { return Ok(()) };
    require!(
        trust.ca_certificate_provider_instance.is_some() != trust.trusted_ca.is_some(),
        "must specify exactly one of: CaCertificateProviderInstance or TrustedCA for JKWS' TLSCertificates"
    );
    trust.trusted_ca.iter().try_for_each(authority)
}

fn authority(source: &JwksTlsCertTrustedCa) -> Verdict {
    let as_bytes = source.inline_bytes.iter().filter(|bytes| !bytes.is_empty()).count();
    require!(
        as_bytes + count_set(&[&source.filename, &source.environment_variable, &source.inline_string]) == 1,
        "must specify exactly one of: Filename, EnvironmentVariable, InlineString or InlineBytes for JWKS' TrustedCA"
    );
    Ok(())
}

fn location(location: &JwtLocation) -> Verdict {
    let (place, name) = match (&location.header, &location.query_param, &location.cookie) {
        (Some(header), None, None) => ("header", &header.name),
        (None, Some(parameter), None) => ("query param", &parameter.name),
        (None, None, Some(cookie)) => ("cookie", &cookie.name),
        _ => return Err(refusal!("must set exactly one of: JWT location header, query param or cookie")),
    };
    require!(!name.is_empty(), "JWT location {place} name must be specified");
    Ok(())
}
