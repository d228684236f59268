//! The snapshot file: read at the start, then appended to by a dedicated thread, since a disk may be slow.
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread::{self, JoinHandle},
};

use crate::{Event, LEAVE_LINE, SNAPSHOT_BYTES_MIN, Snapshot};

/// Changes that wait for the disk. Further ones are dropped; the file is written anew later.
const CHANGES_MAX: usize = 1024;

/// The snapshot, and its file.
pub(super) struct SnapshotFile {
    /// Lamport times, and members of the last run that are not back. The pool knows the others.
    content: Snapshot,
    bytes: usize,
    /// Length from which on the file may be worth writing anew.
    bytes_max: usize,
    has_left: bool,
    changes: Option<SyncSender<Change>>,
    writer: Option<JoinHandle<()>>,
}

enum Change {
    Append(String),
    Replace(String),
}

impl SnapshotFile {
    /// Reads the file, or creates it with its directory.
    pub(super) fn open(path: &Path, rejoins: bool) -> io::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        let text = match fs::read(path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error),
        };
        let content = Snapshot::read(&text, rejoins);
        let mut file = OpenOptions::new().append(true).create(true).open(path)?;
        if !text.is_empty() && !text.ends_with('\n') {
            file.write_all(b"\n")?; // the last line was cut off
        }
        let (changes, receiver) = sync_channel(CHANGES_MAX);
        let path = path.to_owned();
        let writer =
            thread::Builder::new().name("gossip-snapshot".into()).spawn(move || write(&path, file, &receiver))?;
        Ok(Self {
            content,
            bytes: text.len(),
            bytes_max: SNAPSHOT_BYTES_MIN,
            has_left: false,
            changes: Some(changes),
            writer: Some(writer),
        })
    }

    /// Content of the file when it was opened.
    pub(super) fn content(&self) -> &Snapshot {
        &self.content
    }

    /// Appends what changed, or writes the file anew when it is long, with the members that `alive` returns.
    pub(super) fn follow(
        &mut self,
        events: &[Event],
        times: [u64; 3],
        alive: impl FnOnce() -> BTreeMap<String, SocketAddr>,
    ) {
        if self.has_left {
            return;
        }
        let mut lines = self.content.follow(None, times);
        for event in events {
            lines.push_str(&self.content.follow(Some(event), times));
            match event {
                Event::Member(_, member) => drop(self.content.alive.remove(&*member.name)),
                Event::Left => {
                    lines.push_str(LEAVE_LINE);
                    self.has_left = true;
                }
                _ => {}
            }
        }
        if lines.is_empty() {
            return;
        }
        self.bytes += lines.len();
        let change = match self.shorter(alive) {
            Some(text) => Change::Replace(text),
            None => Change::Append(lines),
        };
        let sent = self.changes.as_ref().map(|changes| changes.try_send(change));
        if !matches!(sent, Some(Ok(()))) {
            self.bytes = usize::MAX / 2; // the next change writes the whole file
        }
    }

    /// Returns the whole content if the file is too long for it.
    fn shorter(&mut self, alive: impl FnOnce() -> BTreeMap<String, SocketAddr>) -> Option<String> {
        if self.bytes <= self.bytes_max {
            return None;
        }
        let mut whole = self.content.clone();
        whole.alive.extend(alive());
        let text = whole.is_too_long(self.bytes).then(|| whole.write());
        self.bytes = text.as_ref().map_or(self.bytes, String::len);
        self.bytes_max = SNAPSHOT_BYTES_MIN.max(2 * self.bytes);
        text
    }

    /// Waits until all is written.
    pub(super) fn close(&mut self) {
        self.changes = None;
        if let Some(writer) = self.writer.take() {
            let _panicked = writer.join();
        }
    }
}

fn write(path: &Path, mut file: File, changes: &Receiver<Change>) {
    for change in changes {
        let written = match change {
            Change::Append(lines) => file.write_all(lines.as_bytes()),
            Change::Replace(text) => replace(path, &text).map(|new| file = new),
        };
        if let Err(error) = written {
            tracing::warn!(path = %path.display(), %error, "the gossip snapshot cannot be written");
        }
    }
    if let Err(error) = file.sync_all() {
        tracing::warn!(path = %path.display(), %error, "the gossip snapshot may be incomplete");
    }
}

/// Writes a new file beside the old one, and puts it in its place.
fn replace(path: &Path, text: &str) -> io::Result<File> {
    let mut beside = PathBuf::from(path).into_os_string();
    beside.push(".compact");
    let mut file = File::create(&beside)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&beside, path)?;
    OpenOptions::new().append(true).open(path)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::{Config, Event, MemberChange, Serf, SerfConfig, SharedNode, Tags, Versions};

    /// A long file is written anew with the members of the pool, and those of the last run that are not back.
    #[test]
    fn a_long_file_is_written_anew_and_loses_nobody() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("serf/local.snapshot");
        let mut file = SnapshotFile::open(&path, false).unwrap();
        file.close();
        fs::write(&path, "alive: away 10.0.0.9:1\nalive: n1 10.0.0.8:1\nclock: 3\nalive: cut").unwrap();

        let mut file = SnapshotFile::open(&path, false).unwrap();
        assert_eq!(file.content().alive.len(), 2);
        let (now, address) = (Instant::now(), "10.0.0.1:1".parse().unwrap());
        let mut serf = Serf::new(SerfConfig::new("n0", Tags::new(), Config::lan()), address, 1, now).unwrap();
        let versions = Versions { min: 1, max: 5, current: 2, delegate_min: 2, delegate_max: 5, delegate_current: 4 };
        serf.meet(&[SharedNode::new("n1", [10, 0, 0, 2].into(), 1, &[], versions)], now);
        let joined: Vec<Event> = std::iter::from_fn(|| serf.poll_event()).collect();
        let lines = SNAPSHOT_BYTES_MIN / "alive: n1 10.0.0.2:1\n".len();
        for _ in 0..lines {
            file.follow(&joined, [4, 1, 1], || serf.alive_members());
        }
        file.close();

        let text = fs::read_to_string(&path).unwrap();
        assert!(text.len() < SNAPSHOT_BYTES_MIN, "{} bytes", text.len());
        let alive = [("away", "10.0.0.9:1"), ("n0", "10.0.0.1:1"), ("n1", "10.0.0.2:1")];
        let alive = alive.map(|(name, address)| (name.to_owned(), address.parse().unwrap()));
        assert_eq!(Snapshot::read(&text, false), Snapshot { alive: alive.into(), times: [3, 0, 0] });
        assert!(matches!(joined[..], [Event::Member(MemberChange::Joined, _), Event::Member(..)]));
    }
}
