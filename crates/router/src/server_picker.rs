//! The picker and the classification of a router, for a client that makes its own connections, such as streams of any protocol.
//!
//! Nothing here pings a server. So an ordinary request is the trial of a server that is left out.
use std::{net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use proconsul_members::ServerMeta;

use crate::{
    directory::{Choice, Directory, Finished, Outcome, Pick, ServerView},
    liveness::now,
    peer::ServerId,
    picker::{Balance, Order, Split, key_of},
    status::{Code, FinalStatus},
};

/// The directory's name for the servers.
const DATACENTER: &str = "dc1";

/// Chooses a server for each request, and learns from the results. Clones are the same picker.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct ServerPicker(Arc<Mutex<Directory>>);

/// One request, with its split and the servers that it has tried.
#[derive(Debug)]
#[doc(hidden)]
pub struct PickedRequest {
    picker: ServerPicker,
    key: Option<u64>,
    split: Option<usize>,
    tried: Vec<ServerId>,
}

/// An attempt in flight. Dropping it means that the caller has cancelled the request.
#[derive(Debug)]
#[doc(hidden)]
pub struct PickedAttempt {
    picker: ServerPicker,
    pick: Pick,
    has_ended: bool,
}

impl ServerPicker {
    /// Returns a picker without servers.
    pub fn new(balance: Balance) -> Self {
        let directory = Directory::new(DATACENTER, "", Order::Balanced, fastrand::u64(..)).with_balance(balance);
        Self(Arc::new(Mutex::new(directory)))
    }

    /// Replaces the servers. Servers that stay keep their records.
    pub fn set_splits(&self, splits: &[Split]) {
        let named = |address: &SocketAddr| (*address, address.to_string());
        self.set_named_splits(&splits.iter().map(|split| split.map(named)).collect::<Vec<_>>());
    }

    /// As [`set_splits`](Self::set_splits), with a name for each server. Servers with different names may have the same address.
    pub fn set_named_splits(&self, splits: &[Split<(SocketAddr, String)>]) {
        let server_at = |(address, name): &(SocketAddr, String)| ServerMeta::at(DATACENTER, name, *address);
        let splits: Vec<_> = splits.iter().map(|split| split.map(server_at)).collect();
        self.0.lock().replace(DATACENTER, &splits, now());
    }

    /// Begins a request. Within its split, a key chooses the server.
    pub fn request(&self, key: Option<&[u8]>) -> PickedRequest {
        PickedRequest { picker: self.clone(), key: key.map(key_of), split: None, tried: Vec::new() }
    }

    /// Returns the servers with their health.
    pub fn servers(&self) -> Vec<ServerView> {
        self.0.lock().view(now())
    }
}

impl PickedRequest {
    /// Chooses the server of the next attempt. `None`: the request has tried each server that it may go to.
    pub fn next_attempt(&mut self) -> Option<PickedAttempt> {
        let (mut directory, now) = (self.picker.0.lock(), now());
        let choice = Choice { key: self.key, split: self.split, exclude: &self.tried, ..Choice::default() };
        self.split = directory.assign_split(choice, now);
        let pick = directory.choose(DATACENTER, Choice { split: self.split, ..choice }, now).ok()?;
        self.tried.push(pick.id);
        Some(PickedAttempt { picker: self.picker.clone(), pick, has_ended: false })
    }

    /// Returns the position of the latest attempt's split.
    pub fn split(&self) -> usize {
        self.split.unwrap_or(0)
    }

    /// Returns the error of the request's split, if that split [keeps its share](Split::keeping_share).
    pub fn error_of_split(&self) -> Option<Arc<str>> {
        self.picker.0.lock().error_of_split(self.split)
    }
}

impl PickedAttempt {
    /// Returns the server's address.
    pub fn address(&self) -> SocketAddr {
        self.pick.server.address
    }

    /// Returns the server's [name](ServerPicker::set_named_splits).
    pub fn name(&self) -> &str {
        &self.pick.server.name
    }

    /// Reports that no connection could be made.
    pub fn unreachable(mut self) {
        self.has_ended = true;
        self.picker.0.lock().ended(&self.pick, Outcome::Failed, now());
    }

    /// Reports the final status of a request with one response. A success is a sample of the server's latency.
    pub fn finish(self, code: Code) {
        self.end(code, true);
    }

    /// Reports the final status of an upload or a stream, whose duration says nothing about the server.
    pub fn finish_stream(self, code: Code) {
        self.end(code, false);
    }

    fn end(mut self, code: Code, is_sample: bool) {
        self.has_ended = true;
        let (mut directory, now) = (self.picker.0.lock(), now());
        let duration = now.saturating_duration_since(self.pick.began);
        directory.attempt_ended(&self.pick, Outcome::Answered(duration), now);
        let finished = Finished {
            status: FinalStatus::new("", code),
            latency: is_sample.then_some(duration),
            says_unavailable: code == Code::Unavailable,
        };
        let (_, change) = directory.finished(&self.pick, finished, now);
        drop(directory);
        change.into_iter().for_each(|change| change.log(&self.pick.server, &finished.status));
    }
}

impl Drop for PickedAttempt {
    fn drop(&mut self) {
        if !self.has_ended {
            self.picker.0.lock().cancelled(&self.pick, now());
        }
    }
}
