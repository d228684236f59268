//! The files of a debug archive. A file that cannot be captured is reported, and the others are captured nevertheless.
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    time::Duration,
};

use anyhow::Result;
use proconsul_msgpack::{Shaped, from_slice};
use proconsul_structs::methods::{Method, operator::RaftGetConfiguration};
use serde_json::Value;
use time::OffsetDateTime;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{CLUSTER, REQUEST_TIME_MAX};
use crate::{
    api::{Client, Request, shaped},
    operator, print,
};

/// A capture into a directory.
pub(super) struct Capture<'a> {
    client: &'a Client,
    directory: &'a Path,
    targets: &'a [&'a str],
}

impl<'a> Capture<'a> {
    pub(super) fn new(client: &'a Client, directory: &'a Path, targets: &'a [&'a str]) -> Self {
        Self { client, directory, targets }
    }

    /// Captures all targets. `agent` is the response of `/v1/agent/self`.
    pub(super) async fn run(&self, agent: &Value, period: Duration, duration: Duration) {
        if self.has("agent") {
            report("agent.json", self.write_json("agent.json", agent));
        }
        if self.has("host") {
            self.json("host.json", Request::get("/v1/agent/host")).await;
        }
        if self.has("members") || self.has(CLUSTER) {
            self.json("members.json", Request::get("/v1/agent/members").with("wan", 1)).await;
        }
        if !["metrics", "logs", "pprof"].iter().any(|target| self.has(target)) {
            return;
        }
        let profile =
            |name: &str, time: Duration| Request::get(format!("/debug/pprof/{name}")).with("seconds", time.as_secs());
        let log = Request::get("/v1/agent/monitor").with("loglevel", "TRACE");
        let profile_time_max = duration.saturating_add(REQUEST_TIME_MAX);
        let _elapsed = tokio::join!(
            timeout(duration, Box::pin(self.intervals(period))),
            timeout(duration, Box::pin(self.follow("logs", "consul.log", log))),
            timeout(
                duration,
                Box::pin(self.follow("metrics", "metrics.json", Request::get("/v1/agent/metrics/stream")))
            ),
            Box::pin(self.profile("profile.prof", profile("profile", duration), profile_time_max)),
            Box::pin(self.profile("trace.out", profile("trace", period), profile_time_max)),
        );
    }

    /// Writes the table of `operator raft list-peers`, under the name that it has in Consul's archive.
    pub(super) async fn raft_peers(&self) {
        type Reply = <RaftGetConfiguration as Method>::Reply;
        let written = async {
            let response = self.client.json(Request::get("/v1/operator/raft/configuration")).await?;
            let reply: Reply = from_slice(&shaped::encoded(Reply::shape(), response)?)?;
            self.write("listpeers.json", &operator::peers(&reply.servers.unwrap_or_default()))
        };
        report("listpeers.json", written.await);
    }

    pub(super) fn write_json(&self, name: &str, content: &Value) -> Result<()> {
        self.write(name, &print::go_json(content, "\t"))
    }

    fn write(&self, name: &str, content: &str) -> Result<()> {
        Ok(create(&self.directory.join(name))?.write_all(content.as_bytes())?)
    }

    fn has(&self, target: &str) -> bool {
        self.targets.contains(&target)
    }

    async fn json(&self, name: &str, request: Request) {
        let response = self.client.json(request).await;
        report(name, response.map_err(Into::into).and_then(|content| self.write_json(name, &content)));
    }

    /// Captures the profiles of memory and threads in each period, without end.
    async fn intervals(&self, period: Duration) {
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        print::line(&format!("==> Beginning capture interval {} (0)", readable_time()));
        for count in 0..=u64::MAX {
            ticks.tick().await;
            let (folder, mut is_complete) = (timestamp(), true);
            for name in ["heap", "goroutine"] {
                let request = Request::get(format!("/debug/pprof/{name}"));
                is_complete &= self.profile(&format!("{folder}/{name}.prof"), request, REQUEST_TIME_MAX).await;
            }
            if is_complete {
                print::line(&format!("==> Capture successful {} ({count})", readable_time()));
            }
        }
    }

    /// Captures a stream, which the agent does not close by itself.
    async fn follow(&self, target: &str, name: &str, request: Request) {
        if self.has(target) {
            report(name, self.download(name, request).await);
        }
    }

    /// Returns false if the profile is wanted and was not captured.
    async fn profile(&self, name: &str, request: Request, limit: Duration) -> bool {
        !self.has("pprof")
            || report(name, timeout(limit, self.download(name, request)).await.unwrap_or_else(|late| Err(late.into())))
    }

    /// Writes a response to a file as it arrives.
    async fn download(&self, name: &str, request: Request) -> Result<()> {
        let mut download = self.client.download(request).await?;
        let path = self.directory.join(name);
        path.parent().map(fs::create_dir_all).transpose()?;
        let mut file = create(&path)?;
        while let Some(piece) = download.next().await? {
            file.write_all(&piece)?;
        }
        Ok(())
    }
}

/// Prints an error, and returns true if there is none.
fn report(name: &str, outcome: Result<()>) -> bool {
    outcome.inspect_err(|error| eprintln!("==> Failed to capture {name}: {error:#}")).is_ok()
}

/// Creates a file that only its owner can read.
pub(super) fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Returns the time for the name of a directory: `2025-08-13T12-03-12Z`.
pub(super) fn timestamp() -> String {
    let now = OffsetDateTime::now_utc();
    format!("{}T{:02}-{:02}-{:02}Z", now.date(), now.hour(), now.minute(), now.second())
}

fn readable_time() -> String {
    let now = OffsetDateTime::now_utc();
    format!("{} {:02}:{:02}:{:02} +0000 UTC", now.date(), now.hour(), now.minute(), now.second())
}
