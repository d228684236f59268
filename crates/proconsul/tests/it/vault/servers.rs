//! A Vault in development mode, and the servers that use it.
use std::{
    env, fs,
    net::SocketAddr,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use rustls::{
    RootCertStore,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, UnixTime, pem::PemObject},
    server::WebPkiClientVerifier,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    certs::{Ca, Pair, SERVER, Want, write},
    support::{DEV, ReservedPort, Running, eventually, http, proconsul},
};

/// Vault's root token. It is long enough to be searched for in logs.
pub(super) const ROOT_TOKEN: &str = "root-token-of-the-test";

/// The only name in the certificate of Vault's TLS port. That certificate has `CA:TRUE`, which Go accepts and rustls alone does not.
pub(super) const TLS_NAME: &str = "vault.example";

/// A Vault, killed when the test ends. A test that fails prints its log.
pub(super) struct Vault {
    child: Child,
    pub(super) directory: Arc<TempDir>,
    pub(super) ca: Ca,
    port: ReservedPort,
    pub(super) tls_port: ReservedPort,
}

impl Vault {
    pub(super) fn start() -> Self {
        let directory = Arc::new(TempDir::new().unwrap());
        let port = ReservedPort::new();
        let tls_port = ReservedPort::new();
        let ca = Ca::new(&directory, "ca", (2020, 2120));
        let Pair { cert_file, key_file, .. } = ca.make_with_ca_flag("vault", &Want { names: &[TLS_NAME], ..SERVER });
        let listener =
            json!({"address": tls_port.address.to_string(), "tls_cert_file": cert_file, "tls_key_file": key_file});
        let config = json!({"disable_clustering": true, "listener": [{"tcp": listener}]});
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let child = Command::new("vault")
            .args(["server", "-dev", "-dev-no-store-token", "-log-level=warn", "-dev-root-token-id", ROOT_TOKEN])
            .args(["-dev-listen-address", &port.address.to_string()])
            .args(["-config", &write(&directory, "vault.json", &config.to_string())])
            .env_clear()
            .env("PATH", env::var_os("PATH").unwrap())
            .env("HOME", directory.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .expect("vault is on the PATH");
        let vault = Self { child, directory, ca, port, tls_port };
        vault.unseal_key();
        vault
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    /// Waits for the key, which Vault prints when it is ready.
    pub(super) fn unseal_key(&self) -> String {
        let key = |log: String| Some(log.split_once("Unseal Key: ")?.1.split_once('\n')?.0.to_owned());
        eventually("Vault starts", || key(self.log()).ok_or("no key"))
    }

    /// Sends a request with the root token.
    pub(super) fn try_call(&self, verb: &str, path: &str, body: &Value) -> Result<Value, String> {
        send(self.port.address, verb, path, &[&format!("X-Vault-Token: {ROOT_TOKEN}")], body)
    }

    #[track_caller]
    pub(super) fn get(&self, path: &str) -> Value {
        self.try_call("GET", path, &Value::Null).unwrap()["data"].take()
    }

    #[track_caller]
    pub(super) fn put(&self, path: &str, body: Value) -> Value {
        self.try_call("PUT", path, &body).unwrap()
    }

    pub(super) fn has_mount(&self, path: &str) -> bool {
        self.get("sys/mounts").get(format!("{path}/")).is_some()
    }

    /// Makes the `Config` for these mounts, with the root token. `more` replaces keys.
    pub(super) fn config(&self, root: &str, intermediate: &str, more: Value) -> Value {
        let mut config = json!({
            "Address": format!("http://{}", self.port.address), "Token": ROOT_TOKEN,
            "RootPKIPath": root, "IntermediatePKIPath": intermediate,
        });
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        config
    }
}

impl Drop for Vault {
    fn drop(&mut self) {
        let _ended_already = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            eprintln!("Vault's log:\n{}", self.log());
        }
    }
}

/// A server in development mode, or a client agent. A test that fails prints its log.
pub(super) struct Agent(pub(super) Running);

impl Agent {
    pub(super) fn server(vault: &Vault, config: &Value) -> Self {
        Self::server_in(&vault.directory, config)
    }

    /// Starts a server that ignores the Vault settings of the test's environment.
    pub(super) fn server_in(directory: &TempDir, config: &Value) -> Self {
        let file = write(directory, "server.json", &config.to_string());
        let mut command = proconsul();
        for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("VAULT_")) {
            command.env_remove(name);
        }
        command.args(DEV).args(["--log-level=debug", "--config-file", &file]);
        Self(Running::of(&mut command))
    }

    /// Starts a server whose first CA configuration is for Vault.
    pub(super) fn with_vault(vault: &Vault, ca_config: &Value) -> Self {
        Self::server(vault, &json!({"connect": {"ca_provider": "vault", "ca_config": ca_config}}))
    }

    pub(super) fn address(&self, port: &str) -> &str {
        self.0.announced["listening"][port].as_str().unwrap()
    }

    pub(super) fn call(&self, verb: &str, path: &str, body: &Value) -> Result<Value, String> {
        send(self.address("http").parse().unwrap(), verb, path, &[], body)
    }

    pub(super) fn set(&self, provider: &str, config: &Value, is_forced: bool) -> Result<(), String> {
        let body = json!({"Provider": provider, "Config": config, "ForceWithoutCrossSigning": is_forced});
        self.call("PUT", "connect/ca/configuration", &body).map(drop)
    }

    /// Waits for an active root that fits.
    #[track_caller]
    pub(super) fn root_where(&self, fits: impl Fn(&Value) -> bool) -> Value {
        eventually("such a root is active", || {
            let reply = self.call("GET", "connect/ca/roots", &Value::Null)?;
            let active = reply["Roots"].as_array().into_iter().flatten().find(|root| root["Active"] == true);
            active.filter(|root| fits(root)).cloned().ok_or_else(|| reply.to_string())
        })
    }

    #[track_caller]
    pub(super) fn root(&self) -> Value {
        self.root_where(|_| true)
    }

    pub(super) fn leaf_of(&self, service: &str) -> Result<Value, String> {
        self.call("GET", &format!("agent/connect/ca/leaf/{service}"), &Value::Null)
    }

    /// Has a leaf signed for a service that has none yet.
    pub(super) fn new_leaf(&self) -> Result<Value, String> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        self.leaf_of(&format!("service-{}", NEXT.fetch_add(1, Ordering::Relaxed)))
    }

    /// True if a peer that trusts only `root` accepts a new leaf.
    #[track_caller]
    pub(super) fn signs_under(&self, root: &Value) -> bool {
        let parse = |pem: &Value| -> Vec<_> {
            CertificateDer::pem_slice_iter(pem.as_str().unwrap().as_bytes()).map(Result::unwrap).collect()
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(parse(&root["RootCert"]));
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), aws_lc_rs::default_provider().into());
        let chain = parse(&eventually("a leaf is signed", || self.new_leaf())["CertPEM"]);
        verifier.build().unwrap().verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).is_ok()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.0.log_lines().join("\n"));
        }
    }
}

fn send(to: SocketAddr, verb: &str, path: &str, headers: &[&str], body: &Value) -> Result<Value, String> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = http::request(to, verb, &format!("/v1/{path}"), headers, body.as_bytes()).unwrap();
    match response.status {
        200 | 204 => Ok(serde_json::from_slice(&response.body).unwrap_or_default()),
        _ => Err(response.text().into_owned()),
    }
}
