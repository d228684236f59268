//! grpc-go's interoperability suite in both directions, and h2spec. The programs are in `tests/interop/go/conformance`.
use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use proconsul_rpc::{Certificates, Client, Server};
use tokio::task::spawn_blocking;

use crate::{fixture::*, interop};

/// Returns the program that `cargo xtask interop` names, which must exist, or one built earlier.
fn conformance() -> PathBuf {
    let built = Path::new(env!("CARGO_MANIFEST_DIR")).join("../interop/go/bin/conformance");
    let program =
        std::env::var_os("PROCONSUL_GO_CONFORMANCE").map(PathBuf::from).or_else(|| built.exists().then_some(built));
    program.expect("`cargo xtask interop` builds the Go programs")
}

fn folder_of(pki: &Pki) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, pem) in [("ca.pem", &pki.ca), ("server.pem", &pki.server.cert_pem), ("server.key", &pki.server.key_pem)]
    {
        std::fs::write(folder.path().join(name), pem).unwrap();
    }
    folder
}

/// Runs a command that has to succeed, and returns its output.
async fn output_of(mut command: Command) -> String {
    let output = spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    printed
}

#[tokio::test]
#[ignore = "needs Go"]
async fn the_server_passes_grpc_gos_client_in_clear_and_with_tls_with_go_peers() {
    let program = conformance();
    let pki = Pki::new().unwrap();
    let folder = folder_of(&pki);
    for (builder, tls) in
        [(Server::builder(), Path::new("")), (Server::builder().tls(server_only(&pki)), folder.path())]
    {
        let server = builder.grpc(interop::service()).bind(ANY_PORT).await.unwrap();
        let mut command = Command::new(&program);
        command.arg("-tls").arg(tls).args(["call", &server.address().to_string()]);
        let passed = output_of(command).await;
        assert_eq!(Vec::from_iter(passed.lines()), [&interop::CASES[..], &["rpc_soak", "channel_soak"]].concat());
    }
}

#[tokio::test(start_paused = true)]
async fn the_channel_passes_the_suite_against_its_own_server() {
    let (_server, channel) = in_memory(Server::builder().grpc(interop::service())).await;
    pass_the_suite(channel).await;
}

#[tokio::test]
#[ignore = "needs Go"]
async fn the_channel_passes_the_suite_against_grpc_gos_server_in_clear_and_with_tls_with_go_peers() {
    let program = conformance();
    let pki = Pki::new().unwrap();
    let folder = folder_of(&pki);
    for (builder, tls) in
        [(Client::builder(), Path::new("")), (Client::builder().tls(Certificates::ca_pem(&pki.ca)), folder.path())]
    {
        let mut server = Command::new(&program)
            .arg("-tls")
            .arg(tls)
            .arg("serve")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let address = BufReader::new(server.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let eager = proconsul_rpc::GrpcClientSettings::default().keepalive(SECOND / 4, HOUR);
        let channel = builder.servers([address]).grpc_settings(eager).build().await.unwrap().channel();
        pass_the_suite(channel.clone()).await;
        interop::drop_calls_beside_a_stream(channel.clone()).await.unwrap();
        // The server would close the connection at the fourth ping of this pause.
        interop::wait_for_a_message(channel, 2 * SECOND).await.unwrap();
        assert!(server.wait().unwrap().success());
    }
}

async fn pass_the_suite(channel: proconsul_rpc::Channel) {
    for name in interop::CASES {
        interop::case(channel.clone(), name).await.expect(name);
    }
}

#[tokio::test]
#[ignore = "needs Go"]
async fn the_server_passes_h2spec_with_go_peers() {
    let program = conformance();
    // h2spec wants a page with a body, and tests the limit of streams by reaching it.
    let page = axum::Router::new().fallback(async |_: bytes::Bytes| "a page for h2spec");
    let settings = proconsul_rpc::GrpcServerSettings::default().max_concurrent_streams(100);
    let server = Server::builder().http(page).grpc_settings(settings).bind(ANY_PORT).await.unwrap();
    let mut command = Command::new(program.with_file_name("h2spec"));
    command.args([
        "--strict",
        "--timeout",
        "20",
        "--host",
        "127.0.0.1",
        "--port",
        &server.address().port().to_string(),
    ]);
    let report = output_of(command).await;
    assert!(report.contains("146 passed, 0 skipped, 0 failed"), "{report}");
}
