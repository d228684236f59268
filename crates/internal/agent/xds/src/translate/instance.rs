//! A sidecar's inbound listeners, translated once for all instances of its service.
//!
//! Such a listener is built with placeholders for the registered address and port, and so passes through the extensions. It is then
//! encoded without its name and address. Binding it to an instance puts these two fields in front of the other bytes, which gives the
//! same bytes as encoding the whole listener, because they are the fields 1 and 2.
use std::fmt;

use proconsul_envoy::{
    TopLevel,
    core::{Address, SocketAddress, address, socket_address::PortSpecifier},
    listener::Listener,
};

use crate::{Resource, ResourceType};

/// Stands for the sidecar's registered address. Envoy accepts only IP addresses in listeners, so no real listener has this host.
pub(super) const REGISTERED_HOST: &str = "registered-address.invalid";
/// Stands for the sidecar's registered port. It is beyond the range of ports.
const REGISTERED_PORT: u32 = u32::MAX;
/// Stands for the registered port at the end of a listener's name.
const PORT_IN_NAME: &str = ":registered-port.invalid";

/// A listener whose name or address has a placeholder.
#[derive(Clone)]
pub(super) struct UnboundListener {
    name: String,
    address: Option<Address>,
    /// The encoding of all other fields, which may contain a private key.
    rest: Vec<u8>,
}

/// Replaces the port of a listener, in its address and at the end of its name, by the placeholder for the registered port.
pub(super) fn use_registered_port(listener: &mut Listener) {
    listener.name.truncate(listener.name.rfind(':').unwrap_or(0));
    listener.name.push_str(PORT_IN_NAME);
    if let Some(socket) = socket_mut(&mut listener.address) {
        socket.port_specifier = Some(PortSpecifier::PortValue(REGISTERED_PORT));
    }
}

/// Returns whether a listener has a placeholder. An extension may have replaced some listeners.
pub(super) fn is_unbound(listener: &Listener) -> bool {
    let in_address = socket_mut(&mut listener.address.clone()).is_some_and(|socket| {
        socket.address == REGISTERED_HOST || socket.port_specifier == Some(PortSpecifier::PortValue(REGISTERED_PORT))
    });
    in_address || listener.name.contains(REGISTERED_HOST) || listener.name.ends_with(PORT_IN_NAME)
}

/// Replaces the placeholders in a listener's name, or in a text that contains such names.
pub(crate) fn bind_names(text: &str, host: &str, port: i64) -> String {
    text.replace(PORT_IN_NAME, &format!(":{port}")).replace(REGISTERED_HOST, or_any(host))
}

fn or_any(host: &str) -> &str {
    if host.is_empty() { "0.0.0.0" } else { host }
}

impl UnboundListener {
    pub(super) fn new(mut listener: Listener) -> Self {
        let (name, address) = (std::mem::take(&mut listener.name), listener.address.take());
        Self { name, address, rest: listener.to_bytes() }
    }

    /// Returns the listener of the sidecar that is registered with this address and port. Without an address it binds to 0.0.0.0.
    pub(super) fn bind(&self, host: &str, port: i64) -> Resource {
        let (name, host) = (bind_names(&self.name, host, port), or_any(host));
        let mut address = self.address.clone();
        if let Some(socket) = socket_mut(&mut address) {
            if socket.address == REGISTERED_HOST {
                host.clone_into(&mut socket.address);
            }
            if socket.port_specifier == Some(PortSpecifier::PortValue(REGISTERED_PORT)) {
                socket.port_specifier = u16::try_from(port).ok().map(|port| PortSpecifier::PortValue(port.into()));
            }
        }
        let mut bytes = Listener { name, address, ..Default::default() }.to_bytes();
        bytes.extend_from_slice(&self.rest);
        Resource::from_encoded(ResourceType::Listener, &bytes)
    }
}

impl fmt::Debug for UnboundListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("UnboundListener").field(&self.name).finish()
    }
}

fn socket_mut(address: &mut Option<Address>) -> Option<&mut SocketAddress> {
    match address.as_mut()?.address.as_mut()? {
        address::Address::SocketAddress(socket) => Some(socket),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::translate::{listeners::tls_inspector, values::socket_address};

    fn listener(host: &str, port: i64) -> Listener {
        let (name, address) = (format!("public_listener:{host}:{port}"), socket_address(host, port));
        Listener { name, address, listener_filters: vec![tls_inspector()], traffic_direction: 1, ..Default::default() }
    }

    #[test]
    fn binding_gives_the_bytes_of_the_whole_listener() {
        // The host and port of the settings, the registered address, and the result.
        let cases = [
            ((REGISTERED_HOST, None), "10.0.0.1", ("10.0.0.1", 21000)),
            ((REGISTERED_HOST, None), "", ("0.0.0.0", 21000)),
            ((REGISTERED_HOST, Some(80)), "fd00::1", ("fd00::1", 80)),
            (("::", None), "10.0.0.1", ("::", 21000)),
        ];
        for ((host, port), registered, expected) in cases {
            let mut unbound = listener(host, port.unwrap_or(0));
            if port.is_none() {
                use_registered_port(&mut unbound);
            }
            assert!(is_unbound(&unbound));
            let whole = listener(expected.0, expected.1);
            assert!(!is_unbound(&whole));
            assert_eq!(UnboundListener::new(unbound).bind(registered, 21000).message(), whole.to_bytes());
        }
    }
}
