//! The API server and the credentials for it, from a kubeconfig or from the pod's service account.
use std::path::PathBuf;

use proconsul_http_client::bounded::Tls;
use url::Url;

use super::kubeconfig::Context;
use crate::{Environment, Error, Result, environment::read, http::trust};

/// Directory in which Kubernetes mounts a pod's token and the cluster's CA.
const SERVICE_ACCOUNT: &str = "var/run/secrets/kubernetes.io/serviceaccount";

pub(super) struct Access {
    pub(super) server: String,
    /// Proxy in place of the proxies of the environment.
    pub(super) proxy: Option<Url>,
    pub(super) tls: Tls,
    /// Header fields with the credentials, and with the user to impersonate.
    pub(super) headers: Vec<(String, String)>,
}

impl Access {
    /// Uses a kubeconfig, or the service account if that file cannot be loaded. As in Consul, `KUBECONFIG` is not read.
    pub(super) async fn find(kubeconfig: Option<&str>, environment: &Environment) -> Result<Self> {
        let path = kubeconfig.map(PathBuf::from).or_else(|| environment.in_home(".kube/config"));
        let path = path.unwrap_or_else(|| environment.system_file(".kube/config"));
        let during = |cause: Error| cause.during(&format!("the kubeconfig {}", path.display()));
        let host = environment.get("KUBERNETES_SERVICE_HOST").zip(environment.get("KUBERNETES_SERVICE_PORT"));
        match (Context::load(&path).await.map_err(during), host) {
            (Ok(context), _) => context.access().await.map_err(during),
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
            proxy: None,
            headers: vec![authorization("Bearer", &read(directory.join("token")).await?)],
            // Without the file, Kubernetes's own client trusts the machine's roots.
            tls: Tls { trust: trust(read(directory.join("ca.crt")).await.ok().as_deref())?, ..Tls::default() },
        })
    }
}

pub(super) fn authorization(scheme: &str, credentials: &str) -> (String, String) {
    ("Authorization".to_owned(), format!("{scheme} {}", credentials.trim()))
}
