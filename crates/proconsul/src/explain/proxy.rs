//! `proconsul explain proxy`: the configuration of a connected proxy, its sources, and what the proxy waits for or may not read.
use anyhow::{Result, bail};
use clap::Args;
use proconsul_admin::view::{ProxiesView, ProxyView};
use serde_json::Value;

use crate::{
    admin::{get, listener::AdminListener},
    print::{self, printable},
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Service ID of the sidecar or gateway, as `proconsul proxies` shows it.
    id: String,
    /// Node on which the proxy is registered, if proxies on several nodes have this ID.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Print only the resources with this name, as Envoy's JSON without private keys.
    #[arg(long, value_name = "NAME")]
    resource: Option<String>,
    #[command(flatten)]
    listener: AdminListener,
}

pub(super) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let proxies: ProxiesView = get(&arguments.listener, "/v1/proxies")?;
    let stream = choose(&proxies, &arguments.id, arguments.node.as_deref())?;
    let report: Value = get(&arguments.listener, &format!("/v1/proxies/{}", stream.stream))?;
    if let Some(name) = &arguments.resource {
        let named: Vec<_> = items(&report["resources"]).filter(|resource| resource["name"] == *name).collect();
        if named.is_empty() {
            bail!("the proxy has no resource named {name:?}; without --resource, all of its resources are listed");
        }
        named.into_iter().for_each(|resource| print::value(&resource["config"], json));
    } else if json {
        print::value(&report, true);
    } else {
        print::line(&describe(stream, &report));
    }
    Ok(())
}

/// Returns the latest open stream of a proxy.
fn choose<'a>(proxies: &'a ProxiesView, id: &str, node: Option<&str>) -> Result<&'a ProxyView> {
    let is_wanted = |proxy: &&ProxyView| {
        proxy.id.eq_ignore_ascii_case(id) && node.is_none_or(|node| proxy.node.eq_ignore_ascii_case(node))
    };
    let open: Vec<_> = proxies.open.iter().filter(is_wanted).collect();
    let Some(latest) = open.iter().max_by_key(|proxy| proxy.stream) else {
        match proxies.closed.iter().find(is_wanted) {
            Some(closed) => bail!("the stream of the proxy {id:?} is closed: {}", printable(&closed.cause)),
            None => bail!(
                "no proxy {id:?} is connected to this node; `proconsul proxies` lists those that are, and the proxy may use another server"
            ),
        }
    };
    if let Some(other) = open.iter().find(|proxy| !proxy.node.eq_ignore_ascii_case(&latest.node)) {
        bail!(
            "proxies on several nodes have the ID {id:?}, such as {:?} and {:?}; choose with --node",
            other.node,
            latest.node
        );
    }
    Ok(latest)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    printable(value.as_str().unwrap_or_default())
}

fn describe(stream: &ProxyView, report: &Value) -> String {
    let mut facts = vec![("Proxy:", format!("{} on node {}", text(&report["id"]), text(&report["node"])))];
    if report["registered_in"].is_string() {
        let (kind, service, place) = (text(&report["kind"]), text(&report["service"]), text(&report["registered_in"]));
        facts.push(("Registration:", format!("{kind} for {service}, in the {place}")));
        facts.push(("Shared by:", format!("{} of the connected proxies", report["shared_by"])));
    }
    facts.push(("State:", printable(&stream.state)));
    facts.extend(report["cause"].as_str().map(|cause| ("Cause:", printable(cause))));
    let nack = stream.last_nack.iter();
    facts.extend(nack.map(|nack| ("Last NACK:", printable(&format!("{}: {}", nack.resource_type, nack.reason)))));
    let leaf = |leaf: &Value| format!("{}, valid until {}", text(&leaf["uri"]), text(&leaf["valid_before"]));
    facts.extend(items(&report["leaves"]).map(|it| ("Leaf:", leaf(it))));
    facts.extend(items(&report["warnings"]).map(text).map(|warning| (label_of(&warning), warning)));
    let incomplete = |error| format!("FROM lacks the config entries, which could not be listed: {}", printable(error));
    facts.extend(report["sources_error"].as_str().map(|error| ("Incomplete:", incomplete(error))));
    let facts: Vec<_> = facts.into_iter().map(|(name, value)| vec![name.to_owned(), value]).collect();
    let mut sections = vec![print::columns(&facts)];

    let resources = items(&report["resources"]).map(|resource| {
        let sources: Vec<_> = items(&resource["sources"]).map(text).collect();
        vec![text(&resource["type"]), text(&resource["name"]), sources.join(", ")]
    });
    let queries = items(&report["queries"]).map(|query| {
        let index =
            query["index"].as_u64().filter(|index| *index > 0).map_or("-".to_owned(), |index| index.to_string());
        vec![text(&query["query"]), text(&query["state"]), index, text(&query["error"])]
    });
    let tables: [(&[&str], Vec<_>); 2] =
        [(&["TYPE", "NAME", "FROM"], resources.collect()), (&["QUERY", "STATE", "INDEX", "ERROR"], queries.collect())];
    sections.extend(
        tables.into_iter().filter(|(_, rows)| !rows.is_empty()).map(|(header, rows)| print::aligned(header, rows)),
    );
    sections.iter().map(|section| section.trim_end()).collect::<Vec<_>>().join("\n\n")
}

/// Returns the label of a warning. A guard that denies traffic must not read as ignored.
fn label_of(warning: &str) -> &'static str {
    let denials = [" is denied", " deny every connection", " is accepted, because"];
    if denials.iter().any(|phrase| warning.contains(phrase)) { "Denied:" } else { "Ignored:" }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_denial_is_not_listed_as_ignored() {
        let warnings = ["every request is denied, because of a fault", "an access log is left out"];
        assert_eq!(warnings.map(label_of), ["Denied:", "Ignored:"]);
    }

    #[test]
    fn a_report_without_config_entries_says_so() {
        let stream: ProxyView = serde_json::from_value(json!({"stream": 1, "id": "web", "node": "a"})).unwrap();
        let described = describe(&stream, &json!({"sources_error": "No cluster leader"}));
        assert!(described.contains("Incomplete:") && described.ends_with("listed: No cluster leader"), "{described}");
        assert!(!describe(&stream, &json!({"sources_error": null})).contains("Incomplete:"));
    }

    #[test]
    fn a_proxy_is_chosen_by_id_and_node() {
        let proxies = json!({
            "open": [
                {"stream": 1, "id": "web", "node": "a"}, {"stream": 2, "id": "web", "node": "b"},
                {"stream": 3, "id": "db", "node": "a"}, {"stream": 4, "id": "db", "node": "a"},
            ],
            "closed": [{"id": "api", "node": "a", "cause": "Permission denied"}],
        });
        let proxies: ProxiesView = serde_json::from_value(proxies).unwrap();
        let chosen = |id, node| choose(&proxies, id, node).map(|it| it.stream).map_err(|error| error.to_string());
        assert_eq!(chosen("db", None), Ok(4));
        assert_eq!(chosen("web", Some("A")), Ok(1));
        for (id, advice) in [("web", "--node"), ("api", "is closed: Permission denied"), ("cart", "proconsul proxies")]
        {
            assert!(chosen(id, None).unwrap_err().contains(advice), "{id}");
        }
    }
}
