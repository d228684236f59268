//! The calls of the PKI secrets engine. Certificates and requests are PEM.
use std::time::Duration;

use proconsul_http_client::bounded::Method;
use serde_json::{Value, json};

use crate::{Error, Vault, config::Mount, session::json_of, transport::Request};

/// Name of the role that signs leaves.
const LEAF_ROLE: &str = "leaf-cert";

/// Longest time for a request that generates a key. An RSA key of 4,096 bits can take many seconds.
const KEY_TIME_MAX: Duration = Duration::from_secs(60);

/// Names and key of a CA certificate that Vault is to generate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaSubject {
    trust_domain: String,
    is_primary: bool,
    key_type: String,
    key_bits: i64,
}

impl CaSubject {
    /// Describes a CA of a trust domain. `key_type` is `ec` or `rsa`.
    pub fn new(trust_domain: &str, is_primary: bool, key_type: &str, key_bits: i64) -> Self {
        Self { trust_domain: trust_domain.to_owned(), is_primary, key_type: key_type.to_owned(), key_bits }
    }

    /// Makes the parameters, with a common name in Consul's form. Its random part tells the CAs of one trust domain apart.
    fn parameters(&self) -> Value {
        let datacenter = if self.is_primary { "pri" } else { "sec" };
        let cluster: String = self.trust_domain.chars().take_while(char::is_ascii_alphanumeric).take(8).collect();
        json!({
            "common_name": format!("{datacenter}-{:08x}.vault.ca.{cluster}.consul", fastrand::u32(..)),
            "uri_sans": format!("spiffe://{}", self.trust_domain),
            "key_type": self.key_type,
            "key_bits": self.key_bits,
        })
    }
}

/// Request for an intermediate certificate, whose key is in the intermediate mount.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IntermediateRequest {
    /// The certificate signing request.
    pub csr: String,
    /// Vault's id of the key; empty before Vault 1.11.
    key_id: String,
}

/// State of a mount.
enum MountState {
    Missing,
    WithoutCa,
    WithCa(String),
}

/// Each method fails with an [`Error`] if Vault cannot be reached, denies a request, or responds without the expected fields.
impl Vault {
    /// Mounts the intermediate mount if it is missing, and writes the role for leaves.
    pub async fn prepare(&self, intermediate_ttl: Duration, leaf_ttl: Duration) -> Result<(), Error> {
        let mount = &self.config.intermediate;
        let limits = json!({"max_lease_ttl": seconds(intermediate_ttl)});
        match self.state_of(mount).await? {
            MountState::Missing => self.mount(mount, "intermediate", limits).await?,
            MountState::WithoutCa => {}
            MountState::WithCa(_) => optional(self.manage(Method::POST, mount, "/tune", Some(limits)).await)?,
        }
        let role = json!({
            "allow_any_name": true,
            "allowed_uri_sans": "spiffe://*",
            "key_type": "any",
            "max_ttl": seconds(leaf_ttl),
            "no_store": true,
            "require_cn": false,
        });
        self.write(mount, &format!("roles/{LEAF_ROLE}"), role).await?;
        optional(self.write(mount, "config/auto-tidy", json!({"enabled": true, "tidy_expired_issuers": true})).await)
    }

    /// Returns the certificate of the root mount, followed by its issuers. Mounts it and generates a root if necessary.
    pub async fn root(&self, subject: &CaSubject, ttl: Duration) -> Result<String, Error> {
        self.config.check_root_path()?;
        let mount = &self.config.root;
        let state = self.state_of(mount).await?;
        if let MountState::Missing = state {
            let limits = json!({"max_lease_ttl": seconds(ttl), "default_lease_ttl": seconds(ttl)});
            self.mount(mount, "root", limits).await?;
        }
        let certificate = match state {
            MountState::WithCa(certificate) => certificate,
            _ => pem(&self.generate(mount, "root", subject).await?, "certificate")?,
        };
        // Older versions of Vault have no chain for a self-signed root.
        let chain = self.send(&request(Method::GET, mount, "ca_chain", None)).await?;
        Ok(with_line_end(&String::from_utf8_lossy(&chain)).unwrap_or(certificate))
    }

    /// Returns the certificate that signs leaves, if the intermediate mount exists and has one.
    pub async fn intermediate(&self) -> Result<Option<String>, Error> {
        Ok(match self.state_of(&self.config.intermediate).await? {
            MountState::WithCa(certificate) => Some(certificate),
            _ => None,
        })
    }

