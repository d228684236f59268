//! `mesh` and `exported-services`.
use std::fmt::Display;

use proconsul_structs::config_entry::{
    ExportedService, ExportedServices, HeadersWithUnderscoresAction, Mesh, PathWithEscapedSlashesAction,
    RequestNormalizationMeshConfig, ServiceConsumer,
};

use super::{meta, newer, tls};
use crate::refusal::{Verdict, Within, count_set, each, items, require};

pub(super) fn settings(entry: &Mesh) -> Verdict {
    meta(&entry.meta)?;
    for (direction, config) in
        entry.tls.iter().flat_map(|tls| [("incoming", &tls.incoming), ("outgoing", &tls.outgoing)])
    {
        let Some(config) = config else { continue };
        tls::check(&config.tls_min_version, &config.tls_max_version, &config.cipher_suites)
            .and_then(|()| newer::curves(config))
            .within(format_args!("error in {direction} TLS configuration: "))?;
    }
    let requests = entry.http.as_ref().and_then(|http| http.incoming.as_ref()?.request_normalization.as_ref());
    requests.map_or(Ok(()), normalization).within("error in HTTP incoming request normalization configuration: ")
}

fn normalization(config: &RequestNormalizationMeshConfig) -> Verdict {
    action("PathWithEscapedSlashes", &config.path_with_escaped_slashes_action, PathWithEscapedSlashesAction::KNOWN)?;
    action("HeadersWithUnderscores", &config.headers_with_underscores_action, HeadersWithUnderscoresAction::KNOWN)
}

fn action<T: Display + PartialEq>(name: &str, action: &T, known: &[T]) -> Verdict {
    require!(
        known.contains(action),
        "no matching {name}Action value found for {action}, please specify one of [{}]",
        known.iter().map(T::to_string).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(", ")
    );
    Ok(())
}

pub(super) fn exports(entry: &ExportedServices) -> Verdict {
    require!(entry.name == "default", "exported-services Name must be \"default\"");
    meta(&entry.meta)?;
    each("Services", ".", &entry.services, |service| each("Consumers", ": ", &service.consumers, without_group))?;
    each("Services", "", &entry.services, export)
}

fn without_group(consumer: &ServiceConsumer) -> Verdict {
    require!(consumer.sameness_group.is_empty(), "sameness-groups are an enterprise-only feature");
    Ok(())
}

fn export(service: &ExportedService) -> Verdict {
    require!(!service.name.is_empty(), ": service name cannot be empty");
    require!(!items(&service.consumers).is_empty(), ": must have at least one consumer");
    each(".Consumers", ": ", &service.consumers, |ServiceConsumer { peer, partition, .. }| {
        require!(count_set(&[peer, partition]) <= 1, "must define at most one of Peer, Partition, or SamenessGroup");
        require!(partition != "*", "exporting to all partitions (wildcard) is not supported");
        require!(peer != "*", "exporting to all peers (wildcard) is not supported");
        Ok(())
    })
}
