//! Reader of snapshot files.

use std::{
    cell::Cell,
    io::{self, ErrorKind, Read},
};

use flate2::read::MultiGzDecoder;

use crate::{
    BLOCK_BYTES, META, Meta, STATE, SUMS,
    error::{ArchiveError, Damage},
    sums::Sums,
};

/// Largest `meta.json` that is accepted, in bytes: it names the cluster's servers, with some hundred bytes for each.
pub const META_BYTES_MAX: usize = 1024 * 1024;
/// Largest `SHA256SUMS` that is accepted, in bytes: it has two lines.
pub const SUMS_BYTES_MAX: usize = 4096;
/// Most bytes between two files. The library reads pax headers and long names into memory, whatever their size.
const HEADERS_BYTES_MAX: usize = 8192;

/// Length of a gzip header's fixed part, in bytes.
const GZIP_HEADER_BYTES: usize = 10;
/// Size of the pieces in which the state is copied, in bytes.
const PIECE_BYTES: usize = 64 * 1024;

/// Reads a file, and passes the state to `state` piece by piece. The state is valid only if this returns the metadata.
///
/// # Errors
/// The input fails, the file is invalid or damaged, or `state` returns an error.
pub fn read_archive<E>(
    input: impl Read,
    mut state: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<Meta, ArchiveError<E>> {
    let allowance = Allowance { bytes: Cell::new(HEADERS_BYTES_MAX), end: Cell::new(None) };
    let mut archive = tar::Archive::new(Limited { input: MultiGzDecoder::new(gzip(input)?), allowance: &allowance });
    let (mut meta, mut list, mut sums, mut read) = (Meta::default(), Vec::new(), Sums::new(), 0);
    for entry in archive.entries().map_err(|error| allowance.explain(error))? {
        let mut entry = entry.map_err(|error| allowance.explain(error))?;
        let (name, size) = (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), entry.size());
        allowance.bytes.set(usize::MAX);
        match (entry.header().entry_type().is_file(), &*name) {
            (true, META) => {
                let facts = read_small(&mut entry, META, size, META_BYTES_MAX)?;
                sums.meta.update(&facts);
                meta = serde_json::from_slice(&facts).map_err(|cause| Damage::Meta(cause.to_string()))?;
            }
            (true, STATE) => {
                each_piece(&mut entry, size, |piece| {
                    sums.state.update(piece);
                    state(piece).map_err(ArchiveError::State)
                })?;
                read += size;
            }
            (true, SUMS) => list.extend(read_small(&mut entry, SUMS, size, SUMS_BYTES_MAX)?),
            _ => return Err(Damage::UnexpectedFile(name).into()),
        }
        allowance.bytes.set(HEADERS_BYTES_MAX);
    }
    // The library stops at the first block of zeros, and a second one follows as a rule. At its end the decompressor verifies its checksum.
    let mut rest = Vec::new();
    archive.into_inner().input.take((BLOCK_BYTES + PIECE_BYTES) as u64).read_to_end(&mut rest).map_err(of_input)?;
    let trailing = match rest.split_at_checked(BLOCK_BYTES) {
        None if rest.is_empty() => 0,
        None => return Err(Damage::Cut.into()),
        Some((block, _)) if block.iter().any(|byte| *byte != 0) => return Err(Damage::Tar.into()),
        Some((_, trailing)) => trailing.len(),
    };
    sums.verify(&list)?;
    if trailing > 0 {
        return Err(Damage::Trailing(trailing).into());
    }
    if i64::try_from(read) != Ok(meta.size) {
        return Err(Damage::Size { read, told: meta.size }.into());
    }
    Ok(meta)
}

/// Checks the gzip header, and returns the input from its beginning.
fn gzip<E, R: Read>(mut input: R) -> Result<impl Read, ArchiveError<E>> {
    let mut header = Vec::with_capacity(GZIP_HEADER_BYTES);
    input.by_ref().take(GZIP_HEADER_BYTES as u64).read_to_end(&mut header).map_err(ArchiveError::Io)?;
    match &header[..] {
        [] => Err(Damage::Empty.into()),
        short if short.len() < GZIP_HEADER_BYTES => Err(Damage::Short.into()),
        [0x1f, 0x8b, 8, ..] => Ok(io::Cursor::new(header).chain(input)),
        _ => Err(Damage::NotGzip.into()),
    }
}

/// Gives a file's bytes to `visit`.
fn each_piece<E>(
    file: &mut impl Read,
    size: u64,
    mut visit: impl FnMut(&[u8]) -> Result<(), ArchiveError<E>>,
) -> Result<(), ArchiveError<E>> {
    let (mut piece, mut left) = (vec![0; PIECE_BYTES], size);
    while left > 0 {
        let read = file.read(&mut piece).map_err(of_input)?;
        if read == 0 {
            return Err(Damage::Cut.into());
        }
        left -= read as u64;
        visit(&piece[..read])?;
    }
    Ok(())
}

/// Reads a whole file into memory, if it has no more than `max` bytes.
fn read_small<E>(file: &mut impl Read, name: &'static str, size: u64, max: usize) -> Result<Vec<u8>, ArchiveError<E>> {
    if size > max as u64 {
        return Err(Damage::TooLarge { name, max }.into());
    }
    let mut bytes = Vec::new();
    each_piece(file, size, |piece| {
        bytes.extend_from_slice(piece);
        Ok(())
    })?;
    Ok(bytes)
}

/// Errors of the decompressor are damage, and errors of its input are not.
fn of_input<E>(error: io::Error) -> ArchiveError<E> {
    match error.kind() {
        ErrorKind::UnexpectedEof => Damage::Cut.into(),
        ErrorKind::InvalidInput | ErrorKind::InvalidData => Damage::Gzip(error.to_string()).into(),
        _ => ArchiveError::Io(error),
    }
}

/// State of a [`Limited`], which stays accessible while the library owns that reader.
struct Allowance {
    /// Bytes that may still be read.
    bytes: Cell<usize>,
    end: Cell<Option<End>>,
}

/// Reason why a [`Limited`] has returned no bytes.
#[derive(Clone, Copy)]
enum End {
    OfAllowance,
    OfInput,
    Failure,
}

impl Allowance {
    /// Finds the cause of an error of the library, whose own errors all have the same kind.
    fn explain<E>(&self, error: io::Error) -> ArchiveError<E> {
        match self.end.get() {
            Some(End::OfAllowance) => Damage::TooLarge { name: "a header", max: HEADERS_BYTES_MAX }.into(),
            Some(End::OfInput) => Damage::Cut.into(),
            Some(End::Failure) => of_input(error),
            None => Damage::Tar.into(),
        }
    }
}

/// The decompressed input, up to an allowance.
struct Limited<'a, R> {
    input: R,
    allowance: &'a Allowance,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Allowance { bytes, end } = self.allowance;
        if bytes.get() == 0 {
            end.set(Some(End::OfAllowance));
            return Err(ErrorKind::Other.into());
        }
        let most = into.len().min(bytes.get());
        loop {
            let outcome = self.input.read(&mut into[..most]);
            match &outcome {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(_) => end.set(Some(End::Failure)),
                Ok(0) => end.set(Some(End::OfInput)),
                Ok(read) => bytes.set(bytes.get() - read),
            }
            return outcome;
        }
    }
}
