//! Named ports of a service, which Consul added in 1.22. `NodeService` has no member for them, and keeps them among its preserved unknown
//! fields.

use std::collections::HashSet;

use proconsul_msgpack::{Carrier, EncodeError, GoStr, Verbatim, Wire, from_slice, to_vec};
use proconsul_types::{WireText, internal::GoQuoted};

use super::{NodeService, ServiceKind};

/// Name of the wire field that holds a service's named ports.
const PORTS: &str = "Ports";

/// One of the named ports of a service.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServicePort {
    /// The port's name, unique within the service.
    pub name: GoStr,
    /// The port number.
    pub port: i64,
    /// True for the default port, which is used when a client does not ask for a port by name.
    pub default: bool,
}

impl ServicePort {
    /// Creates a named port.
    pub fn new(name: impl Into<GoStr>, port: i64, default: bool) -> Self {
        Self { name: name.into(), port, default }
    }
}

impl NodeService {
    /// Returns the named ports; none for a service with a single [`port`](Self::port).
    pub fn ports(&self) -> Vec<ServicePort> {
        let kept = self.unknown_fields().get(PORTS);
        kept.and_then(|ports| from_slice(ports.as_bytes()).ok()).unwrap_or_default()
    }

    /// Sets the service's named ports.
    ///
    /// The struct has no member for them, so they are attached to the value of [`socket_path`](Self::socket_path) as an unknown field.
    /// Assigning a new socket path discards them, so assign it first.
    ///
    /// # Errors
    /// A name or the list is longer than MessagePack can express.
    pub fn set_ports(&mut self, ports: &[ServicePort]) -> Result<(), EncodeError> {
        let mut fields = self.unknown_fields().clone();
        fields.insert(GoStr::from_static(PORTS), Verbatim::from_encoding(to_vec(ports)?.into()));
        self.set_unknown_fields(fields);
        Ok(())
    }

    /// Returns the port to use when a client does not ask for one by name: the default named port, or else [`port`](Self::port).
    pub fn default_port(&self) -> i64 {
        self.ports().iter().find(|port| port.default).map_or(self.port, |port| port.port)
    }

    /// Validates the named ports as Consul 1.22 does, and appends any errors to `faults` with Consul's error texts.
    pub(super) fn check_ports(&self, faults: &mut Vec<WireText>) {
        let ports = self.ports();
        if ports.is_empty() {
            return;
        }
        if self.port != 0 && self.kind != ServiceKind::ConnectProxy {
            faults.push(WireText::other("Cannot set both Port and Ports"));
        }
        faults.extend(first_fault(&ports).map(WireText::other));
    }
}

fn first_fault(ports: &[ServicePort]) -> Option<String> {
    let mut names = HashSet::new();
    let of_one = ports.iter().find_map(|ServicePort { name, port, .. }| {
        if name.to_str_lossy().trim().is_empty() {
            Some("Ports.Name cannot be empty".to_owned())
        } else if *port <= 0 {
            Some("Ports.Port must be greater than zero".to_owned())
        } else {
            (!names.insert(name)).then(|| format!("Ports.Name {} has to be unique", GoQuoted(&name.to_str_lossy())))
        }
    });
    of_one.or_else(|| match ports.iter().filter(|port| port.default).count() {
        0 => Some("One of the Ports must be marked as Default".to_owned()),
        1 => None,
        _ => Some("Only one port can be marked as default".to_owned()),
    })
}