    /// Generates a key in the intermediate mount. The mount signs with its present key until [`install`](Self::install).
    pub async fn request_intermediate(&self, subject: &CaSubject) -> Result<IntermediateRequest, Error> {
        let data = self.generate(&self.config.intermediate, "intermediate", subject).await?;
        Ok(IntermediateRequest { csr: pem(&data, "csr")?, key_id: data["key_id"].as_str().unwrap_or_default().into() })
    }

    /// Has the root mount sign an intermediate certificate. One for a secondary datacenter can sign no further CAs.
    pub async fn sign_intermediate(&self, csr: &str, ttl: Duration, is_for_secondary: bool) -> Result<String, Error> {
        let mut body = json!({"csr": csr, "use_csr_values": true, "format": "pem_bundle", "ttl": seconds(ttl)});
        if is_for_secondary {
            body["max_path_length"] = 0.into();
        }
        pem(&self.write(&self.config.root, "root/sign-intermediate", body).await?, "certificate")
    }

    /// Makes a signed intermediate certificate the one that signs leaves, and deletes its predecessor with its key.
    pub async fn install(&self, signed: &IntermediateRequest, certificate: &str) -> Result<(), Error> {
        let mount = &self.config.intermediate;
        let imported = self.write(mount, "intermediate/set-signed", json!({"certificate": certificate})).await?;
        if signed.key_id.is_empty() {
            // Before Vault 1.11 a mount has one issuer, which has now been replaced.
            return Ok(());
        }
        let mut issuers = imported["mapping"].as_object().into_iter().flatten();
        let (issuer, _) = issuers.find(|(_, key)| **key == *signed.key_id).ok_or(Error::Missing("mapping"))?;
        // The write resets every field that it does not repeat.
        let mut settings = self.read(mount, "config/issuers").await?;
        let previous = settings["default"].as_str().ok_or(Error::Missing("default"))?.to_owned();
        if previous == *issuer {
            return Ok(());
        }
        settings["default"] = issuer.as_str().into();
        self.write(mount, "config/issuers", settings).await?;
        if !previous.is_empty()
            && let Err(error) = self.delete_issuer(&previous).await
        {
            tracing::warn!(%error, issuer = previous, "the former intermediate or its key remains in Vault: delete it");
        }
        Ok(())
    }

    /// Signs a leaf with the subject and the alternative names of the request.
    pub async fn sign_leaf(&self, csr: &str, ttl: Duration) -> Result<String, Error> {
        let body = json!({"csr": csr, "ttl": seconds(ttl)});
        pem(&self.write(&self.config.intermediate, &format!("sign/{LEAF_ROLE}"), body).await?, "certificate")
    }

    /// Has the root mount sign another root, which must be self-signed.
    pub async fn cross_sign(&self, root: &str) -> Result<String, Error> {
        pem(&self.write(&self.config.root, "root/sign-self-issued", json!({"certificate": root})).await?, "certificate")
    }

    /// Deletes the intermediate mount with its keys.
    pub async fn unmount_intermediate(&self) -> Result<(), Error> {
        self.manage(Method::DELETE, &self.config.intermediate, "", None).await
    }

    /// Takes the steps of a new leader that change no mount: it connects, logs in or looks up its token, and reads the mounts'
    /// certificates. In place of the writes, it asks Vault whether the token may make them. A token from a login is revoked at the end.
    /// Returns the certificate of the root mount, if this is the primary datacenter and the mount has one.
    pub async fn check_access(self, is_primary: bool) -> Result<Option<String>, Error> {
        let outcome = self.check_mounts(is_primary).await;
        self.log_out().await;
        outcome
    }

    async fn check_mounts(&self, is_primary: bool) -> Result<Option<String>, Error> {
        let mut root = None;
        if is_primary {
            self.config.check_root_path()?;
            if let MountState::WithCa(certificate) = self.state_of(&self.config.root).await? {
                root = Some(certificate);
            }
        }
        let mount = &self.config.intermediate;
        self.state_of(mount).await?;
        for action in ["roles", "sign"] {
            self.check_may_write(mount, &format!("{}/{action}/{LEAF_ROLE}", mount.path)).await?;
        }
        Ok(root)
    }

