//! Entries of `retry_join` that stand for addresses: `provider=…` asks a cloud, and `exec=COMMAND` runs a discovery tool.
use std::{
    io,
    net::{IpAddr, SocketAddr},
    process::Stdio,
    time::Duration,
};

use proconsul_discover::{Entry, Environment};
use proconsul_types::internal::metric;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::AsyncReadExt,
    process::{Child, Command},
    time::timeout,
};

/// Time after which a command is killed with its children. The next attempt runs it again.
const COMMAND_TIME_MAX: Duration = Duration::from_secs(60);

/// Most bytes that a command may print.
const OUTPUT_BYTES_MAX: u64 = 64 * 1024;

/// Replaces each `provider=` and `exec=` entry by its addresses. An entry that fails is logged, and contributes none.
pub async fn addresses(entries: &[String], pool: &'static str) -> Vec<String> {
    let mut addresses = Vec::new();
    for entry in entries {
        if Entry::is_meant(entry) {
            addresses.extend(of_provider(entry, pool).await);
            continue;
        }
        let Some(command) = entry.strip_prefix("exec=") else {
            addresses.push(entry.clone());
            continue;
        };
        let timed_out = |_| io::Error::other(format!("it did not finish within {COMMAND_TIME_MAX:?}"));
        match timeout(COMMAND_TIME_MAX, run(command)).await.map_err(timed_out).and_then(|found| found) {
            Ok(found) => {
                tracing::info!(pool, addresses = found.join(" "), "discovered members to join");
                addresses.extend(found);
            }
            Err(error) => {
                // The arguments may contain credentials.
                let program = command.split_whitespace().next().unwrap_or_default();
                tracing::error!(pool, program, %error, "a command of retry_join supplied no addresses");
            }
        }
    }
    addresses
}

async fn of_provider(text: &str, pool: &'static str) -> Vec<String> {
    let (provider, found) = match Entry::parse(text) {
        Ok(entry) => (entry.provider(), entry.addresses(&Environment::of_process()).await),
        Err(error) => ("invalid", Err(error)),
    };
    match &found {
        Ok(found) if found.is_empty() => tracing::warn!(pool, provider, "nothing matches a cloud auto-join entry"),
        Ok(found) => tracing::info!(pool, provider, addresses = found.join(" "), "discovered members to join"),
        Err(error) => {
            metrics::counter!(metric::DISCOVER_FAILED.name, "provider" => provider).increment(1);
            tracing::error!(pool, provider, %error, "a cloud auto-join entry supplied no addresses");
        }
    }
    found.unwrap_or_default()
}

/// Runs a program with its arguments, which white space separates. No shell is involved, as in go-netaddrs.
async fn run(command: &str) -> io::Result<Vec<String>> {
    let mut words = command.split_whitespace();
    let program = words.next().ok_or_else(|| io::Error::other("exec= names no program"))?;
    let mut command = Command::from(proconsul_os::child::command(program.as_ref()));
    command.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
    let (mut child, mut output) = (ProcessGroup(command.spawn()?), Vec::new());
    if let Some(stdout) = child.0.stdout.take() {
        stdout.take(OUTPUT_BYTES_MAX + 1).read_to_end(&mut output).await?;
    }
    if output.len() as u64 > OUTPUT_BYTES_MAX {
        return Err(io::Error::other(format!("it printed more than {OUTPUT_BYTES_MAX} bytes")));
    }
    match child.0.wait().await? {
        status if status.success() => parse(&String::from_utf8_lossy(&output)),
        status => Err(io::Error::other(format!("it failed ({status}); run it by hand to see its error output"))),
    }
}

/// A command that leads a process group. Dropping it before it has been waited for kills the group.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // The child has an ID only until it is reaped, so the signal never hits a stranger.
        let group = self.0.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Some(Err(error)) = group.map(|group| kill_process_group(group, Signal::KILL)) {
            tracing::warn!(%error, "failed to kill a command of retry_join and its children");
        }
    }
}

/// Parses IP addresses, each with or without a port, that white space separates.
fn parse(output: &str) -> io::Result<Vec<String>> {
    let address = |(at, word): (usize, &str)| {
        let word = word.trim_matches('"');
        if word.parse::<IpAddr>().is_ok() || word.parse::<SocketAddr>().is_ok() {
            return Ok(word.to_owned());
        }
        Err(io::Error::other(format!("word {} of its output is no IP address", at + 1)))
    };
    output.split_whitespace().enumerate().map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_supplies_addresses_and_one_that_fails_harms_no_other_entry() {
        let entries = [
            "a.example",
            "exec=echo 10.0.0.1 [fd00::1]:8301",
            "exec=echo 10.0.0.2 $HOME",
            "exec=false",
            "provider=none",
            "exec=yes 10.0.0.3",
            "exec=/no/such/program",
            "exec=",
        ];
        let found = addresses(&entries.map(str::to_owned), "lan").await;
        assert_eq!(found, ["a.example", "10.0.0.1", "[fd00::1]:8301"]);
    }
}
