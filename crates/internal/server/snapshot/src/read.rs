//! Reader of snapshot files.

use std::io::{self, ErrorKind, Read};

use flate2::read::MultiGzDecoder;

use crate::{
    META, Meta, STATE, SUMS,
    error::{ArchiveError, Damage},
    sums::Sums,
    tar::{self, BLOCK, Kind},
};

/// Largest `meta.json` that is accepted, in bytes: it names the cluster's servers, with some hundred bytes for each.
pub const META_BYTES_MAX: usize = 1024 * 1024;
/// Largest `SHA256SUMS` that is accepted, in bytes: it has two lines.
pub const SUMS_BYTES_MAX: usize = 4096;
/// Largest pax header in front of a file, in bytes.
const FACTS_BYTES_MAX: usize = 4096;

/// Length of a gzip header's fixed part, in bytes.
const GZIP_HEADER_BYTES: usize = 10;
/// Size of the pieces in which the state is passed on, in bytes.
const PIECE_BYTES: usize = 64 * 1024;

/// Reads a file, and passes the state to `state` piece by piece. The state is valid only if this returns the metadata.
///
/// # Errors
/// The input fails, the file is invalid or damaged, or `state` returns an error.
pub fn read_archive<E>(
    input: impl Read,
    mut state: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<Meta, ArchiveError<E>> {
    let mut tar_reader = TarReader { input: MultiGzDecoder::new(gzip(input)?), piece: vec![0; PIECE_BYTES] };
    let (mut meta, mut list, mut sums, mut read) = (Meta::default(), Vec::new(), Sums::new(), 0);
    let mut told = None;
    while let Some(header) = tar_reader.header()? {
        let size = told.take().unwrap_or(header.size);
        match (header.kind, &*header.name) {
            (Kind::Pax, _) => told = tar::pax_size(&tar_reader.read_small("a header", size, FACTS_BYTES_MAX)?),
            (Kind::File, META) => {
                let facts = tar_reader.read_small(META, size, META_BYTES_MAX)?;
                sums.meta.update(&facts);
                meta = serde_json::from_slice(&facts).map_err(|cause| Damage::Meta(cause.to_string()))?;
            }
            (Kind::File, STATE) => {
                read += size;
                tar_reader.each_piece(size, |piece| {
                    sums.state.update(piece);
                    state(piece).map_err(ArchiveError::State)
                })?;
            }
            (Kind::File, SUMS) => list.extend(tar_reader.read_small(SUMS, size, SUMS_BYTES_MAX)?),
            (_, name) => return Err(Damage::UnexpectedFile(name.into()).into()),
        }
    }
    sums.verify(&list)?;
    tar_reader.end()?;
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

/// Reader of the tar_reader of a tar file.
struct TarReader<R> {
    input: R,
    piece: Vec<u8>,
}

impl<R: Read> TarReader<R> {
    /// Reads the next part's header; `None` behind the last part.
    fn header<E>(&mut self) -> Result<Option<tar::Header>, ArchiveError<E>> {
        let mut block = [0; BLOCK];
        if !self.fill(&mut block)? {
            return Ok(None);
        }
        match tar::read(&block)? {
            Some(header) => Ok(Some(header)),
            // A second block of zeros follows, as a rule.
            None => match self.fill(&mut block)? {
                true if tar::read(&block)?.is_some() => Err(Damage::Tar.into()),
                _ => Ok(None),
            },
        }
    }

    /// Passes on a part's bytes, and skips the padding of its last block.
    fn each_piece<E>(
        &mut self,
        size: u64,
        mut visit: impl FnMut(&[u8]) -> Result<(), ArchiveError<E>>,
    ) -> Result<(), ArchiveError<E>> {
        let mut left = size;
        while left > 0 {
            let most = usize::try_from(left).unwrap_or(PIECE_BYTES).min(self.piece.len());
            let read = read_retrying(&mut self.input, &mut self.piece[..most])?;
            if read == 0 {
                return Err(Damage::Cut.into());
            }
            left -= read as u64;
            visit(&self.piece[..read])?;
        }
        let mut padding = [0; BLOCK];
        let padding = &mut padding[..tar::padding(size)];
        match padding.is_empty() || self.fill(padding)? {
            true => Ok(()),
            false => Err(Damage::Cut.into()),
        }
    }

    /// Reads a whole part into memory, if it has no more than `max` bytes.
    fn read_small<E>(&mut self, name: &'static str, size: u64, max: usize) -> Result<Vec<u8>, ArchiveError<E>> {
        if size > max as u64 {
            return Err(Damage::TooLarge { name, max }.into());
        }
        let mut bytes = Vec::new();
        self.each_piece(size, |piece| {
            bytes.extend_from_slice(piece);
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Fills a block; returns false at the end of the input.
    fn fill<E>(&mut self, block: &mut [u8]) -> Result<bool, ArchiveError<E>> {
        let mut at = 0;
        while at < block.len() {
            match read_retrying(&mut self.input, &mut block[at..])? {
                0 if at == 0 => return Ok(false),
                0 => return Err(Damage::Cut.into()),
                read => at += read,
            }
        }
        Ok(true)
    }

    /// Checks that nothing follows. The decompressor verifies its own checksum at this point.
    fn end<E>(&mut self) -> Result<(), ArchiveError<E>> {
        match read_retrying(&mut self.input, &mut self.piece)? {
            0 => Ok(()),
            more => Err(Damage::Trailing(more).into()),
        }
    }
}

/// Reads once, and again when interrupted. Errors of the decompressor are damage, errors of the input are not.
fn read_retrying<E>(input: &mut impl Read, into: &mut [u8]) -> Result<usize, ArchiveError<E>> {
    loop {
        return match input.read(into) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(Damage::Cut.into()),
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::InvalidData) => {
                Err(Damage::Gzip(error.to_string()).into())
            }
            Err(error) => Err(ArchiveError::Io(error)),
            Ok(read) => Ok(read),
        };
    }
}
