//! Writer of snapshot files.

use std::io::{self, Read, Write};

use flate2::{Compression, write::GzEncoder};
use tar::{Builder, EntryType, Header};

use crate::{
    BLOCK_BYTES, META, Meta, STATE, SUMS,
    sums::{HashingWriter, Sums},
};

/// Writes a file. `state` writes the state, which must have the size that `meta` gives; `modified` is the files' time of modification,
/// in seconds since the epoch.
///
/// # Errors
/// The writer failed, or the state has another size.
pub fn write_archive<W: Write>(
    to: W,
    meta: &Meta,
    modified: u64,
    state: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<W> {
    // The fastest level saves time on the server. It costs a tenth more bytes than the default.
    let mut archive = Builder::new(GzEncoder::new(to, Compression::fast()));
    let mut sums = Sums::new();

    let mut facts = serde_json::to_vec(meta)?;
    facts.push(b'\n');
    sums.meta.update(&facts);
    archive.append(&header(META, facts.len() as u64, modified)?, &facts[..])?;

    let size = u64::try_from(meta.size).map_err(|_| wrong_size())?;
    // `Builder::append` pulls from a reader, but the state is pushed into a writer.
    archive.get_mut().write_all(header(STATE, size, modified)?.as_bytes())?;
    let mut summed = HashingWriter { to: archive.get_mut(), sum: &mut sums.state, written: 0 };
    state(&mut summed)?;
    if summed.written != size {
        return Err(wrong_size());
    }
    io::copy(&mut io::repeat(0).take(size.next_multiple_of(BLOCK_BYTES as u64) - size), archive.get_mut())?;

    let list = sums.list();
    archive.append(&header(SUMS, list.len() as u64, modified)?, list.as_bytes())?;
    archive.into_inner()?.finish()
}

fn header(name: &str, size: u64, modified: u64) -> io::Result<Header> {
    let mut header = Header::new_ustar();
    header.set_path(name)?;
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(size);
    header.set_mtime(modified);
    header.set_cksum();
    Ok(header)
}

fn wrong_size() -> io::Error {
    io::Error::other("the state's size differs from the declared size")
}
