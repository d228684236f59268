//! Tunnels through an HTTP proxy: a scripted one, and tinyproxy.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_rpc::{BuildError, Client, ClientBuilder, TestCa};
use proconsul_testkit::{PATIENCE, ReservedPort};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use crate::{
    connecting::{SYSTEMS, System},
    fixture::*,
};

/// A user and a password in a URL, and the same in a header.
const CREDENTIALS: &str = "carol:open%40sesame";
const BASIC: &str = "Y2Fyb2w6b3BlbkBzZXNhbWU=";

#[derive(Clone, Copy)]
enum Script {
    /// Connects every tunnel to this server, whatever name it is asked for.
    Tunnel(SocketAddr),
    /// Sends these bytes, then the request, and closes the connection.
    Respond(&'static str),
}

struct Proxy {
    address: SocketAddr,
    heads: Arc<Mutex<Vec<String>>>,
}

impl Proxy {
    async fn start(script: Script) -> Self {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let proxy = Self { address: listener.local_addr().unwrap(), heads: Arc::default() };
        let heads = Arc::clone(&proxy.heads);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Self::serve(client, script, Arc::clone(&heads)));
            }
        });
        proxy
    }

    async fn serve(mut client: TcpStream, script: Script, heads: Arc<Mutex<Vec<String>>>) -> std::io::Result<()> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(client.read_u8().await?.into());
        }
        heads.lock().push(head.clone());
        match script {
            Script::Respond(response) => client.write_all(format!("{response}{head}").as_bytes()).await,
            Script::Tunnel(server) => {
                let mut server = TcpStream::connect(server).await?;
                client.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n").await?;
                copy_bidirectional(&mut client, &mut server).await.map(drop)
            }
        }
    }

    fn client(&self, server: &str) -> ClientBuilder {
        Client::builder().servers([server]).http_proxy(format!("http://{CREDENTIALS}@{}", self.address))
    }

    /// Returns the first lines of the requests since the last call.
    fn take_requests(&self) -> Vec<String> {
        self.heads.lock().drain(..).map(|head| head.lines().next().unwrap().to_owned()).collect()
    }
}

#[track_caller]
fn assert_no_credentials(text: &str) {
    assert!(!["carol", "sesame", BASIC].iter().any(|secret| text.contains(secret)), "{text}");
}

#[tokio::test]
async fn the_proxy_resolves_the_name_and_tls_runs_from_end_to_end() {
    let ca = TestCa::new().unwrap();
    for has_tls in [false, true] {
        let server = Node::new("alpha").builder();
        let server = if has_tls { server.tls(ca.server().unwrap()) } else { server }.bind(ANY_PORT).await.unwrap();
        let proxy = Proxy::start(Script::Tunnel(server.address())).await;
        let builder = proxy.client("shop.invalid:7000");
        assert_no_credentials(&format!("{builder:?}"));
        let client = if has_tls { builder.tls(ca.client("billing").unwrap()) } else { builder }.build().await.unwrap();
        for seen in
            [LaboratoryClient::new(&client).seen().await.unwrap(), query(client.channel(), "seen").await.unwrap()]
        {
            assert_eq!(seen.names.contains(&"billing".to_owned()), has_tls);
        }
        let head = format!(
            "CONNECT shop.invalid:7000 HTTP/1.1\r\nHost: shop.invalid:7000\r\nProxy-Authorization: Basic {BASIC}\r\n\r\n"
        );
        assert_eq!(*proxy.heads.lock(), [&*head; 2]);
        assert_no_credentials(&format!("{client:?} {:?}", client.servers()));
    }
}

#[tokio::test]
async fn urls_addresses_and_discovered_servers_go_through_the_proxy() {
    let server = Node::new("alpha").builder().bind(ANY_PORT).await.unwrap();
    let (proxy, closed) = (Proxy::start(Script::Tunnel(server.address())).await, ReservedPort::new());
    let discovered = Client::builder().discover(futures_util::stream::iter([vec![closed.address]]));
    for (builder, expected) in [
        (proxy.client("http://shop.invalid"), "shop.invalid:80".to_owned()),
        (proxy.client(&closed.address.to_string()), closed.address.to_string()),
        (discovered.http_proxy(proxy.address.to_string()), closed.address.to_string()),
    ] {
        assert_eq!(System::Grpc.name(&builder.build().await.unwrap()).await.unwrap(), "alpha");
        assert_eq!(proxy.take_requests(), [format!("CONNECT {expected} HTTP/1.1")]);
    }
}

