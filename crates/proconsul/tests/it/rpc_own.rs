//! `proconsul rpc` on a service that is built with `proconsul-rpc`.
use std::collections::BTreeMap;

use bytes::Bytes;
use proconsul_rpc::{Context, Result, Server, Streaming, Watched};
use serde::{Deserialize, Serialize};

use crate::support::{code, err, out, run};

#[derive(Serialize, Deserialize)]
enum Entry {
    Folder { entries: Vec<Entry>, parts: BTreeMap<i8, Bytes>, size: Option<u128> },
    Empty,
}

#[proconsul_rpc::service]
trait Disk {
    async fn copy(&self, entry: Entry) -> Result<Entry> {
        Ok(entry)
    }
    async fn whoami(&self, context: &Context) -> Result<String> {
        Ok([context.token(), context.metadata("a")].into_iter().flatten().collect())
    }
    #[rpc(typed_error)]
    async fn fail(&self, code: u8, more: Option<u8>) -> Result<(), u8> {
        Err(code + more.unwrap_or(0))
    }
    async fn echo(&self, parts: Streaming<Bytes>) -> Result<Streaming<Bytes>> {
        Ok(parts)
    }
    #[rpc(watch)]
    async fn queries(&self) -> Result<Watched<u8>>;
}

#[proconsul_rpc::service(name = "KVS", standard_msgpack)]
trait Standard {
    async fn get(&self, entry: Entry) -> Result<Entry> {
        Ok(entry)
    }
}

impl Standard for () {}

impl Disk for Watched<u8> {
    async fn queries(&self) -> Result<Watched<u8>> {
        self.update(|count| *count += 1);
        Ok(self.clone())
    }
}

const FOLDER: &str =
    r#"{"Folder":{"entries":["Empty"],"parts":{"-1":[97],"2":[255]},"size":340282366920938463463374607431768211455}}"#;

const WIRE_FOLDER: &str = r#"{"Folder":{"entries":["Empty"],"parts":{"-1":"YQ==","2":"/w=="},"size":7}}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn methods_are_listed_described_and_called_by_the_schema_of_their_server() {
    let builder = Server::builder().service(DiskServer::new(Watched::new(0))).service(StandardServer::new(()));
    let server = builder.bind("127.0.0.1:0").await.unwrap();
    let check = |server: &Server, words: &[&str], exit_code, text| {
        let output = run(&[&["rpc"], words, &["--server", &server.address().to_string()]].concat());
        let printed = if exit_code == 0 { out(&output) } else { err(&output) };
        assert!(code(&output) == Some(exit_code) && printed.contains::<&str>(text), "{words:?}: {output:?}");
    };
    let cases: &[(&[&str], _, _)] = &[
        (&["list"], 0, "code: u8, more: option<u8>"),
        (&["list", "kvs", "--json"], 0, r#"["KVS.Get"]"#),
        (&["describe", "Disk.Copy"], 0, "field parts map<i8,bytes>"),
        (
            &["describe", "Disk.Copy", "--example", "--json"],
            0,
            r#"{"entry":{"Folder":{"entries":[],"parts":{},"size":0}}}"#,
        ),
        (&["call", "Disk.Copy", "-d", FOLDER, "--json"], 0, FOLDER),
        (&["call", "KVS.Get", "--reflect", "-d", FOLDER, "--json"], 0, FOLDER),
        (&["call", "Disk.Copy", "-d", WIRE_FOLDER, "--json", "--wire-json"], 0, WIRE_FOLDER),
        (&["call", "KVS.Get", "--reflect", "-d", WIRE_FOLDER, "--json", "--wire-json"], 0, WIRE_FOLDER),
        (&["call", "Disk.Copy", "-d", r#"{"entry": "Empty"}"#], 0, r#""Empty""#),
        (&["call", "Disk.Whoami", "--token", "t", "--metadata", "a=b"], 0, r#""tb""#),
        (&["call", "Disk.Echo", "-d", r#"{} "YQ==" [98]"#], 0, "[97]\n[98]"),
        (&["call", "Disk.Queries", "--watch", "--count", "2"], 0, "1\n2"),
        (&["call", "Disk.Fail", "-d", "[4]"], 3, "4: 4"),
        (&["call", "Disk.Fail", "-d", r#"{"code": 256}"#], 1, "code: expected u8, found 256"),
        (&["call", "Disk.Fail", "-d", r#"{"cod": 1}"#], 1, r#""cod" is not one of"#),
        (&["call", "Disk.Fail"], 1, r#""code" (u8) is missing"#),
        (&["call", "Disk.Echo", "-d", "{} 1"], 1, "expected bytes"),
        (&["call", "Disk.Whoami", "--watch"], 1, "--watch does not apply"),
        (&["call", "Disk.Cop"], 1, "did you mean Disk.Copy?"),
    ];
    for &(words, exit_code, text) in cases {
        check(&server, words, exit_code, text);
    }
    let silent = Server::builder().without_schema().bind("127.0.0.1:0").await.unwrap();
    check(&silent, &["list"], 1, "gives no schema");
    check(&silent, &["call", "KVS.Gett"], 1, "did you mean KVS.Get?");
}
