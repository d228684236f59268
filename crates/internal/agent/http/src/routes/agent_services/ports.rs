//! The named ports in a registration, which Consul has since 1.22.
use proconsul_structs::service::{NodeService, ServiceDefinition, ServicePort};

use crate::json::{self, BodyError, Mode};

/// Decodes a registration. The released structure has no field for `Ports`, so they are attached to its `socket_path`, as in a
/// [`NodeService`].
pub(super) fn decode(body: &[u8]) -> Result<Box<ServiceDefinition>, BodyError> {
    let name = match json::decode(body, Mode::Strict) {
        Err(BodyError::UnknownField(name)) if name.eq_ignore_ascii_case("ports") => name,
        decoded => return decoded.map(Box::new),
    };
    let mut fields = json::parse(body)?;
    let Some(ports) = fields.as_object_mut().and_then(|fields| fields.shift_remove(&name)) else {
        return Err(BodyError::UnknownField(name));
    };
    let ports: Option<Vec<ServicePort>> = json::decode(ports.to_string().as_bytes(), Mode::Strict)?;
    let mut definition: Box<ServiceDefinition> = Box::new(json::decode(fields.to_string().as_bytes(), Mode::Strict)?);
    if let Some(ports) = ports.filter(|ports| !ports.is_empty()) {
        let mut carrier = NodeService { socket_path: definition.socket_path.clone(), ..NodeService::default() };
        carrier.set_ports(&ports).map_err(|_| BodyError::UnknownField(name))?;
        definition.socket_path = carrier.socket_path;
    }
    Ok(definition)
}
