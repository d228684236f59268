//! `proconsul snapshot save`.

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use proconsul_structs::snapshot::SnapshotOp;
use serde_json::json;

use super::{READ_BYTES, SaveArguments, http, progress::Bar, stream::Stream, verify};
use crate::print;

pub(super) async fn run(arguments: &SaveArguments, json: bool) -> Result<()> {
    // Only a verified file gets the final name, so that a truncated one cannot be mistaken for a backup.
    let unverified = Unverified::new(&arguments.file)?;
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
    unverified.keep(&arguments.file)?;
    if json {
        print::value(
            &json!({"File": arguments.file, "Index": index, "ID": meta.id, "Bytes": received, "StateBytes": meta.size}),
            true,
        );
    } else {
        print::line(&format!("Saved and verified snapshot to index {index}"));
    }
    Ok(())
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