#[tokio::test]
async fn bytes_that_arrive_with_the_proxys_response_are_kept() {
    let listener = TcpListener::bind(ANY_PORT).await.unwrap();
    let builder =
        Client::builder().servers(["shop.invalid:7000"]).http_proxy(listener.local_addr().unwrap().to_string());
    let channel = builder.build().await.unwrap().channel();
    let respond = async {
        let (mut client, _) = listener.accept().await.unwrap();
        client.read_u8().await.unwrap();
        // An empty SETTINGS frame follows the head.
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        client
    };
    tokio::join!(channel.wait_for_connection(PATIENCE), respond).0.unwrap();
}

#[tokio::test]
async fn a_refusal_has_not_run_and_has_the_status_but_no_credentials() {
    for (response, expected) in [
        ("HTTP/1.1 407 No\r\n\r\n", "407 Proxy Authentication Required (check the user and the password"),
        ("HTTP/1.0 403 carol may not\r\n\r\n", "403 Forbidden (check that the proxy allows CONNECT"),
        ("HTTP/1.1 502 Bad\r\nContent-Length: 9999\r\n\r\n", "502 Bad Gateway (check that the proxy can resolve"),
        ("SSH-2.0\r\n", "is it an HTTP proxy?"),
    ] {
        let proxy = Proxy::start(Script::Respond(response)).await;
        for system in SYSTEMS {
            let client = proxy.client("shop.invalid:7000").hold(Duration::ZERO).build().await.unwrap();
            let result = system.name(&client).await;
            assert_no_credentials(&format!("{result:#?}"));
            assert_not_run(result, expected);
        }
    }
}

#[tokio::test]
async fn a_proxy_that_is_down_is_not_bypassed() {
    let (server, closed) = (Node::new("alpha").builder().bind(ANY_PORT).await.unwrap(), ReservedPort::new());
    let builder = Client::builder().servers([server.address()]).hold(Duration::ZERO);
    let client = builder.http_proxy(format!("http://{CREDENTIALS}@{}", closed.address)).build().await.unwrap();
    for system in SYSTEMS {
        assert_not_run(system.name(&client).await, &format!("the proxy {} cannot be reached", closed.address));
    }
}

#[tokio::test]
async fn the_wait_for_a_connection_names_a_proxy_that_stays_silent() {
    const BRIEFLY: Duration = Duration::from_millis(20);
    // The kernel accepts the connections, and nobody reads them.
    let silent = TcpListener::bind(ANY_PORT).await.unwrap();
    let address = silent.local_addr().unwrap();
    let builder =
        || Client::builder().servers(["shop.invalid:7000"]).http_proxy(format!("http://{CREDENTIALS}@{address}"));
    for system in SYSTEMS {
        let while_dialling = system.wait(&builder().build().await.unwrap(), BRIEFLY).await.unwrap_err().to_string();
        let after_a_dial = system.causes(&builder().connect_timeout(BRIEFLY).build().await.unwrap()).await;
        for error in [while_dialling, after_a_dial] {
            assert!(error.contains(&format!("through the proxy {address}")), "{error}");
            assert_no_credentials(&error);
        }
    }
}

#[tokio::test]
async fn a_proxy_that_cannot_be_used_fails_the_build() {
    let to = |server: &str, url: &str| Client::builder().servers([server]).http_proxy(url);
    for (builder, expected) in [
        (to("shop.invalid:1", "http://carol:open@sesame@127.0.0.1:1"), "percent-encoded"),
        (to("shop.invalid:1", "socks5://carol:sesame@127.0.0.1:1"), "begins with http://"),
        (to("shop.invalid:1", "https://carol:sesame@127.0.0.1:1"), "begins with http://"),
        (to("shop.invalid", "127.0.0.1:1"), "host:port"),
        (to("shop.invalid:1", "127.0.0.1:1").connect_with_name(TcpStream::connect), "only one way"),
    ] {
        let error = builder.build().await.unwrap_err();
        assert!(matches!(error, BuildError::Proxy(_)) && error.to_string().contains(expected), "{error}");
        assert_no_credentials(&error.to_string());
    }
}

#[cfg(target_os = "linux")]
mod processes {
    use std::{env, fs};

    use proconsul_testkit::until;
    use tokio::process::Command;

    use super::*;

    /// Names the server that a child process calls, and whether it asks for the variables.
    const CHILD: &str = "PROCONSUL_TEST_PROXY_CHILD";

