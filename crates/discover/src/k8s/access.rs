//! The API server and the credentials for it, from a kubeconfig or from the pod's service account.
use std::path::{Path, PathBuf};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::yaml;
use crate::{
    Environment, Error, Result,
    environment::{read, run},
    http::{field, items, text},
    tls::Tls,
};

/// Directory in which Kubernetes mounts a pod's token and the cluster's CA.
const SERVICE_ACCOUNT: &str = "var/run/secrets/kubernetes.io/serviceaccount";

pub(super) struct Access {
    pub(super) server: String,
    pub(super) tls: Tls,
    /// Value of the header `Authorization`.
    pub(super) authorization: Option<String>,
}

impl Access {
    /// Uses a kubeconfig, or the service account if that file cannot be loaded. As in Consul, `KUBECONFIG` is not read.
    pub(super) async fn find(kubeconfig: Option<&str>, environment: &Environment) -> Result<Self> {
        let path = kubeconfig.map(PathBuf::from).or_else(|| environment.in_home(".kube/config"));
        let path = path.unwrap_or_else(|| environment.system_file(".kube/config"));
        let during = |cause: Error| cause.during(&format!("the kubeconfig {}", path.display()));
        let host = environment.get("KUBERNETES_SERVICE_HOST").zip(environment.get("KUBERNETES_SERVICE_PORT"));
        match (read(&path).await.and_then(|file| current_context(&file).map_err(during)), host) {
            (Ok((cluster, user)), _) => {
                Self::of_context(&cluster, &user, path.parent().unwrap_or(Path::new(""))).await.map_err(during)
            }
            (Err(_), Some((host, port))) => Self::of_service_account(host, port, environment).await,
            (Err(cause), None) => Err(cause.during("this is no pod of Kubernetes, so kubeconfig=… must name a file")),
        }
    }

    async fn of_service_account(host: &str, port: &str, environment: &Environment) -> Result<Self> {
        let directory = environment.system_file(SERVICE_ACCOUNT);
        Ok(Self {
            server: if host.contains(':') {
                format!("https://[{host}]:{port}")
            } else {
                format!("https://{host}:{port}")
            },
            authorization: Some(bearer(&read(directory.join("token")).await?)),
            tls: Tls { roots: Some(read(directory.join("ca.crt")).await?), ..Tls::default() },
        })
    }

    /// Paths are relative to `directory`, which has the kubeconfig.
    async fn of_context(cluster: &Value, user: &Value, directory: &Path) -> Result<Self> {
        let certificate = pem(user, "client-certificate", directory).await?;
        let mut tls = Tls {
            roots: pem(cluster, "certificate-authority", directory).await?,
            server_name: text(&cluster["tls-server-name"]).map(str::to_owned),
            skips_verification: cluster["insecure-skip-tls-verify"] == "true",
            identity: certificate.zip(pem(user, "client-key", directory).await?),
        };
        let authorization = if let Some(file) = text(&user["tokenFile"]) {
            Some(bearer(&read(directory.join(file)).await?))
        } else if let Some(token) = text(&user["token"]).or_else(|| text(&user["auth-provider"]["config"]["id-token"]))
        {
            Some(bearer(token))
        } else if let Some((name, password)) = text(&user["username"]).zip(text(&user["password"])) {
            Some(format!("Basic {}", STANDARD.encode(format!("{name}:{password}"))))
        } else if user["exec"].is_object() {
            let status = &run_plugin(&user["exec"], cluster, directory).await?["status"];
            let part = |name: &str| text(&status[name]).map(str::to_owned);
            tls.identity = part("clientCertificateData").zip(part("clientKeyData")).or(tls.identity);
            text(&status["token"]).map(bearer)
        } else {
            None
        };
        let server = field(cluster, "server")?.to_owned();
        // As in Kubernetes's own client, credentials are never sent in plaintext.
        Ok(Self {
            authorization: authorization.filter(|_| !server.to_ascii_lowercase().starts_with("http://")),
            server,
            tls,
        })
    }
}

fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

/// Returns the cluster and the user of a kubeconfig's current context.
fn current_context(file: &str) -> Result<(Value, Value)> {
    let file = yaml::parse(file)?;
    let named = |kind: &str, name: &Value| {
        let found = items(&file[format!("{kind}s")]).iter().find(|item| item["name"] == *name);
        found.map(|item| item[kind].clone())
    };
    let context = named("context", &file["current-context"]).ok_or_else(|| Error::new("it has no current context"))?;
    let cluster =
        named("cluster", &context["cluster"]).ok_or_else(|| Error::new("its current context has no cluster"))?;
    Ok((cluster, named("user", &context["user"]).unwrap_or_default()))
}

/// Reads PEM from the field `NAME-data`, in base64, or else from the file that the field `NAME` names.
async fn pem(object: &Value, name: &str, directory: &Path) -> Result<Option<String>> {
    if let Some(data) = text(&object[format!("{name}-data")]) {
        let decoded = STANDARD.decode(data.split_whitespace().collect::<String>()).ok();
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
        return decoded.map(Some).ok_or_else(|| Error::new(format!("{name}-data is no PEM in base64")));
    }
    match text(&object[name]) {
        Some(file) => read(directory.join(file)).await.map(Some),
        None => Ok(None),
    }
}

/// Runs a credential plugin, such as `aws eks get-token`, and returns its `ExecCredential`.
async fn run_plugin(exec: &Value, cluster: &Value, directory: &Path) -> Result<Value> {
    let command = field(exec, "command")?;
    let program = if command.contains('/') { directory.join(command) } else { command.into() };
    let mut request =
        json!({"kind": "ExecCredential", "apiVersion": exec["apiVersion"], "spec": {"interactive": false}});
    if exec["provideClusterInfo"] == "true" {
        request["spec"]["cluster"] =
            json!({"server": cluster["server"], "certificate-authority-data": cluster["certificate-authority-data"]});
    }
    let request = request.to_string();
    let arguments: Vec<_> = items(&exec["args"]).iter().filter_map(Value::as_str).collect();
    let mut variables: Vec<_> =
        items(&exec["env"]).iter().filter_map(|it| it["name"].as_str().zip(it["value"].as_str())).collect();
    variables.push(("KUBERNETES_EXEC_INFO", &request));
    run(&program.to_string_lossy(), &arguments, &variables).await
}
