//! Tests against a scripted Vault on loopback. The binary's tests use a real Vault.
use std::{fs, os::unix::fs::symlink, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::join_all;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{advance, pause, resume},
};

use crate::{
    config::TlsConfig,
    files::FILE_BYTES_MAX,
    login::AuthMethod,
    transport::{ADMITTED_MAX, RESPONSE_BYTES_MAX},
    *,
};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug)]
struct Seen {
    /// Method, and path below `/v1`.
    line: String,
    token: String,
    namespace: String,
    body: Value,
}

/// Status with any further header lines, and body. `None`: no response.
type Response = Option<(String, String)>;

struct Mock {
    address: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    _serving: JoinSet<()>,
}

impl Mock {
    async fn new(respond: impl Fn(&Seen) -> Response + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let record = Arc::clone(&seen);
        let serve = async move {
            let mut silent = Vec::new();
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let Some(request) = read_request(&mut stream).await else { continue };
                record.lock().push(request.clone());
                let Some((status, body)) = respond(&request) else {
                    silent.push(stream);
                    continue;
                };
                let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
                let _closed = stream.write_all((head + &body).as_bytes()).await;
            }
        };
        Self { address, seen, _serving: JoinSet::from_iter([serve]) }
    }

    fn client(&self, more: Value, token_dirs: &[PathBuf]) -> Vault {
        let mut config = json!({"Address": self.address, "RootPKIPath": "root", "IntermediatePKIPath": "signing"});
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        Vault::new(Config::read(&config).unwrap(), token_dirs.to_vec())
    }

    /// Returns the requests since the last call.
    fn take(&self) -> Vec<Seen> {
        std::mem::take(&mut self.seen.lock())
    }

    fn take_lines(&self) -> Vec<String> {
        self.take().into_iter().map(|seen| seen.line).collect()
    }
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> Option<Seen> {
    let mut head = String::new();
    while stream.read_line(&mut head).await.ok()? > 2 {}
    let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().to_owned();
    let mut body = vec![0; header("content-length: ").parse().unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    Some(Seen {
        line: head.split_once(" HTTP")?.0.replace("/v1/", ""),
        token: header("x-vault-token: "),
        namespace: header("x-vault-namespace: "),
        body: serde_json::from_slice(&body).unwrap_or_default(),
    })
}

fn with_status(status: u16, body: impl ToString) -> Response {
    Some((format!("{status} Status"), body.to_string()))
}

/// Responds to every request with a success that has the fields of logins and signatures.
fn success(_: &Seen) -> Response {
    let auth = json!({"client_token": "issued", "lease_duration": 100, "renewable": true});
    with_status(200, json!({"auth": auth, "data": {"certificate": "PEM"}}))
}

fn login(kind: &str, params: Value) -> Value {
    json!({"auth_method": {"type": kind, "params": params}})
}

async fn skip(time: Duration) {
    pause();
    advance(time).await;
    resume();
}

#[test]
fn a_configuration_is_read_in_any_letter_case_and_errors_repeat_no_value() {
    let read = |keys: &str| Config::read(&serde_json::from_str(&format!("{{{keys}}}")).unwrap());
    let config = read(r#""token": "s3cret", "intermediatepkipath": "/a/", "tlsskipverify": "true""#).unwrap();
    assert!(config.intermediate.path == "a" && config.tls.skip_verify && !format!("{config:?}").contains("s3cret"));
    for (keys, text) in [
        ("", "must provide a Vault token"),
        (r#""Token": "s3cret", "AuthMethod": {}"#, "but not both"),
        (r#""Token": "s3cret""#, "intermediate PKI backend"),
        (r#""Token": ["s3cret"]"#, "'Token' must be a string"),
        (r#""AuthMethod": {"Params": "s3cret"}"#, "must be a map"),
    ] {
        let error = read(keys).unwrap_err().to_string();
        assert!(error.contains(text) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn the_environment_fills_only_the_tls_settings_that_are_not_set() {
    let own = TlsConfig { ca_path: "own".into(), ..TlsConfig::default() };
    let tls = own.or_environment(&|name| name.to_owned());
    assert_eq!([tls.ca_file, tls.ca_path, tls.key_file], ["", "own", "VAULT_CLIENT_KEY"]);
}

#[test]
fn a_key_in_place_of_its_file_is_not_printed() {
    let body = "k".repeat(64);
    let ca_file = format!("-----BEGIN EC PRIVATE KEY-----\n{body}\n-----END EC PRIVATE KEY-----\n");
    let error = TlsConfig { ca_file, ..TlsConfig::default() }.load(true).err().unwrap().to_string();
    assert!(error.contains("CAFile") && !error.contains(&body), "{error}");
}

#[tokio::test]
async fn each_request_has_the_namespace_of_its_mount() {
    let mock = Mock::new(success).await;
    let vault = mock.client(json!({"Token": "t", "Namespace": "all", "RootPKINamespace": "top"}), &[]);
    vault.sign_leaf("csr", HOUR).await.unwrap();
    vault.cross_sign("root").await.unwrap();
    vault.unmount_intermediate().await.unwrap();
    let seen: Vec<_> = mock.take().iter().map(|it| format!("{} {} {}", it.namespace, it.token, it.line)).collect();
    let expected = [
        "all t GET auth/token/lookup-self",
        "all t PUT signing/sign/leaf-cert",
        "top t PUT root/root/sign-self-issued",
        "all t DELETE sys/mounts/signing",
    ];
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn a_login_has_the_path_and_the_body_of_its_method() {
    let mock = Mock::new(success).await;
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("file");
    let empty = dir.path().join("empty");
    fs::write(&file, "content\n").unwrap();
    fs::write(&empty, "\n").unwrap();
    let user = json!({"username": "a b?", "password": "p"});
    let jwt = json!({"role": "r", "jwt": "content"});
    let approle = |secret| json!({"role_id_file_path": file, "secret_id_file_path": secret});
    for (kind, params, path, body) in [
        ("approle", approle(&file), "", json!({"role_id": "content", "secret_id": "content"})),
        ("approle", approle(&empty), "", json!({"role_id": "content"})),
        ("jwt", json!({"role": "r", "path": file}), "", jwt.clone()),
        ("kubernetes", json!({"role": "r", "token_path": file}), "", jwt),
        ("okta", user.clone(), "/a%20b%3F", user.clone()),
        ("radius", user.clone(), "/a%20b%3F", user),
    ] {
        mock.client(login(kind, params), &[dir.path().into()]).sign_leaf("csr", HOUR).await.unwrap();
        let seen = mock.take();
        assert_eq!((&seen[0].line, &seen[0].body), (&format!("PUT auth/{kind}/login{path}"), &body));
        assert_eq!(seen[1].token, "issued");
    }
}

#[tokio::test]
async fn no_file_outside_the_allowed_directories_is_sent() {
    let mock = Mock::new(success).await;
    let dir = TempDir::new().unwrap();
    let at = |name: &str| dir.path().join(name);
    for name in ["allowed", "allowed-not"] {
        fs::create_dir(at(name)).unwrap();
        fs::write(at(name).join("file"), "content").unwrap();
    }
    symlink(at("allowed-not/file"), at("allowed/out")).unwrap();
    symlink("file", at("allowed/in")).unwrap();
    fs::File::create(at("allowed/long")).unwrap().set_len(FILE_BYTES_MAX + 1).unwrap();
    let sign = async |name: &str| {
        let vault = mock.client(login("jwt", json!({"role": "r", "path": at(name)})), &[at("allowed"), "".into()]);
        vault.sign_leaf("csr", HOUR).await.map_err(|error| error.to_string())
    };
    for (name, text) in [
        ("allowed-not/file", "outside"),
        ("allowed-not/missing", "outside"),
        ("allowed/../allowed-not/file", "outside"),
        ("allowed/../allowed-not/missing", "outside"),
        ("allowed/out", "outside"),
        ("allowed/missing", "cannot be read"),
        ("allowed/long", "longer than"),
        ("allowed", "not a regular file"),
    ] {
        let error = sign(name).await.unwrap_err();
        assert!(error.contains(text) && mock.take().is_empty(), "{name}: {error}");
    }
    sign("allowed/in").await.unwrap();
}

#[tokio::test]
async fn a_token_is_renewed_until_its_maximum_ttl_and_then_replaced() {
    let leases = Mutex::new(vec![60, 100]);
    let mock = Mock::new(move |seen| match seen.line.as_str() {
        "PUT auth/token/renew-self" => with_status(200, json!({"auth": {"lease_duration": leases.lock().pop()}})),
        _ => success(seen),
    })
    .await;
    let vault = mock.client(login("cert", json!({})), &[]);
    for (expected, half_lease) in
        [("cert/login", 50), ("token/renew-self", 50), ("token/renew-self", 30), ("cert/login", 50)]
    {
        let due_in = vault.renew_token().await.unwrap();
        assert!(due_in <= Duration::from_secs(half_lease));
        vault.renew_token().await.expect("nothing is due");
        assert_eq!(mock.take_lines(), [format!("PUT auth/{expected}")]);
        skip(due_in).await;
    }
    // This response has no lease.
    vault.renew_token().await.unwrap();
    assert_eq!(mock.take_lines(), ["PUT auth/token/renew-self", "PUT auth/cert/login"]);
}

#[tokio::test]
async fn a_capped_token_is_still_renewed_if_its_credential_is_used_up() {
    let mock = Mock::new(|seen| match seen.line.as_str() {
        "PUT auth/token/renew-self" => with_status(200, json!({"auth": {"lease_duration": 60}})),
        _ if seen.body["secret_id"] == "used up" => with_status(400, ""),
        _ => success(seen),
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "valid").unwrap();
    let params = json!({"role_id_file_path": file.path(), "secret_id_file_path": file.path()});
    let vault = mock.client(login("approle", params), &[file.path().into()]);
    for _ in 0..2 {
        skip(vault.renew_token().await.unwrap()).await;
    }
    fs::write(&file, "used up").unwrap();
    mock.take();
    vault.renew_token().await.unwrap();
    assert_eq!(mock.take_lines(), ["PUT auth/approle/login", "PUT auth/token/renew-self"]);
}

#[test]
fn no_default_directory_has_the_secrets_of_other_programs() {
    let params = json!({"role": "r", "path": "f", "role_id_file_path": "f", "secret_id_file_path": "f"});
    for kind in ["approle", "jwt", "kubernetes"] {
        let method = AuthMethod::read(&json!({"Type": kind, "Params": params})).unwrap();
        let dirs: Vec<_> = method.plan().unwrap().files.iter().flat_map(|file| file.default_dirs).collect();
        assert!(!dirs.is_empty() && dirs.iter().all(|dir| dir.ends_with("/vault") || dir.ends_with("/serviceaccount")));
    }
}

#[tokio::test]
async fn a_path_that_the_policy_denies_causes_no_login() {
    let mock = Mock::new(|seen| if seen.line.contains("sign") { with_status(403, "") } else { success(seen) }).await;
    let error = mock.client(login("cert", json!({})), &[]).sign_leaf("csr", HOUR).await.unwrap_err();
    assert!(error.to_string().contains("Vault policy"), "{error}");
    assert_eq!(mock.take_lines().iter().filter(|line| line.contains("login")).count(), 1);
}

#[tokio::test]
async fn callers_share_a_rejected_login_and_errors_hide_echoed_credentials() {
    let mock = Mock::new(|seen| with_status(400, format!("echo\n{} {}", seen.token, seen.body))).await;
    let user = login("userpass", json!({"username": "u", "password": "s3cret"}));
    for config in [json!({"Token": "s3cret"}), user] {
        let vault = mock.client(config, &[]);
        for outcome in join_all([(); 8].map(|()| vault.sign_leaf("csr", HOUR))).await {
            let error = outcome.unwrap_err().to_string();
            assert!(error.contains("<hidden>") && !error.contains("s3cret") && !error.contains('\n'), "{error}");
        }
        assert_eq!(mock.take().len(), 1);
        skip(HOUR).await;
        vault.sign_leaf("csr", HOUR).await.unwrap_err();
        assert_eq!(mock.take().len(), 1);
    }
}

#[tokio::test]
async fn a_silent_vault_gets_a_limited_number_of_requests_and_all_of_them_fail() {
    let mock = Mock::new(|seen| if seen.line.contains("sign") { None } else { success(seen) }).await;
    let vault = mock.client(json!({"Token": "t"}), &[]);
    vault.renew_token().await.unwrap();
    mock.take();
    let time_passes = async {
        while mock.seen.lock().len() < IN_FLIGHT_MAX {
            tokio::task::yield_now().await;
        }
        assert_eq!(vault.sign_leaf("csr", HOUR).await, Err(Error::Busy));
        assert_eq!(mock.take().len(), IN_FLIGHT_MAX);
        skip(REQUEST_TIME_MAX).await;
    };
    // Without a budget, one poll admits all requests.
    let requests = (0..ADMITTED_MAX).map(|_| tokio::task::unconstrained(vault.sign_leaf("csr", HOUR)));
    let (outcomes, ()) = tokio::join!(join_all(requests), time_passes);
    assert!(outcomes.into_iter().all(|outcome| outcome.unwrap_err().to_string().contains("no response within 10s")));
}

#[tokio::test]
async fn one_redirect_is_followed_and_a_long_response_is_refused() {
    let active = Mock::new(|seen| match seen.line.as_str() {
        "PUT root/root/sign-self-issued" => with_status(200, "x".repeat(RESPONSE_BYTES_MAX + 1)),
        "DELETE sys/mounts/signing" => Some(("307 Redirect\r\nLocation: /v1/elsewhere".into(), String::new())),
        _ => success(seen),
    })
    .await;
    let address = active.address.clone();
    let redirect = move |seen: &Seen| {
        let path = seen.line.split_once(' ')?.1;
        Some((format!("307 Redirect\r\nLocation: {address}/v1/{path}"), String::new()))
    };
    let standby = Mock::new(redirect).await;
    let vault = standby.client(json!({"Token": "t"}), &[]);
    assert_eq!(vault.sign_leaf("csr", HOUR).await.unwrap(), "PEM\n");
    let last = active.take().pop().unwrap();
    assert_eq!((last.token.as_str(), last.body), ("t", json!({"csr": "csr", "ttl": "3600s"})));
    assert_eq!(vault.unmount_intermediate().await.unwrap_err().status(), Some(307));
    assert!(vault.cross_sign("root").await.unwrap_err().to_string().contains("longer than"));
}

fn any_json() -> impl Strategy<Value = Value> {
    let words = ["Token", "AuthMethod", "Type", "Params", "Address", "IntermediatePKIPath", "errors", "role", "jwt"];
    let word = prop_oneof![4 => prop::sample::select(words.to_vec()).prop_map(String::from), 1 => ".*"].boxed();
    let scalar = prop_oneof![word.clone().prop_map(Value::from), any::<f64>().prop_map(Value::from)];
    scalar.prop_recursive(4, 64, 8, move |inner| {
        let object = prop::collection::vec((word.clone(), inner.clone()), 0..8).prop_map(Value::from_iter);
        prop_oneof![4 => object, 1 => prop::collection::vec(inner, 0..3).prop_map(Value::from)]
    })
}

proptest! {
    #[test]
    fn no_configuration_or_response_causes_a_panic(json in any_json(), bytes: Vec<u8>) {
        fuzz(json.to_string().as_bytes());
        fuzz(&bytes);
    }
}

#[tokio::test]
async fn a_check_of_access_writes_to_no_mount_and_revokes_only_the_token_of_its_login() {
    for (capability, is_allowed) in [("update", true), ("deny", false)] {
        let mock = Mock::new(move |seen| match seen.body["paths"][0].as_str() {
            Some(path) => with_status(200, json!({"data": {path: [capability]}})),
            None => success(seen),
        })
        .await;
        for (credentials, logs_in) in [(login("cert", json!({})), true), (json!({"Token": "own"}), false)] {
            assert_eq!(mock.client(credentials, &[]).check_access(true).await.is_ok(), is_allowed);
            let mut lines = mock.take_lines();
            assert_eq!(lines.last().unwrap() == "PUT auth/token/revoke-self", logs_in);
            lines.retain(|line| !line.contains(" auth/") && line != "PUT sys/capabilities-self");
            assert_eq!(lines, ["GET root/ca/pem", "GET signing/ca/pem"]);
        }
    }
}