    /// Only Vault's policy `default` lets a token read its own capabilities. A token without that policy passes.
    async fn check_may_write(&self, mount: &Mount, path: &str) -> Result<(), Error> {
        let body = Some(json!({"paths": [path]}));
        let data = match self
            .send(&Request::new(Method::PUT, &mount.namespace, crate::transport::CAPABILITIES_PATH, body))
            .await
        {
            Ok(response) => data_of(&response),
            Err(error) if matches!(error.status(), Some(403 | 404)) => return Ok(()),
            Err(error) => return Err(error),
        };
        let granted = data[path].as_array().ok_or(Error::Missing("capabilities"))?;
        if granted.iter().any(|capability| matches!(capability.as_str(), Some("root" | "update"))) {
            return Ok(());
        }
        Err(Error::Config(format!("the token's Vault policy lacks the capability `update` on {path}")))
    }

    async fn delete_issuer(&self, issuer: &str) -> Result<(), Error> {
        let mount = &self.config.intermediate;
        let path = format!("issuer/{issuer}");
        let facts = self.read(mount, &path).await?;
        self.send(&request(Method::DELETE, mount, &path, None)).await?;
        if let Some(key) = facts["key_id"].as_str().filter(|key| !key.is_empty()) {
            self.send(&request(Method::DELETE, mount, &format!("key/{key}"), None)).await?;
        }
        Ok(())
    }

    async fn state_of(&self, mount: &Mount) -> Result<MountState, Error> {
        match self.send(&request(Method::GET, mount, "ca/pem", None)).await {
            Ok(body) => {
                Ok(with_line_end(&String::from_utf8_lossy(&body)).map_or(MountState::WithoutCa, MountState::WithCa))
            }
            Err(error) if error.status() == Some(404) => Ok(MountState::Missing),
            Err(error) => Err(error),
        }
    }

    async fn mount(&self, mount: &Mount, role: &str, limits: Value) -> Result<(), Error> {
        let body = json!({"type": "pki", "description": format!("{role} CA of the service mesh"), "config": limits});
        self.manage(Method::POST, mount, "", Some(body)).await
    }

    async fn manage(&self, method: Method, mount: &Mount, action: &str, body: Option<Value>) -> Result<(), Error> {
        let path = format!("sys/mounts/{}{action}", mount.path);
        self.send(&Request::new(method, &mount.namespace, path, body)).await.map(drop)
    }

    async fn generate(&self, mount: &Mount, role: &str, subject: &CaSubject) -> Result<Value, Error> {
        let request = request(Method::PUT, mount, &format!("{role}/generate/internal"), Some(subject.parameters()));
        Ok(data_of(&self.send(&Request { time_max: KEY_TIME_MAX, ..request }).await?))
    }

    async fn read(&self, mount: &Mount, path: &str) -> Result<Value, Error> {
        Ok(data_of(&self.send(&request(Method::GET, mount, path, None)).await?))
    }

    async fn write(&self, mount: &Mount, path: &str, body: Value) -> Result<Value, Error> {
        Ok(data_of(&self.send(&request(Method::PUT, mount, path, Some(body))).await?))
    }
}

fn request<'a>(method: Method, mount: &'a Mount, path: &str, body: Option<Value>) -> Request<'a> {
    Request::new(method, &mount.namespace, format!("{}/{path}", mount.path), body)
}

/// Accepts an error status for a request that a policy need not allow, or that an older Vault does not know.
fn optional<T>(result: Result<T, Error>) -> Result<(), Error> {
    match result {
        Err(error) if error.status().is_none() => return Err(error),
        Err(error) => tracing::debug!(%error, "an optional setting of the intermediate mount was not written"),
        Ok(_) => {}
    }
    Ok(())
}

fn data_of(body: &[u8]) -> Value {
    json_of(body).get_mut("data").map(Value::take).unwrap_or_default()
}

fn pem(data: &Value, field: &'static str) -> Result<String, Error> {
    data[field].as_str().and_then(with_line_end).ok_or(Error::Missing(field))
}

/// Ends a PEM text with one line end, as Consul stores it. `None`: the text is blank.
fn with_line_end(pem: &str) -> Option<String> {
    Some(pem.trim_end()).filter(|pem| !pem.is_empty()).map(|pem| format!("{pem}\n"))
}

fn seconds(ttl: Duration) -> String {
    format!("{}s", ttl.as_secs())
}
