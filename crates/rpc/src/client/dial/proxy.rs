//! Tunnels through an HTTP proxy, by the method CONNECT. Source: gRFC A1.
//!
//! A proxy's URL may hold a password. So no error quotes the URL, and [`Intercept::uri`] is shown only after [`parse`]
//! has made sure that it has no part of the credentials.
use std::{env, io};

use hyper::{
    Request, StatusCode, Uri,
    client::conn::http1,
    header::{HOST, PROXY_AUTHORIZATION},
    upgrade::Upgraded,
};
use hyper_util::{
    client::proxy::matcher::{Intercept, Matcher},
    rt::TokioIo,
};
use proconsul_router::{ErrorChain, Io};

use super::{Dialler, Scheme, Target};
use crate::BuildError;

const URL_FORM: &str =
    "http://host:port or http://user:password@host:port, with @ : / ? # % in a password percent-encoded";

/// The variables that name the proxy for an `https` URI, each in the order in which [`Matcher`] reads its spellings.
const VARIABLES: [[&str; 2]; 2] = [["HTTPS_PROXY", "https_proxy"], ["ALL_PROXY", "all_proxy"]];

/// The user's choice of a proxy.
pub(in crate::client) enum ProxySetting {
    Url(String),
    Environment,
}

/// Decides which servers are reached through which proxy.
pub(in crate::client) struct Proxy(Matcher);

impl Proxy {
    /// Checks the URL. [`Matcher`] ignores a malformed one, and the client would then bypass its proxy in silence.
    pub(in crate::client) fn new(setting: ProxySetting) -> Result<Self, BuildError> {
        let malformed = |what: &str| BuildError::Proxy(format!("{what} is malformed: write it as {URL_FORM}"));
        match setting {
            ProxySetting::Url(url) => parse(&url).map(Self).ok_or_else(|| malformed("its URL")),
            ProxySetting::Environment => {
                let read =
                    |names: [&'static str; 2]| names.into_iter().find_map(|name| Some((name, env::var(name).ok()?)));
                match VARIABLES.into_iter().filter_map(read).find(|(_, url)| !url.is_empty()) {
                    Some((name, url)) if parse(&url).is_none() => Err(malformed(name)),
                    _ => Ok(Self(Matcher::from_env())),
                }
            }
        }
    }

    /// Returns the proxy for a server. `None`: the server is reached directly.
    pub(in crate::client) fn of(&self, target: Target<'_>) -> io::Result<Option<Intercept>> {
        if target.scheme == Scheme::Unix {
            return Ok(None);
        }
        // A tunnel carries any protocol, so `HTTPS_PROXY` applies even to a server in clear.
        let uri = format!("https://{}", target.host_and_port()).parse::<Uri>().ok();
        let Some(uri) = uri.filter(|uri| uri.port_u16().is_some_and(|port| port != 0)) else {
            return Err(io::Error::other(format!("the server {:?} is not of the form host:port", target.place)));
        };
        match self.0.intercept(&uri) {
            Some(proxy) if proxy.uri().scheme_str() != Some("http") => Err(io::Error::other(format!(
                "{} is not supported: use a proxy whose URL begins with http://, which still carries TLS to the server",
                proxy.uri()
            ))),
            proxy => Ok(proxy),
        }
    }
}

/// Returns the matcher that sends every server through this proxy, unless the URL is malformed.
fn parse(url: &str) -> Option<Matcher> {
    let matcher = Matcher::builder().https(url).build();
    let proxy = matcher.intercept(&Uri::from_static("https://server"))?;
    let (uri, authority) = (proxy.uri(), proxy.uri().authority()?.as_str());
    // A reserved character in a password, or a missing host, would make credentials look like the proxy's address.
    let follows_credentials = url.split_once('@').is_none_or(|(_, rest)| rest.trim_end_matches('/') == authority);
    let has_valid_port = uri.port_u16().is_some() || uri.host() == Some(authority);
    (follows_credentials && has_valid_port && !authority.contains('@') && uri.host() != Some("")).then_some(matcher)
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
        match open_tunnel(tcp, proxy, server).await {
            Ok(Ok(tunnel)) => Ok(Box::new(TokioIo::new(tunnel))),
            // The proxy's own words are left out, because an error page may repeat the request with its credentials.
            Ok(Err(status)) => Err(failed(format!("has refused the tunnel with {status} ({})", remedy(status, proxy)))),
            Err(error) => {
                Err(failed(format!("has not responded to CONNECT: {} (is it an HTTP proxy?)", ErrorChain(&*error))))
            }
        }
    }
}

/// Sends CONNECT, and returns the tunnel or the status of a refusal. The tunnel keeps the bytes that have arrived
/// together with the response, such as a server's `SETTINGS`.
async fn open_tunnel(
    io: impl Io + 'static,
    proxy: &Intercept,
    server: &str,
) -> crate::Result<Result<Upgraded, StatusCode>> {
    let mut request = Request::connect(server).header(HOST, server).body(String::new())?;
    request.headers_mut().extend(proxy.basic_auth().map(|credentials| (PROXY_AUTHORIZATION, credentials.clone())));
    let (mut sender, connection) = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(io)).await?;
    let tunnel = async {
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Ok(Err(response.status()));
        }
        Ok(Ok(hyper::upgrade::on(response).await?))
    };
    // The connection's future ends at the upgrade, and reports its errors to the request too.
    let drive = async {
        let _reported = connection.with_upgrades().await;
        std::future::pending().await
    };
    tokio::select! {
        result = tunnel => result,
        never = drive => never,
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
