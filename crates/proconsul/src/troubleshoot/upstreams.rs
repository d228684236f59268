//! `proconsul troubleshoot upstreams`: the upstreams in an Envoy's configuration.
use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{
    envoy::Envoy,
    path::{Filter, OUTBOUND_LISTENER, PUBLIC_LISTENER, addresses, listener_id},
};
use crate::{
    api::Fields,
    print::{self, printable},
};

const HEADER: [&str; 3] = ["IPs ", "Virtual ", "Cluster Names"];

const ADVICE: &str = "  \nIf you cannot find the upstream address or cluster for a transparent proxy upstream:
  -> Check intentions: a transparent proxy gets only the upstreams that an intention allows it to reach.
  -> Compare the addresses above with the DNS record of the upstream, `NAME.virtual.consul`. \
`proconsul troubleshoot proxy -upstream NAME` finds out why one is missing.";

pub(super) async fn run(address: &str, json: bool) -> Result<()> {
    let listed = list(&Envoy::read_config(address).await.context("error calling GetUpstreams")?);
    print::line(&if json { listed.to_string() } else { text(&listed) });
    Ok(())
}

pub(super) fn list(envoy: &Envoy) -> Value {
    let ids = envoy.listeners().iter().map(|listener| listener_id(listener["name"].text()));
    let ids = ids.filter(|id| !["", PUBLIC_LISTENER, OUTBOUND_LISTENER, "inbound_listener"].contains(id));
    let row = |chain: &Value| {
        let ips = Some(addresses(chain)).filter(|ips| !ips.is_empty())?;
        let filter = Filter::of(envoy, chain)?;
        // As in Consul, `virtual` is true for HTTP, whatever kind of address it is.
        Some(json!({"ips": ips, "virtual": filter.protocol != "tcp", "clusters": filter.clusters}))
    };
    let rows: Vec<_> = envoy.filter_chains(OUTBOUND_LISTENER).into_iter().filter_map(row).collect();
    json!({"explicit": ids.collect::<Vec<_>>(), "transparent": rows})
}

pub(super) fn text(listed: &Value) -> String {
    let (ids, rows) = (listed["explicit"].texts(), listed["transparent"].items());
    let joined = |list: &Value| printable(&list.texts().join(", "));
    let rows: Vec<_> =
        rows.iter().map(|row| [joined(&row["ips"]), row["virtual"].to_string(), joined(&row["clusters"])]).collect();
    let widths: [usize; 3] = std::array::from_fn(|column| {
        rows.iter().map(|row| row[column].chars().count()).fold(HEADER[column].len(), usize::max)
    });
    let cells = |row: [&str; 3]| [0, 1, 2].map(|column| format!("{:1$}", row[column], widths[column])).join("\t");

    let mut lines = vec![format!("==> Upstreams (explicit upstreams only) ({})\n", ids.len())];
    lines.extend(ids.iter().map(|id| format!("  {}", printable(id))));
    lines.push(format!("==> Upstream IPs (transparent proxy only) ({})", rows.len()));
    lines.push(cells(HEADER) + " ");
    lines.extend(rows.iter().map(|row| cells(row.each_ref().map(String::as_str)) + "\t"));
    lines.push(ADVICE.to_owned());
    lines.join("\n")
}
