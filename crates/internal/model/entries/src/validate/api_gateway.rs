//! `api-gateway`, `bound-api-gateway`, `http-route` and `tcp-route`.
use std::collections::{HashMap, HashSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    __private::entry_fields::speaks_http2,
    List,
    config_entry::{
        ApiGateway, ApiGatewayListener, ApiGatewayListenerProtocol, BoundApiGateway, ConfigEntryKind as Kind,
        HttpHeaderMatchType, HttpMatch, HttpMatchMethod, HttpPathMatch, HttpPathMatchType, HttpQueryMatchType,
        HttpRoute, ResourceReference, TcpRoute,
    },
};

use super::{is_port, meta, newer, tls};
use crate::{
    refusal::{Verdict, Within, each, items, quoted, quoted_word, refusal, require},
    syntax,
};

pub(super) fn gateway(entry: &ApiGateway) -> Verdict {
    let listeners = items(&entry.listeners);
    meta(&entry.meta)?;
    require!(!listeners.is_empty(), "api gateway must have at least one listener");
    let (mut names, mut by_port) = (HashSet::new(), HashMap::new());
    for ApiGatewayListener { name, .. } in listeners {
        require!(
            name.split(|byte| *byte == b'.').all(syntax::is_lower_case_label),
            "listener name {} is invalid, must be at least 1 character and contain only letters, numbers, or dashes",
            quoted(name)
        );
        require!(names.insert(name), "found multiple listeners with the name {}", quoted(name));
    }
    for one in listeners {
        let Some(other) = by_port.insert(one.port, one) else { continue };
        let are_alike = one.hostname == other.hostname && one.protocol == other.protocol;
        require!(are_alike, "listeners {} and {} cannot be merged", quoted(&other.name), quoted(&one.name));
    }
    listeners.iter().try_for_each(listener)?;
    newer::gateway(entry)
}

fn listener(listener: &ApiGatewayListener) -> Verdict {
    let ApiGatewayListener { hostname, port, protocol, tls, .. } = listener;
    require!(
        ApiGatewayListenerProtocol::KNOWN.contains(protocol) || speaks_http2(listener),
        "unsupported listener protocol {}, must be one of 'tcp', or 'http'",
        quoted_word(protocol)
    );
    require!(
        *protocol != ApiGatewayListenerProtocol::Tcp || hostname.is_empty(),
        "hostname specification is not supported when using TCP"
    );
    require!(is_port(*port), "listener port {port} not in the range 1-65535");
    require!(
        !syntax::has_inner_wildcard(hostname),
        "host {} is not valid, a wildcard specifier is only allowed as the left-most label",
        quoted(hostname)
    );
    let kinds = [Kind::FileSystemCertificate, Kind::InlineCertificate];
    references("certificate", &tls.certificates, &kinds, "'file-system-certificate' or 'inline-certificate'")?;
    tls::check(&tls.min_version, &tls.max_version, &tls.cipher_suites)
}

pub(super) fn bound(entry: &BoundApiGateway) -> Verdict {
    items(&entry.listeners).iter().try_for_each(|listener| {
        references("certificate", &listener.certificates, &[Kind::InlineCertificate], "'inline-certificate'")?;
        references("route", &listener.routes, &[Kind::HttpRoute, Kind::TcpRoute], "one of 'http-route', or 'tcp-route'")
    })
}

fn references(noun: &str, references: &List<ResourceReference>, kinds: &[Kind], expected: &str) -> Verdict {
    for ResourceReference { kind, name, .. } in items(references) {
        require!(kinds.contains(kind), "unsupported {noun} kind: {}, must be {expected}", quoted_word(kind));
        require!(!name.is_empty(), "{noun} reference must have a name");
    }
    Ok(())
}

pub(super) fn tcp_route(entry: &TcpRoute) -> Verdict {
    require!(items(&entry.services).len() <= 1, "tcp-route currently only supports one service");
    parents(&entry.parents)?;
    meta(&entry.meta)?;
    each("Service", ", ", &entry.services, |service| newer::service(&service.rest))
}

pub(super) fn http_route(entry: &HttpRoute) -> Verdict {
    for host in items(&entry.hostnames) {
        require!(syntax::is_domain_name(host), "host {} must be a valid DNS hostname", quoted(host));
        require!(!host.contains(&b'*'), "host {} must not be a wildcard", quoted(host));
    }
    parents(&entry.parents)?;
    meta(&entry.meta)?;
    each("Rule", ", ", &entry.rules, |rule| each("Match", ", ", &rule.matches, request))?;
    newer::http_route(entry)?;
    syntax::bounded_regexes(items(&entry.rules).iter().flat_map(|rule| items(&rule.matches)).flat_map(patterns))
}

fn patterns(HttpMatch { query, headers, path, .. }: &HttpMatch) -> impl Iterator<Item = &GoStr> {
    let query = items(query).iter().filter(|it| it.matching == HttpQueryMatchType::RegularExpression);
    let headers = items(headers).iter().filter(|it| it.matching == HttpHeaderMatchType::RegularExpression);
    let path = (path.matching == HttpPathMatchType::RegularExpression).then_some(&path.value);
    query.map(|it| &it.value).chain(headers.map(|it| &it.value)).chain(path)
}

fn parents(parents: &List<ResourceReference>) -> Verdict {
    let mut seen = HashSet::new();
    for ResourceReference { kind, name, section_name, .. } in items(parents) {
        require!(*kind == Kind::ApiGateway, "unsupported parent kind: {}, must be 'api-gateway'", quoted_word(kind));
        require!(seen.insert((name, section_name)), "route parents must be unique");
    }
    Ok(())
}

fn request(request: &HttpMatch) -> Verdict {
    let method = &request.method;
    require!(HttpMatchMethod::KNOWN.contains(method), "Method contains an invalid method {}", quoted_word(method));
    each("Query", ", ", &request.query, |query| {
        require!(!query.name.is_empty(), "missing required Name field");
        require!(
            HttpQueryMatchType::KNOWN.contains(&query.matching),
            "match type should be one of present, exact, or regex"
        );
        operand(&query.value, query.matching == HttpQueryMatchType::RegularExpression)
    })?;
    each("Headers", ", ", &request.headers, |header| {
        require!(!header.name.is_empty(), "missing required Name field");
        require!(
            HttpHeaderMatchType::KNOWN.contains(&header.matching),
            "match type should be one of present, exact, prefix, suffix, or regex"
        );
        operand(&header.value, header.matching == HttpHeaderMatchType::RegularExpression)
    })?;
    path(&request.path).within("Path, ")
}

fn operand(value: &GoStr, is_regex: bool) -> Verdict {
    if is_regex { syntax::bounded_regex(value) } else { Ok(()) }
}

fn path(HttpPathMatch { matching, value, .. }: &HttpPathMatch) -> Verdict {
    match matching {
        HttpPathMatchType::Unknown(_) => Err(refusal!("match type should be one of exact, prefix, or regex")),
        HttpPathMatchType::RegularExpression => syntax::bounded_regex(value),
        _ if value.starts_with(b"/") => Ok(()),
        _ => Err(refusal!("{matching} type match doesn't start with '/': {}", quoted(value))),
    }
}
