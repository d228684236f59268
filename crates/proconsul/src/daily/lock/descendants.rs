//! The processes that this process has started, directly or not. They are found in `/proc`, so none are found on systems other than
//! Linux.
//!
//! A process group would be simpler, but it would take the terminal from the program, and a process can leave its group.
use std::{fs, time::Duration};

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

/// Pause between two looks at other processes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A running process. Its start time tells it from a later process with the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    id: u32,
    parent: u32,
    started: u64,
}

impl Process {
    /// Parses `/proc/ID/stat`. A zombie gives `None`.
    fn parse(stat: &str) -> Option<Self> {
        // The name in parentheses may contain anything.
        let (head, rest) = stat.rsplit_once(") ")?;
        let mut fields = rest.split(' ');
        fields.next().filter(|state| *state != "Z")?;
        let (id, parent) = (head.split(' ').next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Self { id, parent, started: fields.nth(17)?.parse().ok()? })
    }

    fn all() -> Vec<Self> {
        let folders = fs::read_dir("/proc").into_iter().flatten().flatten();
        let numbered = folders.filter(|folder| folder.file_name().to_str().is_some_and(|id| id.parse::<u32>().is_ok()));
        numbered
            .filter_map(|folder| Self::parse(&String::from_utf8_lossy(&fs::read(folder.path().join("stat")).ok()?)))
            .collect()
    }
}

/// The descendants that this process gets from now on.
pub(super) struct Descendants {
    /// Descendants that it had before, as after `helper & exec proconsul lock …`.
    earlier: Vec<Process>,
}

impl Descendants {
    /// Makes this process a subreaper: a descendant whose parent ends becomes its child, and so cannot get out of sight.
    pub(super) fn from_now_on() -> Self {
        #[cfg(target_os = "linux")]
        if let Err(error) = rustix::process::set_child_subreaper(Some(rustix::process::getpid())) {
            eprintln!("Warning: a process that the program leaves behind may outlast the lock: {error}");
        }
        Self { earlier: Self { earlier: Vec::new() }.running() }
    }

    fn running(&self) -> Vec<Process> {
        let mut others = Process::all();
        others.retain(|it| !self.earlier.iter().any(|earlier| (earlier.id, earlier.started) == (it.id, it.started)));
        let (mut found, mut parents) = (Vec::new(), vec![std::process::id()]);
        while let Some(parent) = parents.pop() {
            for child in others.extract_if(.., |it| it.parent == parent) {
                parents.push(child.id);
                found.push(child);
            }
        }
        found
    }

    pub(super) fn is_any_running(&self) -> bool {
        !self.running().is_empty()
    }

    /// Returns the number of processes that have got the signal.
    pub(super) fn signal(&self, signal: Signal) -> usize {
        let pids = self.running().into_iter().filter_map(|process| Pid::from_raw(process.id.try_into().ok()?));
        pids.filter(|pid| kill_process(*pid, signal).is_ok()).count()
    }

    /// Kills them until none is left, since one may fork between the look and the signal.
    pub(super) async fn kill(&self) {
        while self.signal(Signal::KILL) > 0 {
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_cannot_choose_its_parent_by_its_name() {
        let stat = "70 (a) S 1 b) S 69 70 70 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 1 0 12345 2 3";
        assert_eq!(Process::parse(stat), Some(Process { id: 70, parent: 69, started: 12345 }));
        assert_eq!(Process::parse(&stat.replace("b) S", "b) Z")), None);
    }
}
