//! The registration that `-register` makes for a gateway.
use std::net::{IpAddr, TcpListener};

use anyhow::{Context, Result, ensure};
use proconsul_discover::sockaddr::{Machine, expand};
use proconsul_types::internal::GoQuoted;
use serde_json::{Map, Value, json};

use super::{Arguments, xds_address::split_host_port};

const PORT_DEFAULT: u16 = 8443;

/// Address of a gateway. An empty host stands for the node's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    host: String,
    port: u16,
}

impl Default for Address {
    fn default() -> Self {
        Self { host: String::new(), port: PORT_DEFAULT }
    }
}

impl Address {
    /// Parses `HOST:PORT`, `:PORT` or an IP address, after expanding a go-sockaddr template.
    pub(super) fn parse(template: &str) -> Result<Self> {
        let text = if template.contains("{{") { expand(template, &Machine::read()?)? } else { template.to_owned() };
        let bare = text.strip_suffix(':').filter(|host| !host.contains(':'));
        if let Some(host) = bare.or(Some(&*text).filter(|host| host.parse::<IpAddr>().is_ok())) {
            return Ok(Self { host: host.to_owned(), port: PORT_DEFAULT });
        }
        let (host, port) = split_host_port(&text)?;
        Ok(Self { host: host.to_owned(), port })
    }

    /// Returns the host, or the loopback address if there is none, and the port.
    pub(super) fn or_loopback(self) -> (String, u16) {
        (if self.host.is_empty() { "127.0.0.1".to_owned() } else { self.host }, self.port)
    }

    /// True if the host is an address of this machine.
    fn is_local(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|ip| !ip.is_unspecified() && TcpListener::bind((ip, 0)).is_ok())
    }

    fn json(&self) -> Value {
        json!({"Address": self.host, "Port": self.port})
    }
}

/// Parses `NAME=HOST:PORT`.
pub(super) fn named_address(text: &str) -> Result<(String, Address)> {
    let (name, address) = text.split_once('=').context("write NAME=HOST:PORT")?;
    Ok((name.to_owned(), Address::parse(address)?))
}

/// Returns the body for `/v1/agent/service/register`.
pub(super) fn registration(flags: &Arguments, kind: &str, name: &str, id: &str) -> Result<Value> {
    let (lan, wan) = (flags.address.clone().unwrap_or_default(), flags.wan_address.clone().unwrap_or_default());
    let tagged = [("lan", &lan), ("wan", &wan)].into_iter().filter(|(_, address)| !address.host.is_empty());
    let tagged: Map<_, _> = tagged.map(|(tag, address)| (tag.to_owned(), address.json())).collect();
    let mut service =
        json!({"Kind": kind, "Name": name, "ID": id, "Address": lan.host, "Port": lan.port, "TaggedAddresses": tagged});
    if !flags.bind_address.is_empty() {
        let addresses: Map<_, _> =
            flags.bind_address.iter().map(|(name, address)| (name.clone(), address.json())).collect();
        service["Proxy"]["Config"] =
            json!({"envoy_gateway_no_default_bind": true, "envoy_gateway_bind_addresses": addresses});
    } else if lan.is_local() && wan.is_local() {
        service["Proxy"]["Config"] =
            json!({"envoy_gateway_no_default_bind": true, "envoy_gateway_bind_tagged_addresses": true});
    } else {
        ensure!(
            lan.host.is_empty() || lan.is_local(),
            "The LAN address {} will not be bindable: give an address of this machine, or use -bind-address",
            GoQuoted(&lan.host)
        );
    }
    if flags.expose_servers {
        service["Meta"] = json!({"consul-wan-federation": "1"});
    }
    // An API gateway has no listener until its config entry names one.
    if kind != "api-gateway" {
        let (host, port) = lan.or_loopback();
        service["Check"] = json!({
            "Name": format!("{kind} listening"),
            "TCP": if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
            "Interval": "10s",
            "DeregisterCriticalServiceAfter": flags.deregister_after_critical,
        });
    }
    Ok(service)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_lack_its_host_or_its_port() {
        for (text, expected) in [
            ("10.0.0.1:80", Some(("10.0.0.1", 80))),
            ("10.0.0.1", Some(("10.0.0.1", PORT_DEFAULT))),
            ("gateway.example:", Some(("gateway.example", PORT_DEFAULT))),
            (":80", Some(("", 80))),
            ("[::1]:80", Some(("::1", 80))),
            ("gateway.example", None),
            ("a:b", None),
        ] {
            let expected = expected.map(|(host, port)| Address { host: host.to_owned(), port });
            assert_eq!(Address::parse(text).ok(), expected, "{text}");
        }
    }
}
