//! Warnings about settings and certificates that load, but that peers will refuse or that are not used.
use std::time::SystemTime;

use rustls::{CertificateError, Error};
use rustls_pki_types::{ServerName, UnixTime};

use crate::{
    Place, Policy, Settings,
    configs::{Configs, ListenerCertificates},
    error_text::{date_of, in_words},
    limits::Usage,
    peer::PeerCertificate,
    pool::has_name,
};

/// Returns one line for each warning. Consul starts in all of these cases without a warning.
pub(crate) fn concerns(configs: &Configs, now: SystemTime) -> Vec<String> {
    let settings = &configs.source.settings;
    let listeners = [
        (Place::InternalRpc, &settings.internal_rpc, &configs.internal_rpc),
        (Place::Grpc, &settings.grpc, &configs.grpc),
    ];
    let mut all = Vec::new();
    for (place, policy, listener) in listeners {
        // A CLI command accepts no connections, which shows in its empty ALPN list, so its certificate needs no server name.
        let serves = place == Place::Grpc || !settings.alpn.is_empty();
        let names = (place == Place::InternalRpc && serves && policy.verify_server_hostname).then_some(settings);
        all.extend(of(policy, listener, (serves, names), now).into_iter().map(|concern| format!("{place}: {concern}")));
    }
    all
}

/// Returns the TLS warnings for an application that uses this crate, as opposed to a Consul node.
///
/// Its peers' CAs and rules are unknown, so the only warning is that its certificate has expired or is not valid yet.
pub(crate) fn of_service(configs: &Configs, now: SystemTime) -> Vec<String> {
    let leaf = configs.internal_rpc.own.as_ref().and_then(|own| PeerCertificate::of(&own.cert));
    Vec::from_iter(
        leaf.filter(|leaf| !leaf.good_at(now)).map(|leaf| format!("the certificate {}", outside_dates(&leaf))),
    )
}

fn outside_dates(leaf: &PeerCertificate) -> String {
    let (from, until) = (date_of(leaf.not_before), date_of(leaf.not_after));
    format!(
        "has expired or is not yet good: peers refuse it; replace it, or compare the clocks (it is valid from {from} until {until})"
    )
}

fn of(
    policy: &Policy,
    listener: &ListenerCertificates,
    (serves, names): (bool, Option<&Settings>),
    now: SystemTime,
) -> Vec<String> {
    let mut all = Vec::new();
    match (&policy.cert_file, &policy.key_file) {
        (Some(_), None) => all.push("cert_file is set and key_file is not, so neither is used; set both".into()),
        (None, Some(_)) => all.push("key_file is set and cert_file is not, so neither is used; set both".into()),
        _ => {}
    }
    let unix = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    let expired = listener.combined.as_ref().map_or_else(Vec::new, |pool| pool.out_of_date(unix));
    all.extend(expired.into_iter().map(|name| {
        format!("the CA {name:?} has expired or is not yet good, and what it signed is refused; replace it in ca_file or ca_path")
    }));
    let Some([leaf, intermediates @ ..]) = listener.own.as_ref().map(|own| own.cert.as_slice()) else { return all };
    let facts = PeerCertificate::parse(leaf).ok();
    if let Some(facts) = facts.as_ref().filter(|facts| !facts.good_at(now)) {
        all.push(format!("the certificate of cert_file {}", outside_dates(facts)));
    } else if let Some(pool) = &listener.combined {
        let purpose = |error: &Error| matches!(error, Error::InvalidCertificate(CertificateError::InvalidPurpose));
        match pool.verify(leaf, intermediates, Usage::Server, unix) {
            Ok(()) => {}
            Err(error) if purpose(&error) && !serves => {}
            Err(error) if purpose(&error) => {
                all.push("the certificate of cert_file may not be used by a server (extended key usage): peers refuse it".into());
            }
            Err(error) => all.push(format!(
                "the certificate of cert_file does not lead to a CA of ca_file or ca_path ({}): peers with these CAs refuse it; sign it by \
                 one of them, or add its issuer's certificate",
                in_words(&error),
            )),
        }
        if pool.verify(leaf, intermediates, Usage::Client, unix).is_err_and(|error| purpose(&error)) {
            all.push(
                "the certificate of cert_file may not be used by a client (extended key usage): servers with verify_incoming refuse it"
                    .into(),
            );
        }
    }
    if let Some(settings) = names {
        let expected = settings.server_name();
        let named = ServerName::try_from(expected.as_str()).is_ok_and(|name| has_name(leaf, &name).is_ok());
        if !named {
            let has = facts.map(|facts| facts.names.join(", ")).unwrap_or_default();
            all.push(format!(
                "the certificate of cert_file is not valid for {expected} but for {has:?}: peers with verify_server_hostname refuse \
                 it, and other servers do not accept this server as a server of their cluster",
            ));
        }
    }
    all
}
