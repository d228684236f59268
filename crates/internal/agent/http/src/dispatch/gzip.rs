//! Compresses responses. Responses that share one encoding of their JSON share its compressed form too.
use std::{cell::RefCell, collections::VecDeque, sync::Arc};

use bytes::Bytes;
use flate2::{Compress, Compression, Crc, FlushCompress, Status};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// Size from which a body is compressed, as in Consul.
pub(super) const BYTES_MIN: usize = 1400;

/// Size from which a body is compressed on the pool, not on the connection's thread.
const POOL_BYTES_MIN: usize = 128 << 10;

/// Limits of the cache: the number of bodies, and their size before compression. The newest body is kept whatever its size.
const CACHED_BODIES_MAX: usize = 64;
const CACHED_BYTES_MAX: usize = 16 << 20;

/// The header of a gzip member: deflate, no name, no time, unknown operating system.
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];

thread_local! {
    /// Creating a compressor costs more than compressing a small body.
    static COMPRESSOR: RefCell<Compress> = RefCell::new(Compress::new(Compression::fast(), false));
}

/// True if an `Accept-Encoding` header lists gzip with a weight above zero.
pub(super) fn is_accepted(header: &[u8]) -> bool {
    // Go's client sends this with every request.
    if header == b"gzip" {
        return true;
    }
    str::from_utf8(header).unwrap_or_default().split(',').any(|coding| {
        let mut parts = coding.split(';').map(str::trim);
        parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"))
            && parts.filter_map(|part| part.strip_prefix("q=")).all(|weight| weight.parse().is_ok_and(|q: f32| q > 0.0))
    })
}

/// The latest shared bodies, each with its compressed form. A body is recognised by its address, which no other buffer can have while
/// the entry holds the body.
#[derive(Default)]
pub(crate) struct CompressedBodies(Mutex<VecDeque<(Bytes, Arc<OnceCell<Bytes>>)>>);

impl CompressedBodies {
    pub(super) async fn compress(&self, body: Bytes) -> Bytes {
        if body.is_unique() {
            return compress_within_budget(body).await;
        }
        self.entry(&body).get_or_init(|| compress_within_budget(body)).await.clone()
    }

    fn entry(&self, body: &Bytes) -> Arc<OnceCell<Bytes>> {
        let mut entries = self.0.lock();
        if let Some((_, compressed)) = entries.iter().find(|(known, _)| std::ptr::eq::<[u8]>(&**known, &**body)) {
            return Arc::clone(compressed);
        }
        let compressed = Arc::default();
        let mut bytes = body.len();
        let fits = |(known, _): &&(Bytes, _)| {
            bytes += known.len();
            bytes <= CACHED_BYTES_MAX
        };
        let kept = entries.iter().take(CACHED_BODIES_MAX - 1).take_while(fits).count();
        entries.truncate(kept);
        entries.push_front((body.clone(), Arc::clone(&compressed)));
        compressed
    }
}

async fn compress_within_budget(body: Bytes) -> Bytes {
    if body.len() < POOL_BYTES_MIN { gzip(&body) } else { proconsul_budget::run_on_pool(move || gzip(&body)).await }
}

fn gzip(body: &[u8]) -> Bytes {
    let mut output = GZIP_HEADER.to_vec();
    COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        loop {
            let rest = body.get(compressor.total_in() as usize..).unwrap_or_default();
            output.reserve(rest.len() / 4 + 256);
            // Deflate fails only if it is misused. The client would then reject the checksum.
            if !matches!(
                compressor.compress_vec(rest, &mut output, FlushCompress::Finish),
                Ok(Status::Ok | Status::BufError)
            ) {
                break;
            }
        }
    });
    let mut checksum = Crc::new();
    checksum.update(body);
    output.extend(checksum.sum().to_le_bytes());
    output.extend(checksum.amount().to_le_bytes());
    output.into()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn gzip_is_used_only_where_it_is_accepted() {
        for (header, accepts) in [
            ("gzip", true),
            ("br, GZIP;q=0.5", true),
            ("gzip;q=0", false),
            ("gzip;q=x", false),
            ("*", false),
            ("", false),
        ] {
            assert_eq!(is_accepted(header.as_bytes()), accepts, "{header}");
        }
    }

    #[test]
    fn text_and_noise_decompress_to_themselves() {
        let mut random = fastrand::Rng::with_seed(30);
        for body in [b"abc".repeat(1000), (0..300_000).map(|_| random.u8(..)).collect(), Vec::new()] {
            let mut decompressed = Vec::new();
            flate2::read::GzDecoder::new(&gzip(&body)[..]).read_to_end(&mut decompressed).unwrap();
            assert!(decompressed == body);
        }
    }

    #[tokio::test]
    async fn a_shared_body_is_compressed_once_and_a_part_of_it_is_another_body() {
        let (bodies, body) = (CompressedBodies::default(), Bytes::from(b"abc".repeat(1000)));
        let (first, second) = (bodies.compress(body.clone()).await, bodies.compress(body.clone()).await);
        assert_eq!(first.as_ptr(), second.as_ptr());
        assert_ne!(bodies.compress(body.slice(..999)).await, first);
    }
}
