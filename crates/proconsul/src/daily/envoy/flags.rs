//! The command line of `proconsul connect envoy`.
use std::{env, ffi::OsString};

use anyhow::{Result, bail, ensure};
use clap::Args;

use super::gateway::{Address, named_address};
use crate::api::QueryFlags;

/// Default of `-admin-access-log-path`.
pub(super) const NO_ACCESS_LOG: &str = "/dev/null";

pub(crate) const HELP: &str = "\
The token needs service:write on the service that a sidecar stands for, or on the gateway's name.

Examples:
  proconsul connect envoy -sidecar-for web
  proconsul connect envoy -sidecar-for web -bootstrap > bootstrap.json
  proconsul connect envoy -gateway mesh -register -address 10.0.0.5:8443 -- --log-level debug";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// ID of the proxy's registration. Default: CONNECT_PROXY_ID.
    #[arg(long, value_name = "ID")]
    proxy_id: Option<String>,
    /// ID of the service instance whose only sidecar this is. Default: CONNECT_SIDECAR_FOR.
    #[arg(long, value_name = "ID")]
    sidecar_for: Option<String>,
    /// Catalog node of a proxy that is not registered at the agent. Needs -proxy-id.
    #[arg(long, value_name = "NAME")]
    pub(super) node_name: Option<String>,
    /// Run a gateway: api, ingress, mesh or terminating.
    #[arg(long, value_name = "KIND")]
    gateway: Option<String>,
    /// Older form of -gateway mesh.
    #[arg(long)]
    mesh_gateway: bool,
    /// Print the bootstrap, and do not start Envoy. It contains the token.
    #[arg(long)]
    pub(super) bootstrap: bool,
    /// Envoy's program. Default: envoy in PATH.
    #[arg(long, value_name = "FILE")]
    pub(super) envoy_binary: Option<String>,
    /// Do not ask Envoy for its version.
    #[arg(long)]
    pub(super) ignore_envoy_compatibility: bool,
    /// Address of Envoy's admin listener. Whoever reaches it can read the proxy's private key.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:19000")]
    pub(super) admin_bind: String,
    /// Access log of the admin listener. Deprecated: use AccessLogs of proxy-defaults.
    #[arg(long, value_name = "FILE", default_value = NO_ACCESS_LOG)]
    pub(super) admin_access_log_path: String,
    /// Ignore the envoy_* keys in the proxy's Config.
    #[arg(long)]
    pub(super) no_central_config: bool,
    /// The agent's gRPC port: HOST:PORT, http://, https:// or unix://PATH. Default: CONSUL_GRPC_ADDR, or what the agent reports.
    #[arg(long, value_name = "ADDRESS")]
    grpc_addr: Option<String>,
    /// CA certificates that Envoy verifies the gRPC port with (PEM). Default: CONSUL_GRPC_CACERT, or -ca-file.
    #[arg(long, value_name = "FILE")]
    grpc_ca_file: Option<String>,
    /// Directory of such certificates. Default: CONSUL_GRPC_CAPATH, or -ca-path.
    #[arg(long, value_name = "DIR")]
    grpc_ca_path: Option<String>,
    /// Register the gateway at the agent first.
    #[arg(long)]
    pub(super) register: bool,
    /// Name of the gateway's service. Default: its kind, such as mesh-gateway.
    #[arg(long, value_name = "NAME")]
    pub(super) service: Option<String>,
    /// LAN address of the gateway; may be a go-sockaddr template.
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse)]
    pub(super) address: Option<Address>,
    /// WAN address of the gateway.
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse)]
    pub(super) wan_address: Option<Address>,
    /// Address that the gateway listens on, in place of the default; may be repeated.
    #[arg(long, value_name = "NAME=HOST:PORT", value_parser = named_address)]
    pub(super) bind_address: Vec<(String, Address)>,
    /// Let this mesh gateway carry the WAN federation of the servers. Needs -register.
    #[arg(long)]
    pub(super) expose_servers: bool,
    /// Time after which a gateway whose check fails is deregistered.
    #[arg(long, value_name = "DURATION", default_value = "6h")]
    pub(super) deregister_after_critical: String,
    /// Host of a listener that serves Envoy's /ready.
    #[arg(long, value_name = "HOST")]
    envoy_ready_bind_address: Option<String>,
    /// Port of that listener.
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    envoy_ready_bind_port: u16,
    /// Leave out the metric tags that consul.destination.* has replaced.
    #[arg(long)]
    pub(super) omit_deprecated_tags: bool,
    /// Port that the listener of envoy_prometheus_bind_addr asks, in place of Envoy's admin port.
    #[arg(long, value_name = "PORT")]
    pub(super) prometheus_backend_port: Option<String>,
    /// Path of the metrics on that listener.
    #[arg(long, value_name = "PATH", default_value = "/metrics")]
    pub(super) prometheus_scrape_path: String,
    /// CA certificates for TLS on that listener.
    #[arg(long, value_name = "FILE")]
    pub(super) prometheus_ca_file: Option<String>,
    /// Directory of such certificates.
    #[arg(long, value_name = "DIR")]
    pub(super) prometheus_ca_path: Option<String>,
    /// Certificate of that listener.
    #[arg(long, value_name = "FILE")]
    pub(super) prometheus_cert_file: Option<String>,
    /// Key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub(super) prometheus_key_file: Option<String>,
    /// Accepted for Consul's scripts; has no effect.
    #[arg(long, value_name = "VERSION")]
    envoy_version: Option<String>,
    /// Accepted for Consul's scripts; has no effect.
    #[arg(long)]
    enable_config_gen_logging: bool,
    #[command(flatten)]
    pub(super) http: QueryFlags,
    /// Arguments for Envoy, after `--`.
    #[arg(value_name = "ENVOY_ARGUMENT")]
    pub(super) for_envoy: Vec<OsString>,
}

