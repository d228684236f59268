//! `proconsul snapshot save`.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, OpenOptions},
    io::Write,
    os::unix::{ffi::OsStrExt, fs::OpenOptionsExt},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use proconsul_structs::{
    methods::operator::{ServerHealth, Usage},
    operator::OperatorUsageRequest,
    snapshot::SnapshotOp,
};
use serde_json::json;

use super::{READ_BYTES, SaveArguments, http, progress::Bar, stream::Stream, verify};
use crate::{
    api::{Fields, Request},
    operator::Remote,
    print,
};

/// Time limit of each call for `--append-filename`.
const NAMING_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) async fn run(arguments: &SaveArguments, json: bool) -> Result<()> {
    let file = Box::pin(file_name(arguments)).await?;
    // Only a verified file gets the final name, so that a truncated one cannot be mistaken for a backup.
    let unverified = Unverified::new(&file)?;
    let (bar, mut received) = (Bar::of_bytes("Saving", None), 0);
    let write = |piece: &[u8]| {
        bar.add(piece.len());
        received += piece.len() as u64;
        (&unverified.file).write_all(piece).context("failed to write the file")
    };
    let index = match arguments.server.http()? {
        Some(client) => {
            http::save(&client, arguments.server.tls.dc().unwrap_or_default(), arguments.stale, write).await
        }
        None => receive(arguments, write).await,
    };
    bar.done();
    let index = index?;
    let meta = verify(&unverified.path, "Verifying")?;
    unverified.keep(&file)?;
    if json {
        print::value(
            &json!({"File": file, "Index": index, "ID": meta.id, "Bytes": received, "StateBytes": meta.size}),
            true,
        );
    } else {
        print::line(&format!("Saved and verified snapshot to index {index}"));
    }
    Ok(())
}

/// Returns the name of the file, with the parts that `--append-filename` asks for. As in Consul, the version comes first, and other
/// words are ignored.
async fn file_name(arguments: &SaveArguments) -> Result<PathBuf> {
    let is_asked = |part| arguments.append_filename.split(',').any(|asked| asked == part);
    let remote = Remote::new(arguments.server.clone(), arguments.stale, NAMING_TIME_MAX);
    let mut suffix = String::new();
    if is_asked("version") {
        let health =
            remote.call::<ServerHealth>(&remote.query()).await.context("failed to read the leader's version")?;
        let leader = health.servers.into_iter().flatten().find(|server| server.leader);
        suffix += &format!("-{}", leader.map(|leader| leader.version).unwrap_or_default());
    }
    if is_asked("dc") {
        suffix += &format!("-{}", datacenter(&remote).await.context("failed to read the name of the datacenter")?);
    }
    ensure!(!suffix.contains('/'), "{suffix:?} cannot be part of a file's name: leave out --append-filename");
    Ok(before_extension(&arguments.file, &suffix))
}

/// Returns the datacenter of the agent, as Consul does. On the server port, it is the datacenter of the snapshot.
async fn datacenter(remote: &Remote) -> Result<String> {
    if let Some(client) = remote.http()? {
        return Ok(client.json(Request::get("/v1/agent/self")).await?["Config"]["Datacenter"].text().to_owned());
    }
    let request = OperatorUsageRequest { dc_specific: remote.query(), global: false };
    let usage = remote.call::<Usage>(&request).await?.usage;
    usage.iter().flatten().map(|(name, _)| name.to_string()).next().context("the server reports none")
}

/// Inserts a suffix before the last dot of a file's name.
fn before_extension(file: &Path, suffix: &str) -> PathBuf {
    let path = file.as_os_str().as_bytes();
    let dot = path.iter().rposition(|byte| b"./".contains(byte)).filter(|at| path[*at] == b'.');
    let (stem, extension) = path.split_at(dot.unwrap_or(path.len()));
    OsStr::from_bytes(&[stem, suffix.as_bytes(), extension].concat()).into()
}

/// Hands each piece of a snapshot from the server port to `write`, and returns the snapshot's index.
async fn receive(arguments: &SaveArguments, mut write: impl FnMut(&[u8]) -> Result<()>) -> Result<u64> {
    let mut stream = Stream::open(&arguments.server, SnapshotOp::SAVE, arguments.stale).await?;
    stream.finish().await?;
    let (answer, first) = stream.answer().await?;
    write(&first)?;
    let mut piece = vec![0; READ_BYTES];
    loop {
        match stream.read(&mut piece).await? {
            0 => return Ok(answer.query_meta.index),
            read => write(&piece[..read])?,
        }
    }
}

/// Temporary file that is deleted unless it is kept.
struct Unverified {
    path: PathBuf,
    file: File,
}

impl Unverified {
    fn new(for_file: &Path) -> Result<Self> {
        let mut path = OsString::from(for_file);
        path.push(".unverified");
        let path = PathBuf::from(path);
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        let file = file.with_context(|| format!("failed to make {}", path.display()))?;
        Ok(Self { path, file })
    }

    /// Syncs the file to disk, and renames it to its final name.
    fn keep(self, name: &Path) -> Result<()> {
        self.file.sync_all().context("failed to write the file to the disk")?;
        fs::rename(&self.path, name)
            .with_context(|| format!("failed to rename {} to {}", self.path.display(), name.display()))?;
        let folder = name.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(folder).and_then(|folder| folder.sync_all()).context("failed to write the folder to the disk")
    }
}

impl Drop for Unverified {
    fn drop(&mut self) {
        // It no longer exists under this name if it was kept.
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suffix_precedes_the_last_extension() {
        for (file, expected) in [("a.snap", "a-x.snap"), ("a.tar.gz", "a.tar-x.gz"), ("d.d/a", "d.d/a-x"), ("a", "a-x")]
        {
            assert_eq!(before_extension(file.as_ref(), "-x"), Path::new(expected));
        }
    }
}
