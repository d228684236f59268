//! Maintains Serf's snapshot file, from which a restarted member rejoins its pool. The file is read at startup and then appended to in
//! the background, since a disk may be slow or full.
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use proconsul_os::{Saver, set_aside};

use crate::{Event, LEAVE_LINE, SNAPSHOT_BYTES_MIN, Snapshot};

/// A [`Snapshot`] with the file that stores it.
pub(super) struct SnapshotFile {
    /// The Lamport times, and the members from the previous run that have not been seen again. Current members are not
    /// duplicated here, because the pool has them.
    content: Snapshot,
    bytes: usize,
    /// File size above which compaction is considered.
    bytes_max: usize,
    has_left: bool,
    writer: Arc<Writer>,
    saver: Saver,
}

struct Writer {
    path: PathBuf,
    unsaved: Mutex<Unsaved>,
}

/// The text that waits to be written to Serf's snapshot file. Compacting the file replaces this text too, which bounds its size.
#[derive(Default)]
struct Unsaved {
    text: Vec<u8>,
    replaces_file: bool,
}

impl SnapshotFile {
    /// Reads the file. An unreadable file is renamed and does not stop the member, because it only serves to rejoin the
    /// pool.
    pub(super) fn open(path: &Path, rejoins: bool) -> Self {
        let read = fs::read(path).inspect_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                set_aside(path, error);
            }
        });
        let text = String::from_utf8_lossy(read.as_deref().unwrap_or_default());
        let mut unsaved = Unsaved { text: Vec::new(), replaces_file: read.is_err() };
        let content = Snapshot::read(&text, rejoins);
        if text.contains('\0') {
            set_aside(path, &"it is not text; its intact lines are used");
            unsaved = Unsaved { text: content.write().into(), replaces_file: true };
        } else if !text.is_empty() && !text.ends_with('\n') {
            unsaved.text.push(b'\n'); // the last line was cut off
        }
        Self {
            content,
            bytes: text.len(),
            bytes_max: SNAPSHOT_BYTES_MIN,
            has_left: false,
            writer: Arc::new(Writer { path: path.to_owned(), unsaved: Mutex::new(unsaved) }),
            saver: Saver::new("serf snapshot"),
        }
    }

    /// Returns the state that was read from the snapshot file. It matches the file only until the first call of `follow`.
    pub(super) fn content(&self) -> &Snapshot {
        &self.content
    }

    /// Appends lines for the changes. If the file has become too long, it is compacted instead, with the members that
    /// `alive` returns.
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
        // Do not compact after a leave: the compacted text would lack the line that records it.
        match self.shorter(alive).filter(|_| !self.has_left) {
            Some(text) => *self.writer.unsaved.lock() = Unsaved { text: text.into(), replaces_file: true },
            None => self.writer.unsaved.lock().text.extend(lines.bytes()),
        }
        let writer = Arc::clone(&self.writer);
        self.saver.save(move || writer.write().map(drop));
    }

    /// Returns a compacted version of Serf's snapshot file, with only the current state, if the file has grown much longer than that.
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

    /// Waits until all is written, unless the disk fails or hangs.
    pub(super) fn close(self) {
        let Self { writer, saver, .. } = self;
        saver.save(move || writer.write()?.sync_all());
    }
}

impl Writer {
    /// Writes the unsaved text, and keeps what the disk has not taken for the next attempt.
    fn write(&self) -> io::Result<File> {
        let mut taken = std::mem::take(&mut *self.unsaved.lock());
        let written = if taken.replaces_file { self.replace(&taken.text) } else { self.append(&mut taken.text) };
        let mut newer = self.unsaved.lock();
        if written.is_err() && !newer.replaces_file {
            taken.text.append(&mut newer.text);
            *newer = taken;
        }
        written
    }

    /// Appends `text` to the snapshot file, and removes the written bytes from `text`. If a full disk cuts a line off, the next attempt
    /// therefore completes it.
    fn append(&self, text: &mut Vec<u8>) -> io::Result<File> {
        let mut file = OpenOptions::new().append(true).create(true).open(&self.path)?;
        while !text.is_empty() {
            match file.write(text)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                bytes => drop(text.drain(..bytes)),
            }
        }
        Ok(file)
    }

    /// Replaces the file atomically, by writing a temporary file and renaming it.
    fn replace(&self, text: &[u8]) -> io::Result<File> {
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut beside = self.path.clone().into_os_string();
        beside.push(".compact");
        let mut file = File::create(&beside)?;
        file.write_all(text)?;
        // The sync keeps a crash from replacing good content with an empty file. The first file has nothing to lose.
        if self.path.exists() {
            file.sync_all()?;
        }
        fs::rename(&beside, &self.path)?;
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::{Config, Event, MemberChange, Serf, SerfConfig, SharedNode, Tags, Versions};

    /// Waits longer for the disk than `close` does.
    fn flush(file: &SnapshotFile) -> Result<(), proconsul_os::NotSaved> {
        let writer = Arc::clone(&file.writer);
        file.saver.save(move || writer.write().map(drop)).wait_blocking(Duration::from_secs(60))
    }

    /// Compacting a long file keeps the pool's current members, and also the members from the previous run that have not returned yet.
    #[test]
    fn a_long_file_is_written_anew_and_loses_nobody() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("serf/local.snapshot");
        flush(&SnapshotFile::open(&path, false)).unwrap();
        fs::write(&path, "alive: away 10.0.0.9:1\nalive: n1 10.0.0.8:1\nclock: 3\nalive: cut").unwrap();

        let mut file = SnapshotFile::open(&path, false);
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
        flush(&file).unwrap();

        let text = fs::read_to_string(&path).unwrap();
        assert!(text.len() < SNAPSHOT_BYTES_MIN, "{} bytes", text.len());
        let alive = [("away", "10.0.0.9:1"), ("n0", "10.0.0.1:1"), ("n1", "10.0.0.2:1")];
        let alive = alive.map(|(name, address)| (name.to_owned(), address.parse().unwrap()));
        assert_eq!(Snapshot::read(&text, false), Snapshot { alive: alive.into(), times: [3, 0, 0] });
        assert!(matches!(joined[..], [Event::Member(MemberChange::Joined, _), Event::Member(..)]));
    }

    #[test]
    fn lines_that_the_disk_rejects_are_written_when_it_recovers() {
        let directory = tempfile::tempdir().unwrap();
        let obstacle = directory.path().join("serf");
        let path = obstacle.join("local.snapshot");
        fs::write(&obstacle, "").unwrap();
        let mut file = SnapshotFile::open(&path, false);
        file.follow(&[], [8, 1, 1], BTreeMap::new);
        flush(&file).unwrap_err();
        fs::remove_file(obstacle).unwrap();
        file.follow(&[], [8, 3, 1], BTreeMap::new);
        flush(&file).unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), "clock: 7\nevent-clock: 2\n");
    }

    #[test]
    fn a_damaged_file_is_set_aside_and_its_intact_lines_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("local.snapshot");
        fs::write(&path, "clock: 7\n\0\0\0").unwrap();
        flush(&SnapshotFile::open(&path, false)).unwrap();
        assert!(directory.path().join("local.snapshot.damaged").exists());
        assert_eq!(SnapshotFile::open(&path, false).content().times, [7, 0, 0]);
    }
}
