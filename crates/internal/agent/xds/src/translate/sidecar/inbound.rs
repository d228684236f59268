//! Inbound traffic: the public listener terminates mTLS, enforces intentions, and forwards to the application's cluster.
use proconsul_envoy::{
    cluster::Cluster,
    core::TrafficDirection,
    listener::{Filter, Listener},
    network_filters::connection_limit::v3::ConnectionLimit,
    pack,
    route::RouteAction,
};
use proconsul_structs::{
    config_entry::UpstreamLimits,
    proxy::{MutualTlsMode, ProxyMode},
};

use super::transparent::matching_port;
use crate::{
    needs::Sidecar,
    translate::{
        Context, Messages, TranslateError,
        clusters::{circuit_breakers, static_cluster, use_downstream_protocol},
        endpoints::endpoint,
        hatches,
        instance::{REGISTERED_HOST, use_registered_port},
        jwt,
        listeners::{exact_balance, filter_chain, network_filter, original_destination},
        names::{LOCAL_APP_CLUSTER, PUBLIC_LISTENER},
        proxying::{Proxying, Routing},
        rbac::{Authorization, caller_metadata_filter, denying_filter},
        routes::{route_for_all, to_cluster},
        settings::Protocol,
        values::{milliseconds, pipe_address, socket_address},
    },
};

/// Adds the public listener, the application's cluster, and the clusters from which Envoy fetches the keys of JWT providers.
pub(super) fn add(context: &Context<'_>, needs: &Sidecar, out: &mut Messages) -> Result<(), TranslateError> {
    let Context { snapshot, settings, .. } = context;
    let authorization = Authorization::new(snapshot, &needs.intentions, needs.default_allow, &needs.inbound_bundles);
    let own = hatches::parse::<Listener>("envoy_public_listener_json", &settings.public_listener_json)?;
    let is_generated = own.is_none();
    let mut listener = match own {
        Some(mut own) => {
            authorization.enforce_in_custom_listener(&mut own, settings.protocol.is_http(), &context.warnings);
            own
        }
        None => public_listener(context, needs, &authorization)?,
    };
    let mtls = context.inbound_mtls(&needs.leaf, settings.protocol, &needs.inbound_bundles);
    for chain in listener.filter_chains.iter_mut().chain(&mut listener.default_filter_chain) {
        chain.transport_socket = Some(mtls.clone());
        context.limit_connection_age(&mut chain.filters);
    }
    if is_generated {
        admit_plaintext(context, &mut listener);
    }
    if needs.denies_all {
        let chains = listener.filter_chains.iter_mut().chain(&mut listener.default_filter_chain);
        chains.for_each(|chain| chain.filters.insert(0, denying_filter()));
    }
    out.listeners.push(listener);

    out.clusters.push(hatches::parse("envoy_local_cluster_json", &settings.local_cluster_json)?.unwrap_or_else(|| {
        let mut cluster = application_cluster(context, LOCAL_APP_CLUSTER, snapshot.proxy.local_service_port);
        if settings.protocol.is_http2() {
            use_downstream_protocol(&mut cluster);
        }
        cluster
    }));
    out.clusters.extend(jwt::clusters(&snapshot.jwt_providers, &context.warnings));
    Ok(())
}

/// The host at which inbound listeners bind.
pub(super) fn bind_host<'a>(context: &'a Context<'_>) -> &'a str {
    if context.settings.bind_address.is_empty() { REGISTERED_HOST } else { &context.settings.bind_address }
}

/// A cluster for one port of the application, or for its Unix socket if it has one.
pub(super) fn application_cluster(context: &Context<'_>, name: &str, port: i64) -> Cluster {
    let Context { snapshot, settings, .. } = context;
    let (host, path) = (&snapshot.proxy.local_service_address, &snapshot.proxy.local_service_socket_path);
    let address = match (path.is_empty(), host.is_empty()) {
        (false, _) => Some(pipe_address(&path.to_str_lossy(), 0)),
        (true, false) => socket_address(&host.to_str_lossy(), port),
        (true, true) => socket_address("127.0.0.1", port),
    };
    let limits = settings
        .max_inbound_connections
        .map(|limit| UpstreamLimits { max_connections: Some(limit), ..Default::default() });
    Cluster {
        circuit_breakers: limits.map(|limits| circuit_breakers(Some(&limits))),
        ..static_cluster(name, milliseconds(settings.local_connect_timeout_ms), vec![endpoint(address)])
    }
}

