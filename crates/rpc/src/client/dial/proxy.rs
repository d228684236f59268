//! Connects through an HTTP proxy with `CONNECT`. The proxy environment variables are interpreted as in grpc-go.
//!
//! A proxy's URL may hold a password. So no error quotes the URL, and [`Intercept::uri`] is shown only after [`parse`]
//! has made sure that it has no part of the credentials.
use std::{env, io};

use hyper::{StatusCode, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use proconsul_http_client::{
    TunnelError, open_tunnel,
    proxy::{NoProxy, variable},
};
use proconsul_router::{ErrorChain, Io};

use super::{Dialler, Scheme, Target};
use crate::BuildError;

const URL_FORM: &str =
    "http://host:port or http://user:password@host:port, with @ : / ? # % in a password percent-encoded";

/// The environment variables that name the proxy, in order of precedence. A `CONNECT` tunnel carries any protocol, so `HTTPS_PROXY` applies
/// to plaintext servers too.
const VARIABLES: [&str; 2] = ["HTTPS_PROXY", "ALL_PROXY"];

/// The user's choice of a proxy.
pub(in crate::client) enum ProxySetting {
    Url(String),
    Environment,
}

/// Decides which servers are reached through which proxy.
pub(in crate::client) struct Proxy {
    /// The proxy to use, or `None` if the environment does not name a proxy.
    proxy: Option<Intercept>,
    /// The `NO_PROXY` exceptions, or `None` if the user has set the proxy's URL explicitly, in which case the proxy applies to all servers.
    no_proxy: Option<NoProxy>,
}

impl Proxy {
    /// Reads the proxy configuration. A malformed URL is an error, because the client would otherwise silently bypass its proxy.
    pub(in crate::client) fn new(setting: ProxySetting) -> Result<Self, BuildError> {
        let environment = |name: &str| env::var(name).ok();
        let (named, no_proxy) = match setting {
            ProxySetting::Url(url) => (Some(("its URL".to_owned(), url)), None),
            ProxySetting::Environment => {
                (VARIABLES.into_iter().find_map(|name| variable(environment, name)), Some(NoProxy::read(environment)))
            }
        };
        let parsed = |(name, url): (String, String)| {
            parse(&url).ok_or_else(|| BuildError::Proxy(format!("{name} is malformed: write it as {URL_FORM}")))
        };
        Ok(Self { proxy: named.map(parsed).transpose()?, no_proxy })
    }

    /// Returns the proxy to use for a server, or `None` if the client connects to that server directly.
    pub(in crate::client) fn of(&self, target: Target<'_>) -> io::Result<Option<Intercept>> {
        if target.scheme == Scheme::Unix {
            return Ok(None);
        }
        let uri = format!("https://{}", target.host_and_port()).parse::<Uri>().unwrap_or_default();
        let Some((host, port @ 1..)) = uri.host().zip(uri.port_u16()) else {
            return Err(io::Error::other(format!("the server {:?} is not of the form host:port", target.place)));
        };
        let is_direct = self.no_proxy.as_ref().is_some_and(|no_proxy| no_proxy.covers(host, port));
        match self.proxy.as_ref().filter(|_| !is_direct) {
            Some(proxy) if proxy.uri().scheme_str() != Some("http") => Err(io::Error::other(format!(
                "{} is not supported: use a proxy whose URL begins with http://, which still carries TLS to the server",
                proxy.uri()
            ))),
            proxy => Ok(proxy.cloned()),
        }
    }
}

/// Parses a proxy's URL into its address and its credentials. Returns `None` if the URL is malformed.
fn parse(url: &str) -> Option<Intercept> {
    let proxy = Matcher::builder().https(url).build_strict().ok()?.intercept(&Uri::from_static("https://server"))?;
    let (uri, authority) = (proxy.uri(), proxy.uri().authority()?.as_str());
    // If a password has an unescaped reserved character, or the host is missing, part of the credentials is parsed as the proxy's address.
    // Reject such a URL, because error messages show the address.
    let follows_credentials = url.split_once('@').is_none_or(|(_, rest)| rest.trim_end_matches('/') == authority);
    let has_valid_port = uri.port_u16().is_some() || uri.host() == Some(authority);
    (follows_credentials && has_valid_port && !authority.contains('@') && uri.host() != Some("")).then_some(proxy)
}

/// Returns the proxy's `host:port`.
pub(super) fn address_of(proxy: &Intercept) -> String {
    format!("{}:{}", proxy.uri().host().unwrap_or_default(), proxy.uri().port_u16().unwrap_or(80))
}

impl Dialler {
    /// Returns a byte stream to `server`, which is `host:port`. The proxy resolves that host.
    pub(super) async fn through_proxy(&self, proxy: &Intercept, server: &str) -> io::Result<Box<dyn Io>> {
        let address = address_of(proxy);
        let failed = |what: String| io::Error::other(format!("the proxy {address} {what}"));
        let tcp = self.connect_tcp(address.as_str()).await;
        let tcp =
            tcp.map_err(|error| failed(format!("cannot be reached: {error} (check the proxy's host and port)")))?;
        match open_tunnel(tcp, server, proxy.basic_auth().cloned()).await {
            Ok(tunnel) => Ok(Box::new(tunnel)),
            Err(TunnelError::Refused(status)) => {
                Err(failed(format!("has refused the tunnel with {status} ({})", remedy(status, proxy))))
            }
            Err(TunnelError::NoResponse(error)) => {
                Err(failed(format!("has not responded to CONNECT: {} (is it an HTTP proxy?)", ErrorChain(&*error))))
            }
        }
    }
}

fn remedy(status: StatusCode, proxy: &Intercept) -> &'static str {
    match status {
        StatusCode::PROXY_AUTHENTICATION_REQUIRED | StatusCode::UNAUTHORIZED => match proxy.basic_auth() {
            Some(_) => "check the user and the password in the proxy's URL",
            None => "put a user and a password into the proxy's URL: http://user:password@host:port",
        },
        _ if status.is_server_error() => "check that the proxy can resolve and reach the server",
        _ => "check that the proxy allows CONNECT to this host and port",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_has_wildcards_and_ports() {
        for (list, server, is_direct) in [
            ("*.corp.example", "Shop.corp.example:7000", true),
            ("*.corp.example", "corp.example:7000", false),
            ("shop.example:7000", "shop.example:7000", true),
            ("shop.example:7000", "shop.example:7001", false),
            ("*", "192.0.2.1:7000", true),
            ("2001:db8::/32", "[2001:db8::1]:7000", true),
        ] {
            let proxy = Proxy { proxy: parse("proxy:3128"), no_proxy: Some(NoProxy::read(|_| Some(list.to_owned()))) };
            assert_eq!(proxy.of(Target::parse(server).unwrap()).unwrap().is_none(), is_direct, "{list} {server}");
        }
    }

    #[test]
    fn a_url_is_malformed_if_its_credentials_could_be_taken_for_the_address() {
        for url in ["proxy:3128", "http://proxy", "http://[::1]:3128/", "http://me:p%40ss@proxy:3128/"] {
            assert!(parse(url).is_some(), "{url}");
        }
        let ambiguous =
            ["http://me:p@ss@proxy:1", "http://me:12/ss@proxy:1", "http://me:pa#ss@proxy:1", "http://me:pass"];
        for url in
            ["", "http://", "http://:1", "ftp://proxy", "http://a b", "http://proxy:70000"].iter().chain(&ambiguous)
        {
            assert!(parse(url).is_none(), "{url}");
        }
    }
}
