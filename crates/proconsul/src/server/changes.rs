//! `auto_reload_config`: detects changes of the configuration files by their metadata.
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{sync::mpsc, task::spawn_blocking, time::sleep};

/// Time between two looks at the files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Path of a file with its inode, length, and time of the last change in seconds and nanoseconds.
type Stamp = (PathBuf, u64, u64, i64, i64);

/// State of the files and of the directories' entries at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamps(Vec<Stamp>);

impl Stamps {
    /// Links are followed, so a Kubernetes volume that swaps the target of its links counts as changed.
    pub(super) fn of(paths: &[PathBuf]) -> Self {
        let files = |path: &PathBuf| match fs::read_dir(path) {
            Ok(entries) => entries.flatten().map(|entry| entry.path()).filter(|file| is_configuration(file)).collect(),
            Err(_) => vec![path.clone()],
        };
        let stamp = |file: PathBuf| {
            let about = fs::metadata(&file).ok().filter(fs::Metadata::is_file)?;
            Some((file, about.ino(), about.len(), about.ctime(), about.ctime_nsec()))
        };
        let mut stamps: Vec<Stamp> = paths.iter().flat_map(files).filter_map(stamp).collect();
        stamps.sort();
        Self(stamps)
    }
}

/// Logs, pid files and editors' backups in a configuration directory must not cause reloads.
fn is_configuration(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "hcl" || extension == "json")
}

/// Sends a message whenever the files differ from `loaded` and have been unchanged for one interval, so that a tool which writes
/// several files causes one reload.
pub(super) async fn watch(paths: Vec<PathBuf>, mut loaded: Stamps, changed: mpsc::Sender<()>) {
    let mut previous = loaded.clone();
    loop {
        sleep(POLL_INTERVAL).await;
        let paths = paths.clone();
        let Ok(current) = spawn_blocking(move || Stamps::of(&paths)).await else { return };
        if current == previous && current != loaded {
            loaded = current.clone();
            if changed.send(()).await.is_err() {
                return;
            }
        }
        previous = current;
    }
}
