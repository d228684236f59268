//! The proconsul binary, with an admin listener on a port that the operating system chooses.
use std::{
    io::{BufRead, BufReader, Read},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::PROMPTLY;

/// Running server; killed when dropped.
pub(crate) struct Server {
    child: Child,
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
        let mut child = Command::new(crate::binary())
            .args([
                "server",
                "--server-port",
                "0",
                "--grpc-tls-port",
                "-1",
                "--grpc-port",
                "-1",
                "--admin-port",
                "0",
                "--serf-lan-port",
                "0",
                "--serf-wan-port",
                "0",
                "--json",
            ])
            .args(more)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let output = lines(child.stdout.take().expect("it is piped"));
        let log = lines(child.stderr.take().expect("it is piped"));
        let Ok(line) = output.recv_timeout(PROMPTLY) else {
            let _ended = child.kill();
            panic!("the server did not start:\n{}", log.iter().collect::<Vec<_>>().join("\n"));
        };
        thread::spawn(move || log.iter().count()); // discards later output, which would fill the pipe
        let line: Value = serde_json::from_str(&line).expect("a line of JSON");
        let text = |value: &Value| value.as_str().unwrap_or_else(|| panic!("not told: {line}")).to_owned();
        Self {
            child,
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

impl Drop for Server {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _status = self.child.wait();
    }
}

pub(crate) fn lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (heard, lines) = mpsc::channel();
    thread::spawn(move || BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| heard.send(line)));
    lines
}
