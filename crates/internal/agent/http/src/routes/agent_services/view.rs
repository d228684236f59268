//! A service as the agent's routes show it: `AgentService` of Go's API package, which differs from the catalog's structure.
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    proxy::{AccessLogsConfig, ConnectProxyConfig, ExposePath, MeshGatewayConfig, TransparentProxyConfig, Upstream},
    service::{NodeService, ServiceAddress, ServiceKind, ServicePort},
};

use super::content::{
    Content::{self, Nil, Struct, Text},
    always, optional,
};

static EMPTY: GoStr = GoStr::EMPTY;

pub(super) fn service<'a>(service: &'a NodeService, datacenter: &'a GoStr) -> Content<'a> {
    service_with_hash(service, datacenter, &EMPTY)
}

/// Returns the `ContentHash` of a service, in hexadecimal.
pub(super) fn content_hash(of: &NodeService) -> String {
    format!("{:x}", service(of, &EMPTY).hash())
}

pub(super) fn service_with_hash<'a>(service: &'a NodeService, datacenter: &'a GoStr, hash: &'a GoStr) -> Content<'a> {
    let (passing, warning) = service.weights.map_or((1, 1), |weights| (weights.passing.max(1), weights.warning));
    let is_proxy = service.kind == ServiceKind::ConnectProxy || service.kind.is_gateway();
    let native = || Struct("AgentServiceConnect", vec![optional("Native", true), optional("SidecarService", Nil)]);
    let locality = service.locality.as_ref();
    let locality = locality.map(|it| Struct("Locality", vec![always("Region", &it.region), always("Zone", &it.zone)]));
    let mut fields = vec![
        optional("Kind", word(&service.kind)),
        always("ID", &service.id),
        always("Service", &service.service),
        always("Tags", Content::list(&service.tags, Content::from)),
        always("Meta", Content::map(&service.meta, Content::from)),
        always("Port", service.default_port()),
        always("Address", &service.address),
        optional("SocketPath", &service.socket_path),
        optional("TaggedAddresses", Content::map(&service.tagged_addresses, address)),
        always("Weights", Struct("AgentWeights", vec![always("Passing", passing), always("Warning", warning)])),
        always("EnableTagOverride", service.enable_tag_override),
        optional("CreateIndex", 0),
        optional("ModifyIndex", 0),
        optional("ContentHash", hash),
        optional("Proxy", is_proxy.then(|| proxy(&service.proxy))),
        optional("Connect", service.connect.native.then(native)),
        optional("PeerName", ""),
        optional("Datacenter", datacenter).unhashed(),
        optional("Locality", locality).unhashed(),
    ];
    // Consul 1.21 does not have the field, so a service without named ports keeps its hash.
    let ports: Vec<_> = service.ports().iter().map(named_port).collect();
    fields.extend((!ports.is_empty()).then(|| always("Ports", Content::List(ports))));
    Struct("AgentService", fields)
}

fn named_port(port: &ServicePort) -> Content<'static> {
    Struct(
        "ServicePort",
        vec![always("Name", word(&port.name)), always("Port", port.port), always("Default", port.default)],
    )
}

/// A word of a closed set, such as a service's kind.
fn word(word: &impl ToString) -> Content<'static> {
    Text(word.to_string().into())
}

fn address(address: &ServiceAddress) -> Content<'_> {
    Struct("ServiceAddress", vec![always("Address", &address.address), always("Port", address.port)])
}

fn proxy(proxy: &ConnectProxyConfig) -> Content<'_> {
    let expose =
        vec![optional("Checks", proxy.expose.checks), optional("Paths", Content::list(&proxy.expose.paths, path))];
    let fields = vec![
        // Consul never shows the extensions here.
        optional("EnvoyExtensions", Content::List(Vec::new())),
        optional("DestinationServiceName", &proxy.destination_service_name),
        optional("DestinationServiceID", &proxy.destination_service_id),
        optional("LocalServiceAddress", &proxy.local_service_address),
        optional("LocalServicePort", proxy.local_service_port),
        optional("LocalServiceSocketPath", &proxy.local_service_socket_path),
        optional("Mode", word(&proxy.mode)),
        optional("TransparentProxy", transparent_proxy(proxy.transparent_proxy)),
        optional("Config", Content::map(&proxy.config, Content::from)),
        optional("Upstreams", Content::list(&proxy.upstreams, upstream)),
        always("MeshGateway", mesh_gateway(&proxy.mesh_gateway)),
        always("Expose", Struct("ExposeConfig", expose)),
        optional("AccessLogs", access_logs(&proxy.access_logs)),
    ];
    Struct("AgentServiceConnectProxyConfig", fields)
}

fn upstream(upstream: &Upstream) -> Content<'_> {
    let fields = vec![
        optional("DestinationType", &upstream.destination_type),
        optional("DestinationPartition", &upstream.destination_partition),
        optional("DestinationNamespace", &upstream.destination_namespace),
        optional("DestinationPeer", &upstream.destination_peer),
        always("DestinationName", &upstream.destination_name),
        optional("Datacenter", &upstream.datacenter),
        optional("LocalBindAddress", &upstream.local_bind_address),
        optional("LocalBindPort", upstream.local_bind_port),
        optional("LocalBindSocketPath", &upstream.local_bind_socket_path),
        optional("LocalBindSocketMode", &upstream.local_bind_socket_mode),
        optional("Config", Content::map(&upstream.config, Content::from)),
        always("MeshGateway", mesh_gateway(&upstream.mesh_gateway)),
        // Consul never shows it here.
        optional("CentrallyConfigured", false),
    ];
    Struct("Upstream", fields)
}

fn mesh_gateway(config: &MeshGatewayConfig) -> Content<'_> {
    Struct("MeshGatewayConfig", vec![optional("Mode", word(&config.mode))])
}

fn path(path: &ExposePath) -> Content<'_> {
    let fields = vec![
        optional("ListenerPort", path.listener_port),
        optional("Path", &path.path),
        optional("LocalPathPort", path.local_path_port),
        optional("Protocol", &path.protocol),
        always("ParsedFromCheck", path.parsed_from_check),
    ];
    Struct("ExposePath", fields)
}

fn transparent_proxy(config: TransparentProxyConfig) -> Option<Content<'static>> {
    let fields = vec![
        optional("OutboundListenerPort", config.outbound_listener_port),
        optional("DialedDirectly", config.dialed_directly),
    ];
    (config != TransparentProxyConfig::default()).then_some(Struct("TransparentProxyConfig", fields))
}

fn access_logs(config: &AccessLogsConfig) -> Option<Content<'_>> {
    let fields = vec![
        optional("Enabled", config.enabled),
        optional("DisableListenerLogs", config.disable_listener_logs),
        optional("Type", word(&config.sink)),
        optional("Path", &config.path),
        optional("JSONFormat", &config.json_format),
        optional("TextFormat", &config.text_format),
    ];
    (*config != AccessLogsConfig::default()).then_some(Struct("AccessLogsConfig", fields))
}
