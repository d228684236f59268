//! Small files that are replaced as a whole: a line of JSON with the format's number, then a line with its CRC-32.
use std::{io, path::Path};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Disk, StorageError, disk, error::At};

/// The version of the on-disk format of the vote, the manifest and the segments.
const FORMAT: u32 = 1;
/// Length of [`checksum_line`].
const CHECKSUM_BYTES: usize = 10;

#[derive(Serialize, Deserialize)]
struct Document<T> {
    format: u32,
    content: T,
}

pub(super) fn save(disk: &dyn Disk, path: &Path, content: &impl Serialize) -> Result<(), StorageError> {
    let mut bytes = serde_json::to_vec(&Document { format: FORMAT, content }).map_err(io::Error::other).at(path)?;
    bytes.extend(checksum_line(&bytes));
    disk::replace(disk, path, &bytes).at(path)
}

pub(super) fn load<T: DeserializeOwned>(disk: &dyn Disk, path: &Path) -> Result<Option<T>, StorageError> {
    let Some(bytes) = disk::read(disk, path).at(path)? else { return Ok(None) };
    let (json, checksum) = bytes.split_at(bytes.len().saturating_sub(CHECKSUM_BYTES));
    if checksum != checksum_line(json) {
        return Err(StorageError::damaged(path, "its checksum does not match"));
    }
    let damaged = |error: serde_json::Error| StorageError::damaged(path, error.to_string());
    match serde_json::from_slice(json).map_err(damaged)? {
        Document { format: FORMAT, content } => serde_json::from_value(content).map(Some).map_err(damaged),
        Document { format, .. } => Err(StorageError::Format { path: path.to_owned(), format }),
    }
}

fn checksum_line(json: &[u8]) -> Vec<u8> {
    format!("\n{:08x}\n", crc32fast::hash(json)).into_bytes()
}
