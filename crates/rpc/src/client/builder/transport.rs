//! Selects how a client connects: directly, through an HTTP proxy, with a custom connector, or in memory.
use std::{future::ready, io, sync::Weak};

use futures_util::FutureExt;
use proconsul_router::Io;

use super::ClientBuilder;
#[cfg(feature = "http-proxy")]
use crate::client::dial::proxy::{Proxy, ProxySetting};
use crate::{
    BuildError,
    client::target::{Scheme, Target},
};

#[cfg(feature = "http-proxy")]
impl ClientBuilder {
    /// Connects to all servers through an HTTP proxy, with the method CONNECT, as in gRFC A1. Requires the feature
    /// `http-proxy`.
    ///
    /// `url` is `http://host:port`, or `http://user:password@host:port` for Basic authentication. Percent-encode reserved characters in the
    /// password. The credentials are sent to the proxy unencrypted. They never appear in errors or logs.
    ///
    /// The proxy resolves the servers' names, so each name counts as one server. TLS is end-to-end between the client and the server. If
    /// the proxy refuses the tunnel, calls fail with `NotRun` and the proxy's status. Unix sockets and in-memory servers are reached
    /// directly.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().servers(["shop.example:7000"]).http_proxy("http://proxy.internal:3128");
    /// ```
    pub fn http_proxy(self, url: impl Into<String>) -> Self {
        Self { proxy: Some(ProxySetting::Url(url.into())), ..self }
    }

    /// Like [`http_proxy`](Self::http_proxy), but [`build`](Self::build) takes the URL from `HTTPS_PROXY`, or else from `ALL_PROXY`, even
    /// for servers without TLS.
    ///
    /// If neither variable is set, the client connects directly. A client ignores these variables unless you call this method.
    ///
    /// The variables are interpreted as in Go, and their names may also be in lower case. `NO_PROXY` is a comma-separated list of servers
    /// to connect to directly. An entry is a domain (which includes its subdomains), `*.domain` or an IP address, each with an optional
    /// `:port`; a network such as `10.0.0.0/8`; or `*` for all servers. `localhost` and loopback addresses never use the proxy.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().servers(["shop.example:7000"]).http_proxy_from_env();
    /// ```
    pub fn http_proxy_from_env(self) -> Self {
        Self { proxy: Some(ProxySetting::Environment), ..self }
    }

    /// Parses the proxy setting and passes it to the dialler. It fails early if the proxy cannot be used for one of the configured servers.
    fn load_proxy(&mut self) -> Result<(), BuildError> {
        let Some(setting) = self.proxy.take() else { return Ok(()) };
        if self.open.is_some() || self.dialler.tunnel.is_some() {
            let why =
                "`connect_with` and `connect_with_name` make the connections themselves: use only one way to connect";
            return Err(BuildError::Proxy(why.into()));
        }
        let proxy = Proxy::new(setting)?;
        for target in self.names.iter().filter_map(|name| Target::parse(name).ok()) {
            proxy.of(target).map_err(|error| BuildError::Proxy(error.to_string()))?;
        }
        self.dialler.proxy = Some(proxy);
        Ok(())
    }
}

impl ClientBuilder {
    /// Checks that at most one transport is configured.
    ///
    /// If the client has both TLS and a `connect_with` connector, the connector becomes the dialler's tunnel, so that the TLS handshake
    /// runs over the stream that the connector returns.
    pub(super) fn choose_transport(&mut self) -> Result<(), BuildError> {
        let is_in_memory = !self.in_memory.is_empty();
        let ways =
            [is_in_memory, self.open.is_some(), self.dialler.tunnel.is_some(), self.first_with(Scheme::Unix).is_some()];
        if ways.into_iter().filter(|is_used| *is_used).count() > 1 || is_in_memory && self.dialler.has_tls() {
            return Err(BuildError::TwoTransports);
        }
        #[cfg(feature = "http-proxy")]
        self.load_proxy()?;
        if let Some(open) = self.open.take_if(|_| self.dialler.has_tls()) {
            self.dialler.tunnel = Some(Box::new(move |_, address, route| open(address, route)));
        }
        Ok(())
    }

    /// Installs a connector for the in-memory servers. `Discovery::add_in_memory` gives each of them a placeholder address, whose port is
    /// the server's position in the list, counted from 1.
    pub(super) fn join_in_memory(&mut self) {
        let ports = std::mem::take(&mut self.in_memory);
        if ports.is_empty() {
            return;
        }
        self.open = Some(Box::new(move |address, route| {
            let port = ports.get(usize::from(address.port()).wrapping_sub(1)).and_then(Weak::upgrade);
            let joined = port.ok_or(io::ErrorKind::ConnectionRefused.into()).and_then(|port| port.join(route));
            ready(joined.map(|io| Box::new(io) as Box<dyn Io>)).boxed()
        }));
    }

    /// Decides whether the client uses TLS, and loads its certificates. A client uses TLS either for all servers or for none, so that no
    /// call is sent in plaintext by mistake.
    pub(super) fn load_certificates(&mut self) -> Result<(), BuildError> {
        #[cfg(feature = "tls")]
        {
            let implied = self.first_with(Scheme::Https).map(|_| crate::Certificates::system_roots());
            self.dialler.tls = self.certificates.take().or(implied).map(crate::Certificates::for_client).transpose()?;
        }
        let (excluded, why) = if self.dialler.has_tls() {
            (Scheme::Http, "is in clear, and this client uses TLS: write https://, or use a second client")
        } else {
            (Scheme::Https, "needs TLS: turn on the feature `tls` of proconsul-rpc")
        };
        self.first_with(excluded).map_or(Ok(()), |url| Err(BuildError::Certificates(format!("{url} {why}").into())))
    }

    fn first_with(&self, scheme: Scheme) -> Option<&String> {
        self.names.iter().find(|name| Target::parse(name).is_ok_and(|target| target.scheme == scheme))
    }
}
