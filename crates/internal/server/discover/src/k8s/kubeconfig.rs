//! The current context of a kubeconfig. Source: client-go 0.26, which Consul uses.
use std::{
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use proconsul_http_client::bounded::{Identity, Tls, Trust};
use serde_json::{Value, json};
use url::Url;

use super::{
    access::{Access, authorization},
    yaml::{self, is_true},
};
use crate::{
    Error, Result,
    environment::{read, read_commented, run},
    http::{field, items, text, trust},
};

/// Name of the cluster's extension that a credential plugin gets.
const PLUGIN_EXTENSION: &str = "client.authentication.k8s.io/exec";

/// A cluster and a user, with the content of the files that they name.
pub(super) struct Context {
    cluster: Value,
    user: Value,
    /// Directory of the kubeconfig, to which its paths are relative.
    directory: PathBuf,
    server: String,
    roots: Option<String>,
    /// Client certificate and its key, as PEM.
    key_pair: Option<(String, String)>,
    token: Option<String>,
}

impl Context {
    /// Reads the current context, and its files. It runs no plugin.
    pub(super) async fn load(path: &Path) -> Result<Self> {
        let file = yaml::parse(&read_commented(path).await?)?;
        let directory = path.parent().unwrap_or(Path::new("")).to_owned();
        let context = named(&file, "context", &file["current-context"]);
        let context = context.ok_or_else(|| Error::new("it has no current context"))?;
        let cluster = named(&file, "cluster", &context["cluster"]).cloned();
        let cluster = cluster.ok_or_else(|| Error::new("its current context has no cluster"))?;
        let user = named(&file, "user", &context["user"]).cloned().unwrap_or_default();
        let key_pair = match pem(&user, "client-certificate", &directory).await? {
            Some(chain) => {
                let key = pem(&user, "client-key", &directory).await?;
                Some((chain, key.ok_or_else(|| Error::new("client-certificate needs client-key"))?))
            }
            None => None,
        };
        let written = text(&user["token"]).or_else(|| text(&user["auth-provider"]["config"]["id-token"]));
        let written = written.map(str::to_owned);
        let token = match text(&user["tokenFile"]) {
            Some(file) => Some(read(directory.join(file)).await.or_else(|error| written.ok_or(error))?),
            None => written,
        };
        let roots = pem(&cluster, "certificate-authority", &directory).await?;
        let has_tls = roots.is_some() || key_pair.is_some() || skips_verification(&cluster);
        let server = match field(&cluster, "server")? {
            url if url.contains("://") => url.to_owned(),
            address => format!("{}://{address}", if has_tls { "https" } else { "http" }),
        };
        Ok(Self { cluster, user, directory, server, roots, key_pair, token })
    }

    /// Runs the user's credential plugin, if the context has no other credentials.
    pub(super) async fn access(mut self) -> Result<Access> {
        let proxy = text(&self.cluster["proxy-url"]).map(proxy_url).transpose()?;
        let mut headers = impersonation(&self.user);
        // As in Kubernetes's own client, credentials are never sent in plaintext.
        if self.server.to_ascii_lowercase().starts_with("http://") {
            return Ok(Access { server: self.server, proxy, tls: Tls::default(), headers });
        }
        if self.user["auth-provider"]["name"] == "oidc" && self.token.as_deref().is_none_or(has_expired) {
            // A refresh may revoke the refresh token, so the new one would have to be written into the user's file.
            return Err(Error::new(
                "the id-token of the auth provider oidc is missing or has expired, and proconsul does not refresh it: \
                 use a credential plugin (exec) such as kubelogin, or a service account's token",
            ));
        }
        if let Some(token) = &self.token {
            headers.push(authorization("Bearer", token));
        } else if let Some(name) = text(&self.user["username"]) {
            let password = text(&self.user["password"]).unwrap_or_default();
            headers.push(authorization("Basic", &STANDARD.encode(format!("{name}:{password}"))));
        } else if self.user["exec"].is_object() && self.key_pair.is_none() {
            let status = &self.run_plugin().await?["status"];
            let part = |name: &str| text(&status[name]).map(str::to_owned);
            self.key_pair = part("clientCertificateData").zip(part("clientKeyData"));
            headers.extend(text(&status["token"]).map(|token| authorization("Bearer", token)));
        }
        let identity = self.key_pair.map(|(chain, key)| Identity::from_pem(chain.as_bytes(), key.as_bytes()));
        let tls = Tls {
            trust: if skips_verification(&self.cluster) { Trust::Any } else { trust(self.roots.as_deref())? },
            server_name: text(&self.cluster["tls-server-name"]).map(str::to_owned),
            identity: identity.transpose().map_err(|cause| Error::new(cause).during("the client certificate"))?,
        };
        Ok(Access { server: self.server, proxy, tls, headers })
    }

    /// Runs a credential plugin, such as `aws eks get-token`, and returns its `ExecCredential`.
    async fn run_plugin(&self) -> Result<Value> {
        let exec = &self.user["exec"];
        let command = field(exec, "command")?;
        let program = if command.contains('/') { self.directory.join(command) } else { command.into() };
        let mut request =
            json!({"kind": "ExecCredential", "apiVersion": exec["apiVersion"], "spec": {"interactive": false}});
        if is_true(&exec["provideClusterInfo"]) {
            request["spec"]["cluster"] = json!({
                "server": self.server,
                "tls-server-name": self.cluster["tls-server-name"],
                "insecure-skip-tls-verify": skips_verification(&self.cluster),
                "certificate-authority-data": self.roots.as_ref().map(|pem| STANDARD.encode(pem)),
                "proxy-url": self.cluster["proxy-url"],
                "config": named(&self.cluster, "extension", &PLUGIN_EXTENSION.into()),
            });
        }
        let request = request.to_string();
        let arguments: Vec<_> = items(&exec["args"]).iter().filter_map(Value::as_str).collect();
        let mut variables: Vec<_> =
            items(&exec["env"]).iter().filter_map(|it| it["name"].as_str().zip(it["value"].as_str())).collect();
        variables.push(("KUBERNETES_EXEC_INFO", &request));
        run(&program.to_string_lossy(), &arguments, &variables).await
    }
}

/// Finds an item of the list `clusters`, `contexts`, `users` or `extensions`. The last item with the name wins.
fn named<'v>(parent: &'v Value, kind: &str, name: &Value) -> Option<&'v Value> {
    let found = items(&parent[format!("{kind}s")]).iter().rfind(|item| text(&item["name"]) == text(name));
    found.map(|item| &item[kind])
}

