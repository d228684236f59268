//! Log files and their rotation, with Consul's names: `consul.log` is renamed to `consul-UNIXNANOS.log`.
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::LogSettings;

/// Age at which a file is rotated unless `log_rotate_duration` is set.
const ROTATE_DURATION_DEFAULT: Duration = Duration::from_secs(24 * 3600);

/// Name of the file if `log_file` is a directory.
const FILE_NAME_DEFAULT: &str = "consul.log";

pub(crate) struct LogFile {
    path: PathBuf,
    /// Permission bits of a new file.
    mode: u32,
    /// A rotated file's name is the prefix, a number and the suffix.
    prefix: String,
    suffix: String,
    rotate_bytes: u64,
    rotate_duration: Duration,
    max_files: i64,
    current: Current,
}

struct Current {
    file: File,
    bytes: u64,
    created: SystemTime,
    /// Device and inode.
    identity: (u64, u64),
}

impl LogFile {
    /// Opens the file for appending, and removes rotated files beyond `log_rotate_max_files`.
    pub(super) fn open(path: &Path, settings: &LogSettings) -> io::Result<Self> {
        Self::open_with_mode(path, settings, 0o640)
    }

    /// As [`open`](Self::open), with the permission bits of new files.
    pub(crate) fn open_with_mode(path: &Path, settings: &LogSettings, mode: u32) -> io::Result<Self> {
        let is_directory = path.as_os_str().as_bytes().ends_with(b"/");
        let path = if is_directory { path.join(FILE_NAME_DEFAULT) } else { path.to_owned() };
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (stem, extension) = name.rsplit_once('.').unwrap_or((&name, "log"));
        let duration = Some(settings.rotate_duration).filter(|duration| !duration.is_zero());
        let file = Self {
            prefix: format!("{stem}-"),
            suffix: format!(".{extension}"),
            rotate_bytes: settings.rotate_bytes,
            rotate_duration: duration.unwrap_or(ROTATE_DURATION_DEFAULT),
            max_files: settings.rotate_max_files,
            current: Current::open(&path, mode)?,
            mode,
            path,
        };
        file.prune()?;
        Ok(file)
    }

    /// Returns true if the open file was moved, removed or replaced.
    pub(crate) fn has_left_its_path(&self) -> bool {
        match fs::metadata(&self.path) {
            Ok(metadata) => (metadata.dev(), metadata.ino()) != self.current.identity,
            Err(error) => matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        }
    }

    fn is_due(&self, now: SystemTime) -> bool {
        let is_old = now.duration_since(self.current.created).is_ok_and(|age| age >= self.rotate_duration);
        is_old || (self.rotate_bytes > 0 && self.current.bytes >= self.rotate_bytes)
    }

    fn rotate(&mut self, now: SystemTime) -> io::Result<()> {
        // A device or a link, such as /dev/stdout, is never renamed.
        if fs::symlink_metadata(&self.path).is_ok_and(|metadata| metadata.is_file()) {
            let nanos = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
            fs::rename(&self.path, self.path.with_file_name(format!("{}{nanos}{}", self.prefix, self.suffix)))?;
        }
        self.current = Current { bytes: 0, created: now, ..Current::open(&self.path, self.mode)? };
        self.prune()
    }

    /// Removes the oldest rotated files. Other files whose names begin alike, such as `consul-template.log`, stay.
    fn prune(&self) -> io::Result<()> {
        if self.max_files == 0 {
            return Ok(());
        }
        let directory = self.path.parent().filter(|path| !path.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let with_number = |entry: fs::DirEntry| {
            let name = entry.file_name();
            let number: u128 = name.to_str()?.strip_prefix(&self.prefix)?.strip_suffix(&self.suffix)?.parse().ok()?;
            Some((number, entry.path()))
        };
        let mut rotated: Vec<_> = fs::read_dir(directory)?.flatten().filter_map(with_number).collect();
        rotated.sort();
        let kept = usize::try_from(self.max_files).unwrap_or(0);
        rotated.iter().rev().skip(kept).try_for_each(|(_, path)| fs::remove_file(path))
    }
}

impl Current {
    fn open(path: &Path, mode: u32) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).mode(mode).open(path)?;
        let metadata = file.metadata()?;
        Ok(Self {
            file,
            bytes: metadata.len(),
            created: metadata.created().unwrap_or_else(|_| SystemTime::now()),
            identity: (metadata.dev(), metadata.ino()),
        })
    }

    /// Appends a whole line or nothing. A full disk takes the beginning of a line, which would otherwise be joined to the next line.
    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let written = self.file.write(line)?;
        if let Err(error) = self.file.write_all(&line[written..]) {
            // A device or a pipe cannot be shortened.
            let _not_a_file =
                self.file.metadata().and_then(|file| self.file.set_len(file.len().saturating_sub(written as u64)));
            return Err(error);
        }
        self.bytes += line.len() as u64;
        Ok(())
    }
}

/// Each write is one whole line, so no line is split between files.
impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let now = SystemTime::now();
        if self.is_due(now) {
            // After a failure the line goes to the old file, and the next line tries again.
            let _retried = self.rotate(now);
        }
        self.current.append(line)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists the contents of a directory's files, in the order of their names.
    fn contents(directory: &Path) -> Vec<String> {
        let mut paths: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect()
    }

    #[test]
    fn a_full_file_is_rotated_and_only_the_newest_are_kept() {
        for (rotate_max_files, expected) in
            [(0, &["ab", "cd", "ef", "other", "g"][..]), (2, &["cd", "ef", "other", "g"]), (-1, &["other", "g"])]
        {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join("consul-template.log"), "other").unwrap();
            let settings = LogSettings { rotate_bytes: 2, rotate_max_files, ..LogSettings::default() };
            let mut file = LogFile::open(&directory.path().join(""), &settings).unwrap();
            b"abcdefg".iter().for_each(|line| file.write_all(&[*line]).unwrap());
            assert_eq!(contents(directory.path()), expected, "{rotate_max_files}");
            assert!(directory.path().join("consul.log").exists());
        }
    }

    #[test]
    fn an_old_file_is_rotated_to_consuls_name() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = LogFile::open(&directory.path().join("server"), &LogSettings::default()).unwrap();
        let created = file.current.created;
        assert!(!file.is_due(created + ROTATE_DURATION_DEFAULT / 2) && file.is_due(created + ROTATE_DURATION_DEFAULT));
        file.rotate(UNIX_EPOCH + Duration::from_secs(7)).unwrap();
        assert!(directory.path().join("server-7000000000.log").exists() && directory.path().join("server").exists());
    }
}
