//! The proconsul binary, with an admin listener on a port that the operating system chooses.
use proconsul_testkit::{Process, command};
use serde_json::Value;
use tempfile::TempDir;

const COMMON_FLAGS: &str = "--json --server-port 0 --grpc-port -1 --grpc-tls-port -1 --admin-port 0 --serf-lan-port 0 \
                            --serf-wan-port 0";

/// Running server; killed when dropped.
pub(crate) struct Server {
    _process: Process,
    /// Address of the server port.
    pub(crate) rpc: String,
    /// URL of the admin page.
    pub(crate) page: String,
    /// Token required for changes over the admin listener.
    pub(crate) token: String,
    /// Address in the gossip pool.
    pub(crate) gossip: String,
    _data: Option<TempDir>,
}

impl Server {
    pub(crate) fn start() -> Self {
        Self::start_with(&["--dev"], None)
    }

    /// Starts a server with a data directory.
    pub(crate) fn clustered(more: &[&str]) -> Self {
        let data = TempDir::new().expect("a folder");
        let path = data.path().display().to_string();
        Self::start_with(&[&["--bind", "127.0.0.1", "--data-dir", &path], more].concat(), Some(data))
    }

    pub(crate) fn start_with(more: &[&str], data: Option<TempDir>) -> Self {
        let mut command = command(crate::binary());
        let mut process =
            Process::start(command.arg("server").args(COMMON_FLAGS.split_whitespace()).args(more)).unwrap();
        let line = process.next_line().unwrap_or_else(|error| panic!("{error}"));
        let line: Value = serde_json::from_str(&line).expect("a line of JSON");
        let text = |value: &Value| value.as_str().unwrap_or_else(|| panic!("not told: {line}")).to_owned();
        Self {
            _process: process,
            rpc: text(&line["listening"]["rpc"]),
            page: format!("http://{}/", text(&line["listening"]["admin"])),
            token: match line["admin_token_file"].as_str() {
                Some(path) => std::fs::read_to_string(path).expect("it is written").trim().to_owned(),
                None => text(&line["admin_token"]),
            },
            gossip: text(&line["listening"]["serf_lan"]),
            _data: data,
        }
    }
}
