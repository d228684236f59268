//! Derives a sidecar proxy from the definition of its service.

use std::time::Duration;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    check::CheckType,
    service::{NodeService, ServiceDefinition, ServiceKind},
};

use super::{NewService, checks_of, fill, node_service, validate_meta};
use crate::RegistrationError::{self, Invalid};

/// Suffix of a sidecar's ID and of its default name.
const SUFFIX: &str = "-sidecar-proxy";
/// Interval of the default check of a sidecar's listener.
const LISTENER_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Appends the sidecar suffix to the ID or the name of a service.
pub(crate) fn sidecar_id(service_id: &[u8]) -> GoStr {
    [service_id, SUFFIX.as_bytes()].concat().into()
}

/// Completes a `sidecar_service` block with the fields of its parent, and validates it. Its port may still be zero.
pub(super) fn of(parent: &NewService, nested: &ServiceDefinition) -> Result<NewService, RegistrationError> {
    let checks = checks_of(nested, "Invalid check in sidecar_service")?;
    let mut service = node_service(nested)?;
    validate_meta(&service).map_err(|why| Invalid(format!("Invalid SidecarService: {why}")))?;
    inherit(&mut service, &parent.service);
    let port = if service.kind == ServiceKind::ConnectProxy { service.port.max(1) } else { service.port };
    NodeService { port, ..service.clone() }.validate().map_err(|why| Invalid(format!("Failed Validation: {why}")))?;
    let token = if nested.token.is_anonymous() { &parent.token } else { &nested.token }.clone();
    Ok(NewService { service, checks, token, central: None })
}

fn inherit(sidecar: &mut NodeService, parent: &NodeService) {
    sidecar.id = sidecar_id(&parent.id);
    sidecar.locally_registered_as_sidecar = true;
    if sidecar.kind == ServiceKind::Typical {
        sidecar.kind = ServiceKind::ConnectProxy;
    }
    fill(&mut sidecar.service, &sidecar_id(&parent.service));
    fill(&mut sidecar.address, &parent.address);
    let has_meta = |service: &NodeService| service.meta.as_ref().is_some_and(|meta| !meta.is_empty());
    if !has_meta(sidecar) && has_meta(parent) {
        sidecar.meta.clone_from(&parent.meta);
    }
    let has_tags = |service: &NodeService| service.tags.as_ref().is_some_and(|tags| !tags.is_empty());
    if !has_tags(sidecar) && has_tags(parent) {
        sidecar.tags.clone_from(&parent.tags);
    }
    if sidecar.locality.is_none() {
        sidecar.locality.clone_from(&parent.locality);
    }

    let proxy = &mut sidecar.proxy;
    fill(&mut proxy.destination_service_name, &parent.service);
    fill(&mut proxy.destination_service_id, &parent.id);
    let has_address = !proxy.local_service_address.is_empty() && proxy.local_service_port > 0;
    if has_address || !proxy.local_service_socket_path.is_empty() {
        return;
    }
    if parent.socket_path.is_empty() {
        fill(&mut proxy.local_service_address, &"127.0.0.1".into());
        if proxy.local_service_port < 1 {
            proxy.local_service_port = parent.default_port();
        }
    } else {
        proxy.local_service_socket_path.set_text(parent.socket_path.clone());
    }
}

/// Returns the checks of a sidecar that defines none: its listener accepts connections, and its service is healthy.
pub(crate) fn default_sidecar_checks(sidecar: &NodeService) -> Vec<CheckType> {
    let host = if sidecar.address.is_empty() { &sidecar.proxy.local_service_address } else { &sidecar.address };
    let port = sidecar.port;
    let tcp = if host.contains(&b':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let parent = GoStr::from(sidecar.id.strip_suffix(SUFFIX.as_bytes()).unwrap_or(&sidecar.id));
    vec![
        CheckType {
            name: "Connect Sidecar Listening".into(),
            tcp: tcp.into(),
            interval: LISTENER_CHECK_INTERVAL.into(),
            ..CheckType::default()
        },
        CheckType {
            name: format!("Connect Sidecar Aliasing {parent}").into(),
            alias_service: parent,
            ..CheckType::default()
        },
    ]
}
