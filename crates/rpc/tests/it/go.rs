//! Go on either side: the client and the server of `tests/interop/go/cmd/greeter`.
use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use proconsul_rpc::{CallError, Certificates, Client, Result, Server, ServerBuilder, Watched};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind};
use proconsul_trace::internal::ContextExt as _;
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time::timeout};

use crate::fixture::{ANY_PORT, MINUTE, assert_unknown};

/// Environment variable in which `cargo xtask interop` names the binary.
const GREETER_VAR: &str = "PROCONSUL_GO_GREETER";

/// What the Go client prints.
const REPLIES: &str = "\
Hello, Go!
error: the name is empty
hohoho
{Photo:[0 159 255] Labels:map[to:you] Sender:{Name:gopher Age:201}}
{Photo:[] Labels:map[] Sender:{Name: Age:1}}
last: Go
last: Rust
";

#[proconsul_rpc::service]
trait Greeter {
    async fn hello(&self, name: String) -> Result<String>;
    async fn repeat(&self, text: String, times: usize) -> Result<String>;
    async fn stamp(&self, card: Card) -> Result<Card>;
    async fn forget(&self) -> Result<()>;
    #[rpc(watch)]
    async fn last(&self) -> Result<Watched<String>>;
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Card {
    /// Go's `[]byte` is a string on the wire, and a `Vec<u8>` is a list.
    photo: Bytes,
    labels: BTreeMap<String, String>,
    sender: Sender,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Sender {
    name: String,
    age: u8,
}

#[derive(Default)]
struct Polite {
    last: Watched<String>,
    queries: AtomicUsize,
}

impl Greeter for Polite {
    async fn hello(&self, name: String) -> Result<String> {
        if name.is_empty() {
            return Err("the name is empty".into());
        }
        self.last.set(name.clone());
        Ok(format!("Hello, {name}!"))
    }

    async fn repeat(&self, text: String, times: usize) -> Result<String> {
        Ok(text.repeat(times))
    }

    async fn stamp(&self, mut card: Card) -> Result<Card> {
        card.sender.age += 1;
        Ok(card)
    }

    async fn forget(&self) -> Result<()> {
        self.last.set(String::new());
        Ok(())
    }

    async fn last(&self) -> Result<Watched<String>> {
        // The runtime has one thread, so the change comes only after the second query has begun to wait.
        if self.queries.fetch_add(1, SeqCst) == 1 {
            let last = self.last.clone();
            tokio::spawn(async move { last.set("Rust".into()) });
        }
        Ok(self.last.clone())
    }
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_client_calls_on_a_yamux_stream_with_go_peers() {
    assert_go_calls(Server::builder(), &[]).await;
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_client_calls_on_a_plain_connection_with_go_peers() {
    assert_go_calls(Server::builder(), &["-plain"]).await;
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_client_calls_with_mtls_with_go_peers() {
    let ca = create::ca(&CaRequest::default()).unwrap();
    let [server, client] = [Kind::Server { node: None }, Kind::Client]
        .map(|kind| create::cert(&CertRequest { kind, ..CertRequest::default() }, &ca.cert_pem, &ca.key_pem).unwrap());
    let folder = tempfile::tempdir().unwrap();
    for (name, pem) in [("ca.pem", &ca.cert_pem), ("client.pem", &client.cert_pem), ("client-key.pem", &client.key_pem)]
    {
        std::fs::write(folder.path().join(name), pem).unwrap();
    }
    let builder = Server::builder().tls(Certificates::from_pem(ca.cert_pem, server.cert_pem, server.key_pem));
    assert_go_calls(builder, &["-certs", folder.path().to_str().unwrap()]).await;
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_server_replies_to_the_typed_client_with_go_peers() {
    let (_server, client) = go_server().await;
    let greeter = GreeterClient::new(&client);
    assert_eq!(greeter.hello("Rust".into()).await.unwrap(), "Hello, Rust!");
    assert_eq!(greeter.repeat("ho".into(), 3).await.unwrap(), "hohoho");
    let full = Card {
        photo: Bytes::from_static(&[0, 159, 255]),
        labels: [("to".into(), "you".into())].into(),
        sender: Sender { name: "crab".into(), age: 200 },
    };
    for mut card in [full, Card::default()] {
        let stamped = greeter.stamp(card.clone()).await.unwrap();
        card.sender.age += 1;
        assert_eq!(stamped, card);
    }

    let mut last = greeter.last();
    assert_eq!(timeout(MINUTE, last.changed()).await.unwrap().unwrap(), "Rust");
    let (changed, forgotten) = tokio::join!(timeout(MINUTE, last.changed()), greeter.forget());
    // Go replies with `struct{}`.
    let () = forgotten.unwrap();
    assert_eq!(changed.unwrap().unwrap(), "");
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_server_ignores_the_trace_in_a_header_with_go_peers() {
    let (_server, client) = go_server().await;
    let trace = proconsul_rpc::trace::Context::collecting_hops();
    let greeter = GreeterClient::new(&client);
    let reply = proconsul_rpc::trace::Span::carrying(trace.clone()).instrument(greeter.hello("Rust".into())).await;
    assert_eq!((reply.unwrap().as_str(), trace.hops().unwrap().received()), ("Hello, Rust!", None));
}

#[tokio::test]
#[ignore = "needs Go"]
async fn errors_of_a_server_say_whether_the_handler_has_run_with_go_peers() {
    let (_server, client) = go_server().await;
    let error = GreeterClient::new(&client).hello(String::new()).await.unwrap_err();
    assert!(matches!(&error, CallError::Failed(text) if text == "the name is empty"), "{error:?}");
    assert_unknown(client.call::<()>("Greeter.Wave", &"Rust").await, "can't find method Greeter.Wave");
    client.call::<()>("Status.Ping", &()).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_handler_that_relays_a_refusal_has_run_with_go_peers() {
    let (_server, client) = go_server().await;
    let rust = Client::mock(GreeterServer::new(Polite::default())).await.unwrap();
    // The first is a wrong argument. The second names the Go handler's own method, which the Rust server lacks.
    for method in ["Greeter.Hello", "Greeter.Relay"] {
        let Err(CallError::NotRun(refusal)) = rust.call::<()>(method, &7).await else { panic!("no refusal") };
        let text = refusal.to_string();
        assert_unknown(client.call::<()>("Greeter.Relay", &text).await, &text);
    }
}

/// The server closes its connection if a stream is reset before it has read the first byte, as Consul does.
#[tokio::test]
#[ignore = "needs Go"]
async fn calls_that_are_dropped_at_any_poll_spare_a_waiting_call_with_go_peers() {
    let (_server, client) = go_server().await;
    let greeter = GreeterClient::new(&client);
    greeter.hello("first".into()).await.unwrap();
    let dropping = async {
        for round in 0..600 {
            let yields = async {
                for _ in 0..round % 6 {
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                biased;
                reply = greeter.repeat("x".repeat(round * 97 % 30_000), 0) => assert_eq!(reply.unwrap(), ""),
                () = yields => {}
            }
        }
    };
    // A query that is not repeatable fails with its connection.
    let waiting = client.call::<serde::de::IgnoredAny>("Greeter.Last", &BTreeMap::from([("Index", 1000)]));
    tokio::select! {
        result = waiting => panic!("the waiting call has ended: {result:?}"),
        () = dropping => {}
    }
    greeter.hello("last".into()).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Go"]
async fn a_client_reads_a_stream_and_gets_typed_errors_as_text_with_go_peers() {
    let mut command = greeter();
    let server = Server::builder()
        .service(crate::jobs::JobsServer::new(crate::jobs::Queue::default()))
        .bind(ANY_PORT)
        .await
        .unwrap();
    command.args(["-jobs", &server.address().to_string()]);
    let output = timeout(MINUTE, spawn_blocking(move || command.output())).await.unwrap().unwrap().unwrap();
    let expected = "<nil>\nbackup is queued already\n<nil>\n25 50 75 100 <nil>\nthere is no job 9\n";
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
}

/// Runs the Go client with `flags` against a server from `builder`.
async fn assert_go_calls(builder: ServerBuilder, flags: &[&str]) {
    let mut command = greeter();
    let polite = Arc::new(Polite::default());
    let server = builder.service(GreeterServer::from_arc(Arc::clone(&polite))).bind(ANY_PORT).await.unwrap();
    command.args(["-call", &server.address().to_string()]).args(flags);
    // After a timeout the server is dropped, and the Go client exits.
    let output = timeout(MINUTE, spawn_blocking(move || command.output())).await.unwrap().unwrap().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), REPLIES);
    assert_eq!(polite.last.get(), "", "the client's last call is Greeter.Forget");
}

/// The Go server of one test, killed when dropped.
struct GoServer(Child);

impl Drop for GoServer {
    fn drop(&mut self) {
        let _ = self.0.kill(); // an error means that it has exited
        let _ = self.0.wait();
    }
}

async fn go_server() -> (GoServer, Client) {
    let mut server = GoServer(greeter().args(["-listen", ANY_PORT]).stdout(Stdio::piped()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(server.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let address = line.trim().strip_prefix("listening ").expect("the server prints its address");
    (server, Client::connect(address).await.unwrap())
}

/// Returns a command for the named binary, which must exist, or for one built earlier.
fn greeter() -> Command {
    let built = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/interop/go/bin/greeter");
    let binary = std::env::var_os(GREETER_VAR).map(PathBuf::from).or_else(|| built.exists().then_some(built));
    Command::new(binary.expect("`cargo xtask interop` builds the Go programs"))
}
