mod commands;
mod http;
mod network;
mod runners;

use std::time::Duration;

use proconsul_structs::{GoDuration, check::CheckType};

use super::{CheckKind, CheckSpec, Status, probe::Probe};
use crate::outbound::tls::TlsClient;

/// Timeout of a check whose target hangs.
const SHORT: GoDuration = GoDuration(200_000_000);

fn periodic() -> CheckType {
    CheckType { interval: Duration::from_secs(10).into(), ..CheckType::default() }
}

async fn run_with(check: CheckType, tls: &TlsClient, docker_host: &str) -> (Status, String) {
    let probe =
        Probe::new(CheckKind::of(&check).unwrap(), &CheckSpec::new("check".into(), check), docker_host).unwrap();
    let outcome = probe.run(tls).await;
    (outcome.status, String::from_utf8(outcome.output).unwrap())
}

/// Runs a check once.
async fn run(check: CheckType) -> (Status, String) {
    run_with(check, &TlsClient::new(|| None), "no daemon").await
}

/// Returns a socket that is bound but does not listen, and its address.
fn refusing() -> (tokio::net::TcpSocket, String) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}
