//! Writer of a gzipped tar of a directory, for the archives of `proconsul debug`.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::Path,
};

use flate2::{Compression, write::GzEncoder};

use crate::{tar, write::pad};

/// Writes a directory with its files and subdirectories, under the directory's own name. Links are left out.
///
/// # Errors
/// A file cannot be read or shrinks meanwhile, or the writer failed.
pub fn write_directory<W: Write>(to: W, directory: &Path) -> io::Result<W> {
    let mut out = GzEncoder::new(to, Compression::default());
    append(&mut out, directory, Path::new(directory.file_name().unwrap_or(".".as_ref())))?;
    out.write_all(&[0; 2 * tar::BLOCK])?;
    out.finish()
}

fn append(out: &mut impl Write, path: &Path, name: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    let modified = u64::try_from(metadata.mtime()).unwrap_or_default();
    if metadata.is_dir() {
        header(out, tar::DIRECTORY, name, 0, modified)?;
        let entries = fs::read_dir(path)?.map(|entry| entry.map(|entry| entry.file_name()));
        for entry in entries.collect::<io::Result<std::collections::BTreeSet<_>>>()? {
            append(out, &path.join(&entry), &name.join(&entry))?;
        }
    } else if metadata.is_file() {
        let size = metadata.len();
        header(out, tar::FILE, name, size, modified)?;
        if io::copy(&mut File::open(path)?.take(size), out)? < size {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        pad(out, size)?;
    }
    Ok(())
}

fn header(out: &mut impl Write, kind: u8, name: &Path, size: u64, modified: u64) -> io::Result<()> {
    let name = name.as_os_str().as_bytes();
    if name.len() > tar::NAME_BYTES_MAX {
        let terminated = [name, &[0]].concat();
        out.write_all(&tar::header_of(tar::LONG_NAME, b"././@LongLink", terminated.len() as u64, modified))?;
        out.write_all(&terminated)?;
        pad(out, terminated.len() as u64)?;
    }
    out.write_all(&tar::header_of(kind, name, size, modified))
}
