//! The files of the audit log. Each has a bounded queue and a thread, so that a full or slow disk delays no request.
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_backend::audit::{AuditLog, dropped_events};
use proconsul_types::internal::metric;

use crate::{
    LogSettings,
    log::{file::LogFile, queue::LineQueue},
};

/// Name of the file if a sink's path is a directory.
const FILE_NAME_DEFAULT: &str = "audit.json";

/// Time for which a stop waits for queued events.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

/// Least time between two errors of one sink in the log.
const ERROR_INTERVAL: Duration = Duration::from_secs(60);

/// The `audit` block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditSettings {
    /// `audit.enabled`: the HTTP API is logged.
    pub enabled: bool,
    /// `audit.rpc_enabled`: writes on the server port and the gRPC ports are logged too.
    pub rpc_enabled: bool,
    /// `audit.sink`, by name.
    pub sinks: BTreeMap<String, AuditSink>,
}

/// One `audit.sink` block.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditSink {
    /// The file, or with a final slash its directory. A sink without one is skipped.
    pub path: Option<PathBuf>,
    /// Permission bits of new files.
    pub mode: u32,
    /// Size at which the file is rotated; zero: none.
    pub rotate_bytes: u64,
    /// Age at which the file is rotated; zero: a day.
    pub rotate_duration: Duration,
    /// Rotated files that are kept; zero: all, negative: none.
    pub rotate_max_files: i64,
}

impl Default for AuditSink {
    fn default() -> Self {
        Self { path: None, mode: 0o600, rotate_bytes: 0, rotate_duration: Duration::ZERO, rotate_max_files: 0 }
    }
}

/// The running sinks of an audit log.
#[derive(Clone)]
pub struct AuditFiles(Arc<[Arc<LineQueue>]>);

impl AuditFiles {
    /// Starts a thread for each sink. Returns `None` if the log is off. A file that cannot be opened is reported in the log, and tried again
    /// with each event.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(settings: &AuditSettings) -> io::Result<Option<Self>> {
        let start = |(path, sink): (&PathBuf, &AuditSink)| {
            let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/");
            let path = if is_directory { path.join(FILE_NAME_DEFAULT) } else { path.clone() };
            let mut output = Output { path, sink: sink.clone(), file: None, reported: None };
            output.with_file(|_| Ok(())).unwrap_or_default();
            let count_dropped = |events| metrics::counter!(metric::AUDIT_DROPPED.name).increment(events);
            LineQueue::start_thread("audit", Box::new(output), dropped_events, count_dropped)
        };
        let sinks =
            settings.sinks.values().filter(|_| settings.enabled).filter_map(|sink| Some((sink.path.as_ref()?, sink)));
        let queues: Arc<[_]> = sinks.map(start).collect::<io::Result<_>>()?;
        Ok((!queues.is_empty()).then_some(Self(queues)))
    }

    /// Returns the log that writes to these files.
    pub fn log(&self) -> AuditLog {
        let queues = Arc::clone(&self.0);
        AuditLog::new(move |line| {
            let Some((last, others)) = queues.split_last() else { return };
            others.iter().for_each(|queue| queue.push(line.clone()));
            last.push(line);
        })
    }

    /// Blocks until the queued events are written, for 2 s at most.
    pub fn flush(&self) {
        let end = Instant::now() + FLUSH_TIME_MAX;
        self.0.iter().for_each(|queue| queue.wait_until_written(end));
    }
}

impl std::fmt::Debug for AuditFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuditFiles").finish_non_exhaustive()
    }
}

/// The file of a sink, which is opened as soon as that is possible.
struct Output {
    path: PathBuf,
    sink: AuditSink,
    file: Option<LogFile>,
    /// Time of the last error in the log.
    reported: Option<Instant>,
}

impl Output {
    fn with_file<T>(&mut self, work: impl FnOnce(&mut LogFile) -> io::Result<T>) -> io::Result<T> {
        // Checked for each event, because an event that goes to a removed file is lost without an error.
        if self.file.take_if(|file| file.has_left_its_path()).is_some() {
            tracing::info!(path = %self.path.display(), "the audit log was moved or removed, and is opened again");
        }
        let result = match &mut self.file {
            Some(file) => work(file),
            None => self.open().and_then(|file| work(self.file.insert(file))),
        };
        if let Err(error) = &result
            && self.reported.is_none_or(|at| at.elapsed() >= ERROR_INTERVAL)
        {
            self.reported = Some(Instant::now());
            let path = self.path.display();
            tracing::error!(%path, %error, "audit events are LOST until this file can be written: check its disk and permissions");
        }
        result
    }

    fn open(&self) -> io::Result<LogFile> {
        let AuditSink { mode, rotate_bytes, rotate_duration, rotate_max_files, .. } = self.sink;
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let rotation = LogSettings { rotate_bytes, rotate_duration, rotate_max_files, ..LogSettings::default() };
        LogFile::open_with_mode(&self.path, &rotation, mode)
    }
}

impl Write for Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.with_file(|file| file.write(line))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use serde_json::Value;

    use super::*;

    #[test]
    fn a_sink_that_cannot_be_opened_or_has_lost_its_file_catches_up_and_marks_the_gap() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("audit");
        fs::write(&directory, "a file in the way").unwrap();
        let sink = AuditSink { path: Some(directory.join("")), ..AuditSink::default() };
        let settings = AuditSettings { enabled: true, rpc_enabled: false, sinks: [("a".to_owned(), sink)].into() };
        assert!(AuditFiles::start(&AuditSettings { enabled: false, ..settings.clone() }).unwrap().is_none());
        let files = AuditFiles::start(&settings).unwrap().unwrap();
        let write = |line: &str| {
            files.0[0].push(line.into());
            files.0[0].wait_until_written(Instant::now() + Duration::from_secs(600));
        };
        write("1\n");
        write("2\n");
        fs::remove_file(&directory).unwrap();
        write("3\n");

        let file = directory.join(FILE_NAME_DEFAULT);
        let lines: Vec<Value> = fs::read_to_string(&file).unwrap().lines().map(|line| line.parse().unwrap()).collect();
        assert_eq!((lines.len(), &lines[0]["payload"]["count"], &lines[1]), (2, &2.into(), &3.into()));
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

        // A file that is moved, replaced or removed with its directory is opened again.
        let moved = folder.path().join("moved");
        fs::rename(&file, &moved).unwrap();
        write("4\n");
        fs::rename(&file, &moved).unwrap();
        fs::write(&file, "").unwrap();
        write("5\n");
        assert_eq!([&moved, &file].map(|path| fs::read_to_string(path).unwrap()), ["4\n", "5\n"]);
        fs::remove_dir_all(&directory).unwrap();
        fs::write(&directory, "a file in the way").unwrap();
        write("6\n");
        fs::remove_file(&directory).unwrap();
        write("7\n");
        assert!(fs::read_to_string(&file).unwrap().ends_with("\"count\":1}}\n7\n"));
    }
}