    /// The variables belong to the process, so each case calls from a child process.
    #[tokio::test]
    async fn the_variables_choose_the_proxy_only_if_the_user_asks_for_that() {
        if let Ok(words) = env::var(CHILD) {
            let (way, server) = words.split_once(' ').unwrap();
            let builder = Client::builder().servers([server]);
            match if way == "env" { builder.http_proxy_from_env() } else { builder }.build().await {
                Ok(client) => println!("called {}", System::NetRpc.name(&client).await.unwrap()),
                Err(error) => println!("{error}"),
            }
            return;
        }
        let direct = Node::new("direct").builder().bind(ANY_PORT).await.unwrap();
        let behind = Node::new("behind").builder().bind(ANY_PORT).await.unwrap();
        let url = format!("http://{}", Proxy::start(Script::Tunnel(behind.address())).await.address);
        let (url, port) = (url.as_str(), direct.address().port());
        for (way_and_host, variables, expected) in [
            ("env shop.invalid", &[("HTTPS_PROXY", url)][..], "called behind"),
            ("env http://shop.invalid", &[("https_proxy", url), ("NO_PROXY", "other.invalid")], "called behind"),
            ("env shop.invalid", &[("HTTPS_PROXY", ""), ("https_proxy", url)], "called behind"),
            ("env shop.invalid", &[("ALL_PROXY", url), ("REQUEST_METHOD", "GET")], "called behind"),
            ("env localhost", &[("HTTPS_PROXY", url)], "called direct"),
            ("env localhost", &[("HTTPS_PROXY", url), ("NO_PROXY", "a.invalid, localhost")], "called direct"),
            ("env 127.0.0.1", &[("HTTPS_PROXY", url), ("no_proxy", "127.0.0.0/8")], "called direct"),
            ("env http://localhost", &[("HTTP_PROXY", url), ("HTTPS_PROXY", "")], "called direct"),
            ("default localhost", &[("HTTPS_PROXY", url)], "called direct"),
            ("env localhost", &[("HTTPS_PROXY", "http://carol:open sesame@127.0.0.1:1")], "HTTPS_PROXY is malformed"),
        ] {
            let mut child = Command::new(env::current_exe().unwrap());
            child.args(["the_variables_choose_the_proxy", "--nocapture"]);
            let inherited =
                env::vars_os().filter(|(name, _)| !name.to_string_lossy().to_uppercase().ends_with("_PROXY"));
            child.env_clear().envs(inherited).envs(variables.iter().copied());
            let output = child.env(CHILD, format!("{way_and_host}:{port}")).output().await.unwrap();
            let report = String::from_utf8_lossy(&output.stdout);
            assert!(report.contains(expected), "{way_and_host} {variables:?}: {output:?}");
            assert_no_credentials(&report);
        }
    }

    #[tokio::test]
    #[ignore = "needs tinyproxy"]
    async fn tinyproxy_carries_both_systems_and_its_refusals_name_their_remedies() {
        let (ca, port, closed) = (TestCa::new().unwrap(), ReservedPort::new(), ReservedPort::new());
        let plain = Node::new("plain").builder().bind(ANY_PORT).await.unwrap();
        let secure = Node::new("secure").builder().tls(ca.server().unwrap()).bind(ANY_PORT).await.unwrap();
        let forbidden = Node::new("forbidden").builder().bind(ANY_PORT).await.unwrap();
        let config = tempfile::NamedTempFile::new().unwrap();
        let allowed =
            [plain.address(), secure.address(), closed.address].map(|it| format!("ConnectPort {}\n", it.port()));
        let settings = format!("Listen 127.0.0.1\nPort {}\nBasicAuth carol sesame\nTimeout 600\n", port.address.port());
        fs::write(&config, settings + &allowed.concat()).unwrap();
        let mut command = Command::new("tinyproxy");
        command.arg("-d").arg("-c").arg(config.path()).stdout(std::process::Stdio::null());
        let _proxy = command.kill_on_drop(true).spawn().expect("tinyproxy is on the PATH");
        until("tinyproxy listens", async || TcpStream::connect(port.address).await.is_ok()).await;

        let to = |server: SocketAddr, credentials: &str| {
            let url = format!("http://{credentials}{}", port.address);
            Client::builder().servers([format!("localhost:{}", server.port())]).http_proxy(url)
        };
        for system in SYSTEMS {
            let with_tls = to(secure.address(), "carol:sesame@").tls(ca.client("billing").unwrap());
            for (builder, name) in [(to(plain.address(), "carol:sesame@"), "plain"), (with_tls, "secure")] {
                let client = builder.build().await.unwrap();
                system.wait(&client, PATIENCE).await.unwrap();
                assert_eq!(system.name(&client).await.unwrap(), name);
            }
            for (builder, expected) in [
                (to(plain.address(), ""), "407 Proxy Authentication Required (put a user and a password"),
                (to(plain.address(), "carol:sesame2@"), "(check the user and the password"),
                (to(forbidden.address(), "carol:sesame@"), "403 Forbidden"),
                (to(closed.address, "carol:sesame@"), "can resolve and reach the server"),
            ] {
                let client = builder.hold(Duration::ZERO).build().await.unwrap();
                assert_not_run(system.name(&client).await, expected);
                let error = system.causes(&client).await;
                assert!(error.contains(expected), "{error}");
                assert_no_credentials(&error);
            }
        }
    }
}
