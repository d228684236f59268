//! Writer of a gzipped tar of a directory, for the archives of `proconsul debug`.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Write},
    path::Path,
};

use flate2::{Compression, write::GzEncoder};

/// Writes a directory with its files and subdirectories, under the directory's own name. Links are not followed.
///
/// # Errors
/// A file cannot be read, or the writer failed.
pub fn write_directory<W: Write>(to: W, directory: &Path) -> io::Result<W> {
    let mut archive = tar::Builder::new(GzEncoder::new(to, Compression::default()));
    archive.follow_symlinks(false);
    append(&mut archive, directory, Path::new(directory.file_name().unwrap_or(".".as_ref())))?;
    archive.into_inner()?.finish()
}

/// Appends files in the order of their names, as Consul does. `append_dir_all` has the order of the file system.
fn append(archive: &mut tar::Builder<impl Write>, path: &Path, name: &Path) -> io::Result<()> {
    archive.append_path_with_name(path, name)?;
    if fs::symlink_metadata(path)?.is_dir() {
        let entries = fs::read_dir(path)?.map(|entry| entry.map(|entry| entry.file_name()));
        for entry in entries.collect::<io::Result<BTreeSet<_>>>()? {
            append(archive, &path.join(&entry), &name.join(&entry))?;
        }
    }
    Ok(())
}
