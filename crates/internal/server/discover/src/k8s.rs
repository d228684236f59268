//! Pods of Kubernetes that are running and ready.
mod access; // the API server and the credentials, from a kubeconfig or the service account
mod kubeconfig; // the current context of a kubeconfig
pub(crate) mod yaml; // the language of a kubeconfig

use std::net::{IpAddr, SocketAddr};

use serde_json::Value;

use self::access::Access;
use crate::{
    Environment, Error, Result,
    entry::Arguments,
    http::{self, Http, items, text},
};

/// Annotation with the name or the number of the port to join.
const PORT_ANNOTATION: &str = "consul.hashicorp.com/auto-join-port";

/// Pods in a page, each of about 10 KB.
const PAGE_SIZE: &str = "250";

pub(crate) fn check(arguments: &Arguments) -> Result<()> {
    uses_host_network(arguments).map(drop)
}

fn uses_host_network(arguments: &Arguments) -> Result<bool> {
    match arguments.get("host_network") {
        Some("1" | "t" | "T" | "true" | "TRUE" | "True") => Ok(true),
        None | Some("0" | "f" | "F" | "false" | "FALSE" | "False") => Ok(false),
        Some(_) => Err(Error::new("host_network must be true or false")),
    }
}

pub(crate) async fn addresses(arguments: &Arguments, environment: &Environment) -> Result<Vec<String>> {
    let on_host = uses_host_network(arguments)?;
    let Access { server, proxy, tls, headers } =
        Box::pin(Access::find(arguments.get("kubeconfig"), environment)).await?;
    let mut first =
        http::url(&server, &["api", "v1", "namespaces", arguments.get("namespace").unwrap_or("default"), "pods"])?;
    let http = Http::for_server(environment, tls, Some(first.clone()), proxy)?;
    for (parameter, key) in [("labelSelector", "label_selector"), ("fieldSelector", "field_selector")] {
        first.query_pairs_mut().extend_pairs(arguments.get(key).map(|selector| (parameter, selector)));
    }
    first.query_pairs_mut().append_pair("limit", PAGE_SIZE);
    let mut url = first.clone();
    let mut found = Vec::new();
    loop {
        let request =
            headers.iter().fold(http.get(url), |request, (name, value)| request.header(name, value.as_bytes()));
        let page = http.json(request).await.map_err(|cause| cause.during("listing pods"))?;
        found.extend(items(&page["items"]).iter().filter_map(|pod| address(pod, on_host)));
        let Some(token) = text(&page["metadata"]["continue"]) else { return Ok(found) };
        url = first.clone();
        url.query_pairs_mut().append_pair("continue", token);
    }
}

/// Returns the address of a pod that may be joined. A pod without the condition `Ready` counts as ready.
fn address(pod: &Value, on_host: bool) -> Option<String> {
    let status = &pod["status"];
    let is_unready = |condition: &Value| condition["type"] == "Ready" && condition["status"] != "True";
    if status["phase"] != "Running" || items(&status["conditions"]).iter().any(is_unready) {
        return None;
    }
    let ip: IpAddr = text(&status[if on_host { "hostIP" } else { "podIP" }])?.parse().ok()?;
    let Some(wanted) = text(&pod["metadata"]["annotations"][PORT_ANNOTATION]) else { return Some(ip.to_string()) };
    let ports = items(&pod["spec"]["containers"]).iter().flat_map(|container| items(&container["ports"]));
    let number = |port: &Value| u16::try_from(port[if on_host { "hostPort" } else { "containerPort" }].as_u64()?).ok();
    let named = ports.filter(|port| port["name"] == wanted).filter_map(number).find(|port| *port != 0);
    Some(SocketAddr::new(ip, named.or_else(|| wanted.parse().ok())?).to_string())
}