/// Returns the value of a flag. As in Go, an empty value is no value.
pub(super) fn given(flag: &Option<String>) -> Option<&str> {
    flag.as_deref().filter(|value| !value.is_empty())
}

/// Returns the value of a flag, or of its environment variable if the flag is absent.
pub(super) fn flag_or_variable(flag: &Option<String>, variable: &str) -> Option<String> {
    flag.clone().or_else(|| env::var(variable).ok()).filter(|value| !value.is_empty())
}

impl Arguments {
    pub(super) fn proxy_id(&self) -> Option<String> {
        flag_or_variable(&self.proxy_id, "CONNECT_PROXY_ID")
    }

    pub(super) fn sidecar_for(&self) -> Option<String> {
        flag_or_variable(&self.sidecar_for, "CONNECT_SIDECAR_FOR")
    }

    pub(super) fn grpc_address(&self) -> Option<String> {
        flag_or_variable(&self.grpc_addr, "CONSUL_GRPC_ADDR")
    }

    /// Returns the file and the directory of CA certificates that are given for gRPC alone.
    pub(super) fn grpc_ca(&self) -> (Option<String>, Option<String>) {
        (
            flag_or_variable(&self.grpc_ca_file, "CONSUL_GRPC_CACERT"),
            flag_or_variable(&self.grpc_ca_path, "CONSUL_GRPC_CAPATH"),
        )
    }

    /// Returns the service kind of the gateway, or `None` for a sidecar.
    pub(super) fn gateway_kind(&self) -> Result<Option<&'static str>> {
        Ok(Some(match (given(&self.gateway), self.mesh_gateway) {
            (None, false) => return Ok(None),
            (Some(_), true) => {
                bail!("The mesh-gateway flag is deprecated and cannot be used alongside the gateway flag")
            }
            (Some("mesh") | None, _) => "mesh-gateway",
            (Some("api"), _) => "api-gateway",
            (Some("ingress"), _) => "ingress-gateway",
            (Some("terminating"), _) => "terminating-gateway",
            _ => bail!("Gateway must be one of: api, terminating, mesh, or ingress"),
        }))
    }

    /// Rejects flags that contradict each other.
    pub(super) fn check(&self) -> Result<()> {
        let has_node = given(&self.node_name).is_some();
        ensure!(!has_node || self.proxy_id().is_some(), "'-node-name' requires '-proxy-id'");
        ensure!(!(has_node && self.register), "'-register' cannot be used with '-node-name'");
        if self.expose_servers {
            ensure!(
                self.gateway_kind()? == Some("mesh-gateway"),
                "'-expose-servers' can only be used for mesh gateways"
            );
            ensure!(self.register, "'-expose-servers' requires '-register'");
        }
        let ca = given(&self.prometheus_ca_file).or(given(&self.prometheus_ca_path));
        let parts = [ca, given(&self.prometheus_cert_file), given(&self.prometheus_key_file)];
        ensure!(
            parts.iter().all(Option::is_some) || parts.iter().all(Option::is_none),
            "TLS for Prometheus needs -prometheus-cert-file, -prometheus-key-file, and -prometheus-ca-file or -prometheus-ca-path"
        );
        Ok(())
    }

    /// Returns where `/ready` is served. An ingress gateway serves it on its registered port, which its check dials.
    pub(super) fn ready_address(&self, kind: Option<&str>) -> Option<(String, u16)> {
        if let Some(host) = given(&self.envoy_ready_bind_address).filter(|_| self.envoy_ready_bind_port != 0) {
            return Some((host.to_owned(), self.envoy_ready_bind_port));
        }
        (kind == Some("ingress-gateway")).then(|| self.address.clone().unwrap_or_default().or_loopback())
    }
}
