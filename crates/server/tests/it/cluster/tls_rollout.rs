//! A running cluster turns mTLS on by reloads.
use proconsul_mux::driver::{Entry, TlsFacts};
use proconsul_server::Config;
use proconsul_tls::Settings;

use super::support::Cluster;
use crate::support::{Certs, until};

#[tokio::test(flavor = "multi_thread")]
async fn reloads_replace_rafts_connections_by_encrypted_and_then_by_authenticated_ones() {
    let certs = Certs::new();
    let settings = |outgoing, incoming| -> Settings {
        let mut settings = certs.strict("server");
        let policy = &mut settings.internal_rpc;
        (policy.verify_outgoing, policy.verify_server_hostname, policy.verify_incoming) =
            (outgoing, outgoing, incoming);
        settings
    };
    let cluster = Cluster::start(3, |setup| setup.config.tls = settings(false, false)).await;
    let has_only = |fits: &dyn Fn(Option<&TlsFacts>) -> bool| {
        let entries: Vec<_> = cluster.running().flat_map(|server| server.registry().entries()).collect();
        let is_raft = |entry: &Entry| entry.label() == "raft";
        entries.iter().filter(|entry| is_raft(entry)).count() >= 2 && entries.iter().all(|entry| fits(entry.tls()))
    };
    until("Raft in plaintext", async || has_only(&|tls| tls.is_none())).await;

    for verify_incoming in [false, true] {
        for (server, setup) in cluster.running().zip(&cluster.setups) {
            server.reconfigure(Config { tls: settings(true, verify_incoming), ..setup.config.clone() }).await.unwrap();
        }
        let fits = |tls: Option<&TlsFacts>| tls.is_some_and(|tls| tls.certificate.is_some() == verify_incoming);
        until("new connections", async || has_only(&fits)).await;
        cluster.settled().await;
    }
}
