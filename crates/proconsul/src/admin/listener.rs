//! Address of a server's admin listener, and the token for it.
use std::{
    net::{Ipv4Addr, SocketAddr, ToSocketAddrs},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proconsul_admin::{Address, Token, client::Client};

use crate::{
    address::read,
    api::{NativeChoice, TLS_BY_ENVIRONMENT, environment_asks_for_tls},
    config::{ADMIN_PORT_DEFAULT, ADMIN_SOCKET},
    input::{file_or_stdin, token_from_environment},
};

/// Flags for the admin listener.
#[derive(Debug, Args)]
pub(crate) struct AdminListener {
    /// Admin listener of the server: a loopback HOST:PORT (8310 if the port is left out), or the path of its socket or data
    /// directory. Default: PROCONSUL_ADMIN, or 127.0.0.1:8310.
    #[arg(long, value_name = "HOST:PORT|PATH", global = true)]
    admin: Option<String>,
    /// ACL token, or the admin token; not needed over the unix socket. Default: PROCONSUL_ADMIN_TOKEN, or the ACL token of
    /// CONSUL_HTTP_TOKEN_FILE or CONSUL_HTTP_TOKEN.
    #[arg(long, value_name = "TOKEN", global = true, value_parser = |text: &str| Ok::<_, String>(Token::told(text)))]
    token: Option<Token>,
    /// File with the token, such as admin-token in the server's data directory. It takes precedence over --token.
    #[arg(long, value_name = "FILE", global = true)]
    token_file: Option<PathBuf>,
}

impl AdminListener {
    /// Client of the chosen listener.
    ///
    /// # Errors
    /// The flag or the environment variable is no address, or the token cannot be read.
    pub(crate) fn client(&self) -> Result<Client> {
        let given = self.admin.clone().or_else(|| std::env::var("PROCONSUL_ADMIN").ok());
        let address = match given.filter(|given| !given.trim().is_empty()) {
            Some(given) => address(given.trim())?,
            None => Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, ADMIN_PORT_DEFAULT))),
        };
        let token =
            if matches!(address, Address::Tcp(_)) { self.token(variable("PROCONSUL_ADMIN_TOKEN"))? } else { None };
        if token.is_some() {
            refuse_plaintext_if_asked(&address)?;
        }
        Ok(token.into_iter().fold(Client::new(address), Client::with_token))
    }

    /// As [`client`](Self::client), for a request that may have a secret in its body.
    pub(crate) fn client_for_secrets(&self) -> Result<Client> {
        let client = self.client()?;
        refuse_plaintext_if_asked(client.address()).map(|()| client)
    }

    /// Tells how firmly the flags and the environment choose the admin listener.
    pub(crate) fn choice(&self) -> NativeChoice {
        match (&self.admin, variable("PROCONSUL_ADMIN").or_else(|| variable("PROCONSUL_ADMIN_TOKEN"))) {
            (Some(_), _) => NativeChoice::Flag("--admin"),
            (None, Some(_)) => NativeChoice::Variable,
            (None, None) => NativeChoice::Unset,
        }
    }

    /// Token for the HTTP API, which must not get the admin token of the environment.
    pub(crate) fn acl_token(&self) -> Result<proconsul_structs::Token> {
        Ok(self.token(None)?.map(|token| proconsul_structs::Token::new(token.reveal())).unwrap_or_default())
    }

    /// Token of the flags, or else the admin token, or else the ACL token of the environment.
    fn token(&self, admin_token: Option<String>) -> Result<Option<Token>> {
        let in_file = self.token_file.as_deref().map(file_or_stdin).transpose()?.filter(|text| !text.trim().is_empty());
        let text = match (in_file, &self.token, admin_token) {
            (Some(text), ..) => text,
            (None, Some(token), _) => token.reveal().to_owned(),
            (None, None, Some(token)) => token,
            (None, None, None) => token_from_environment()?.unwrap_or_default(),
        };
        Ok(Some(Token::told(&text)).filter(|token| !token.reveal().is_empty()))
    }
}

/// The admin listener has no TLS, so only its unix socket can keep a secret off the network.
fn refuse_plaintext_if_asked(address: &Address) -> Result<()> {
    ensure!(
        !matches!(address, Address::Tcp(_)) || !environment_asks_for_tls()?,
        "the admin listener at {address} has no TLS, so no secret is sent to it: use its unix socket (--admin DATA_DIR) \
         ({TLS_BY_ENVIRONMENT})"
    );
    Ok(())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// Advice after the listener has denied a request.
pub(crate) const TOKEN_HINT: &str = "; give an ACL token with --token or CONSUL_HTTP_TOKEN, the admin token with --token-file or \
    PROCONSUL_ADMIN_TOKEN, or use the server's unix socket (--admin DATA_DIR), which takes none";

/// Parses an address in the forms that people write and servers print.
fn address(text: &str) -> Result<Address> {
    if let Some(path) = text.strip_prefix("unix:") {
        return Ok(Address::Unix(socket(path)));
    }
    let host = text.strip_prefix("http://").map(|rest| rest.trim_end_matches('/'));
    if host.is_none() && !text.contains("://") && (text.contains('/') || Path::new(text).exists()) {
        return Ok(Address::Unix(socket(text)));
    }
    let why = || format!("--admin {text:?} is neither HOST:PORT nor the path of an existing socket");
    let host = read(host.unwrap_or(text), ADMIN_PORT_DEFAULT).map_err(anyhow::Error::msg).with_context(why)?;
    let mut found = host.to_socket_addrs().with_context(why)?;
    found.next().map(Address::Tcp).with_context(|| format!("--admin {text:?} has no address"))
}

/// Path of the socket: `path` itself, or `admin.sock` in the data directory `path`.
fn socket(path: &str) -> PathBuf {
    let path = PathBuf::from(path);
    if path.is_dir() { path.join(ADMIN_SOCKET) } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_named_by_address_or_path() {
        let folder = tempfile::tempdir().expect("a folder");
        let inside = folder.path().join(ADMIN_SOCKET);
        let folder = folder.path().display().to_string();
        let tcp = |text: &str| Address::Tcp(text.parse().expect("an address"));
        for (text, expected) in [
            ("127.0.0.1:9", tcp("127.0.0.1:9")),
            ("http://127.0.0.1:9", tcp("127.0.0.1:9")),
            ("http://127.0.0.1:9/", tcp("127.0.0.1:9")),
            ("[::1]:9", tcp("[::1]:9")),
            ("9", tcp("127.0.0.1:9")),
            ("127.0.0.1", tcp("127.0.0.1:8310")),
            ("::1", tcp("[::1]:8310")),
            ("/run/x.sock", Address::Unix("/run/x.sock".into())),
            ("./x.sock", Address::Unix("./x.sock".into())),
            ("unix:x.sock", Address::Unix("x.sock".into())),
            (&folder, Address::Unix(inside.clone())),
            (&format!("unix:{folder}"), Address::Unix(inside.clone())),
        ] {
            assert_eq!(address(text).unwrap_or_else(|error| panic!("{text}: {error}")), expected, "{text}");
        }
        for text in ["no nonsense", "127.0.0.1:99999", "https://127.0.0.1"] {
            let error = address(text).expect_err(text).to_string();
            assert!(error.contains("HOST:PORT"), "{error}");
        }
    }
}