/// True for a JWT whose claim `exp` has passed.
fn has_expired(token: &str) -> bool {
    let claims = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let claims: Value = claims.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
    claims["exp"].as_f64().is_some_and(|end| end < UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64())
}

fn skips_verification(cluster: &Value) -> bool {
    is_true(&cluster["insecure-skip-tls-verify"])
}

/// The error does not repeat the text, which may have a password.
fn proxy_url(text: &str) -> Result<Url> {
    let url = Url::parse(text).ok().filter(|url| url.has_host() && matches!(url.scheme(), "http" | "https" | "socks5"));
    url.ok_or_else(|| Error::new("proxy-url must be a URL that begins with http://, https:// or socks5://"))
}

/// Makes the header fields for `as`, `as-uid`, `as-groups` and `as-user-extra`.
fn impersonation(user: &Value) -> Vec<(String, String)> {
    let header = |name: &str, value: &Value| Some((format!("Impersonate-{name}"), text(value)?.to_owned()));
    let mut headers = Vec::from_iter(header("User", &user["as"]));
    headers.extend(header("Uid", &user["as-uid"]));
    headers.extend(items(&user["as-groups"]).iter().filter_map(|group| header("Group", group)));
    for (key, values) in user["as-user-extra"].as_object().into_iter().flatten() {
        let escaped: String = form_urlencoded::byte_serialize(key.as_bytes()).collect();
        let name = format!("Extra-{}", escaped.replace('+', "%20"));
        headers.extend(items(values).iter().filter_map(|value| header(&name, value)));
    }
    headers
}

/// Reads PEM from the field `NAME-data`, in base64, or else from the file that the field `NAME` names.
async fn pem(object: &Value, name: &str, directory: &Path) -> Result<Option<String>> {
    if let Some(data) = text(&object[format!("{name}-data")]) {
        let decoded = STANDARD.decode(data.split_whitespace().collect::<String>()).ok();
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
        return decoded.map(Some).ok_or_else(|| Error::new(format!("{name}-data is no PEM in base64")));
    }
    match text(&object[name]) {
        Some(file) => read_commented(directory.join(file)).await.map(Some),
        None => Ok(None),
    }
}
