//! `proconsul servers`.
use anyhow::{Result, bail};
use proconsul_admin::view::RoutedServerView;

use super::{
    answer::{columns, printable},
    arguments::ServersArguments,
    request,
};
use crate::print;

const HEADER: [&str; 8] = ["DC", "Area", "#", "Server", "Address", "Latency", "Calls", "Choice"];

pub(super) fn run(arguments: &ServersArguments, json: bool) -> Result<()> {
    let mut servers = request::servers(&arguments.listener)?;
    if let Some(datacenter) = &arguments.datacenter {
        servers.retain(|server| server.datacenter == *datacenter);
        if servers.is_empty() {
            bail!(
                "no server of datacenter {datacenter:?} is known; without --datacenter, `proconsul servers` lists all"
            );
        }
    }
    if json {
        print::value(&serde_json::to_value(&servers)?, true);
    } else {
        print::line(&text(&servers));
    }
    Ok(())
}

fn text(servers: &[RoutedServerView]) -> String {
    let header = HEADER.map(str::to_owned).into();
    let rows: Vec<Vec<String>> = std::iter::once(header).chain(servers.iter().map(cells)).collect();
    columns(&rows)
}

fn cells(server: &RoutedServerView) -> Vec<String> {
    let Some(address) = &server.address else {
        let choice = format!("never: {}", server.remark.as_deref().unwrap_or("it cannot be called"));
        let name = printable(&server.name);
        return ["", &server.area, "", &name, "", "", "", &printable(&choice)].map(str::to_owned).into();
    };
    let latency = server.latency_us.map_or_else(|| "-".to_owned(), |us| format!("{:.1} ms", us as f64 / 1e3));
    vec![
        printable(&server.datacenter),
        server.area.clone(),
        (server.position + 1).to_string(),
        printable(&server.name),
        address.clone(),
        latency,
        server.calls.to_string(),
        printable(&choice(server)),
    ]
}

/// Calls that a server gets, and the reason if it gets fewer than others.
fn choice(server: &RoutedServerView) -> String {
    let calls = match server {
        RoutedServerView { is_left_out: true, failures: 0, .. } => "left out".to_owned(),
        RoutedServerView { is_left_out: true, failures, .. } => format!("left out after {failures} failures"),
        RoutedServerView { position: 0, .. } => "writes and reads".to_owned(),
        _ => "reads".to_owned(),
    };
    let remark = server.remark.as_ref().map(|remark| format!("; {remark}"));
    calls + &remark.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str, position: u64) -> RoutedServerView {
        RoutedServerView {
            datacenter: "dc2".into(),
            name: name.into(),
            area: "wan".into(),
            address: Some("10.0.0.1:8300".into()),
            position,
            latency_us: Some(1234),
            ..RoutedServerView::default()
        }
    }

    #[test]
    fn each_server_has_a_row_that_says_which_calls_it_gets() {
        let left_out = RoutedServerView { is_left_out: true, failures: 3, latency_us: None, ..server("b.dc2", 1) };
        let failed = RoutedServerView { remark: Some("gossip reports that it failed".into()), ..server("c.dc2", 2) };
        let stranger = RoutedServerView {
            name: "x".into(),
            area: "wan".into(),
            remark: Some("it is not a server".into()),
            ..RoutedServerView::default()
        };
        assert_eq!(
            text(&[server("a.dc2", 0), left_out, failed, stranger]),
            "\
DC   Area  #  Server  Address        Latency  Calls  Choice
dc2  wan   1  a.dc2   10.0.0.1:8300  1.2 ms   0      writes and reads
dc2  wan   2  b.dc2   10.0.0.1:8300  -        0      left out after 3 failures
dc2  wan   3  c.dc2   10.0.0.1:8300  1.2 ms   0      reads; gossip reports that it failed
     wan      x                                      never: it is not a server"
        );
    }
}