/// The public listener without TLS. Intentions apply to each request for HTTP protocols, and otherwise to each connection.
fn public_listener(
    context: &Context<'_>,
    needs: &Sidecar,
    authorization: &Authorization<'_>,
) -> Result<Listener, TranslateError> {
    let settings = &context.settings;
    let port = settings.bind_port.unwrap_or(0);
    let mut listener = context.listener(PUBLIC_LISTENER, bind_host(context), port, TrafficDirection::Inbound);
    if settings.bind_port.is_none() {
        use_registered_port(&mut listener);
    }
    let limit = settings.max_inbound_connections.map(connection_limit);
    let filters = if settings.protocol.is_http() {
        [None, limit, Some(connection_manager(context, needs, authorization)?)]
    } else {
        [
            Some(authorization.network_filter(&context.warnings)),
            limit,
            Some(context.tcp_proxy("", PUBLIC_LISTENER, LOCAL_APP_CLUSTER)),
        ]
    };
    listener.filter_chains = vec![filter_chain(None, filters.into_iter().flatten().collect(), None)];
    listener.connection_balance_config = exact_balance(settings.balances_inbound_exactly);
    Ok(listener)
}

fn connection_manager(
    context: &Context<'_>,
    needs: &Sidecar,
    authorization: &Authorization<'_>,
) -> Result<Filter, TranslateError> {
    let settings = &context.settings;
    let client_certificate =
        context.client_certificate_forwarding(&needs.inbound_bundles).filter(|_| settings.protocol != Protocol::Grpc);
    let forwards_certificates = client_certificate.is_some();
    let authorization = authorization.keeping_xfcc(forwards_certificates).verifying_tokens();
    authorization.warn(&context.warnings);
    let http_filters = [
        authorization.jwt_filter(&context.warnings),
        Some(authorization.http_filter(&context.warnings)),
        forwards_certificates.then(caller_metadata_filter),
    ];
    let action = RouteAction {
        timeout: settings.local_request_timeout_ms.map(milliseconds),
        idle_timeout: settings.local_idle_timeout_ms.map(milliseconds),
        ..to_cluster(LOCAL_APP_CLUSTER.to_owned())
    };
    context.proxy_filter(Proxying {
        protocol: settings.protocol,
        name: PUBLIC_LISTENER,
        routing: Routing::Route(Box::new(route_for_all(action))),
        route_name: PUBLIC_LISTENER,
        is_traced: true,
        http_filters: http_filters.into_iter().flatten().collect(),
        client_certificate,
        normalizes_requests: true,
        ..Default::default()
    })
}

fn connection_limit(limit: i64) -> Filter {
    let config = ConnectionLimit {
        stat_prefix: "inbound_connection_limit".to_owned(),
        max_connections: Some(limit.unsigned_abs()),
        ..Default::default()
    };
    network_filter("envoy.filters.network.connection_limit", pack(&config))
}

/// With `MutualTLSMode = "permissive"`, lets connections that were redirected from the application's own port pass as they are.
fn admit_plaintext(context: &Context<'_>, listener: &mut Listener) {
    let proxy = &context.snapshot.proxy;
    if proxy.mode == ProxyMode::Transparent
        && proxy.mutual_tls_mode == MutualTlsMode::Permissive
        && proxy.local_service_port > 0
    {
        let filter = context.tcp_proxy("permissive_", PUBLIC_LISTENER, LOCAL_APP_CLUSTER);
        listener.filter_chains.push(filter_chain(Some(matching_port(proxy.local_service_port)), vec![filter], None));
        listener.listener_filters.push(original_destination());
    }
}
