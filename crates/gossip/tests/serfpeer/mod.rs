//! A gossip member made of HashiCorp's serf, `tests/interop/go/cmd/serfpeer`, driven by a test.
use std::{
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc::{Receiver, channel},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;

/// Environment variable in which `cargo xtask interop` names the binary.
const SERFPEER_VAR: &str = "PROCONSUL_GO_SERFPEER";

/// Maximum time of a command and of an event.
const LIMIT: Duration = Duration::from_secs(20);

/// A Go member of one test, killed when dropped.
pub(crate) struct GoMember {
    child: Child,
    input: ChildStdin,
    lines: Receiver<Value>,
    /// Events that came before they were asked for.
    events: Vec<Value>,
    pub(crate) address: String,
}

impl GoMember {
    /// Starts a member with short intervals.
    pub(crate) fn start(name: &str, more: &[&str]) -> Self {
        let binary = binary().expect("`cargo xtask interop` builds the Go programs");
        let mut child = Command::new(binary)
            .args(["-fast", "-name", name])
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the Go member starts");
        let input = child.stdin.take().expect("asked for above");
        let output = BufReader::new(child.stdout.take().expect("asked for above"));
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                let line = serde_json::from_str(&line).expect("it prints JSON");
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        let ready: Value = lines.recv_timeout(LIMIT).expect("it says where it listens");
        let address = ready["ready"]["address"].as_str().expect("an address").to_owned();
        Self { child, input, lines, events: Vec::new(), address }
    }

    /// Runs a command and returns its answer.
    pub(crate) fn run(&mut self, command: Value) -> Value {
        writeln!(self.input, "{command}").expect("it reads");
        loop {
            let mut line = self.lines.recv_timeout(LIMIT).expect("it answers");
            assert!(line.get("error").is_none(), "{command}: {line}");
            if let Some(answer) = line.get_mut("answer") {
                return answer.take();
            }
            self.events.push(line["event"].take());
        }
    }

    /// Waits for an event that `fits`.
    pub(crate) fn wait_for(&mut self, fits: impl Fn(&Value) -> bool) -> Value {
        let end = Instant::now() + LIMIT;
        loop {
            if let Some(place) = self.events.iter().position(&fits) {
                return self.events.remove(place);
            }
            let left = end.saturating_duration_since(Instant::now());
            let mut line = self.lines.recv_timeout(left).unwrap_or_else(|_| panic!("no such event: {:?}", self.events));
            self.events.push(line["event"].take());
        }
    }

    /// Waits for an event of this type about the member `name`.
    pub(crate) fn wait_for_member(&mut self, kind: &str, name: &str) -> Value {
        self.wait_for(|event| event["type"] == kind && event["members"][0]["name"] == name)
    }
}

impl Drop for GoMember {
    fn drop(&mut self) {
        let _ = self.child.kill(); // an error means that it has ended
        let _ = self.child.wait();
    }
}

fn binary() -> Option<PathBuf> {
    if let Some(named) = std::env::var_os(SERFPEER_VAR) {
        return Some(std::path::absolute(named).expect("there is a current folder"));
    }
    let built = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/interop/go/bin/serfpeer");
    built.exists().then_some(built)
}
