//! Reads the files of `ui_config.dir`.
use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::INDEX;
use crate::prelude::*;

/// Size of the largest file that is served. Each request holds its file in memory.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Returns the name and the content of the file with this name, of the index page of the folder with this name, or else of the
/// directory's index page.
pub(super) async fn find(directory: PathBuf, name: String) -> Result<(String, Bytes)> {
    let found = tokio::task::spawn_blocking(move || {
        let own = [format!("{}/{INDEX}", name.trim_end_matches('/')), name];
        let mut names = own.into_iter().filter(|name| is_public(name)).chain([INDEX.to_owned()]);
        let name = names.find(|name| fs::metadata(directory.join(name)).is_ok_and(|facts| facts.is_file()))?;
        Some(read(&directory.join(&name)).map(|content| (name, content)))
    });
    match found.await.unwrap_or_else(|error| Some(Err(io::Error::other(error)))) {
        Some(Ok(file)) => Ok(file),
        None => Err(Error::not_found("ui_config.dir has no such file, and no index.html")),
        Some(Err(error)) => Err(Error::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("A file of ui_config.dir is not served: {error}"),
        )),
    }
}

/// Returns true if a name stays inside the directory, and has no hidden part such as `.git`.
fn is_public(name: &str) -> bool {
    name.split('/').all(|segment| !segment.is_empty() && !segment.starts_with('.'))
}

fn read(file: &Path) -> io::Result<Bytes> {
    let file = File::open(file)?;
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    let mut content = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut content)?;
    Ok(content.into())
}
