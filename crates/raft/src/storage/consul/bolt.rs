//! Reader of Bolt files: a B+ tree of buckets, each of which is a B+ tree of keys. Numbers are little-endian.
//!
//! A file begins with two meta pages, and the valid one with the higher transaction id is used. Only meta pages have a
//! checksum. A page begins with a header and a table of elements, and may continue in the pages after it.
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use crate::storage::{Disk, File, StorageError, disk, error::At};

pub(super) const MAGIC: u32 = 0xED0C_DAED;
pub(super) const VERSION: u32 = 2;
/// The size of a Bolt page's header: page number (8 bytes), kind (2), number of elements (2), number of overflow pages (4).
pub(super) const PAGE_HEADER_BYTES: usize = 16;
/// The size of one element in a Bolt page. In a branch page it has the key's offset (4 bytes) and length (4), and the child page (8).
///
/// In a leaf page it has flags, offset, key length and value length (4 each).
pub(super) const ELEMENT_BYTES: usize = 16;
pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
/// In a BoltDB leaf page, this flag marks a key whose value is the header of a bucket (a named tree of keys) rather than data.
pub(super) const BUCKET: u32 = 0x01;
/// The size of a bucket's header: root page (8 bytes) and sequence (8). If the root page is 0, the bucket's only page follows inline.
const BUCKET_HEADER_BYTES: usize = 16;
/// The size in bytes of the fields of a Bolt meta page that precede its checksum.
const META_BYTES: usize = 56;
/// Page sizes at which the second meta page is sought. Bolt uses the size of the machine's memory pages.
const PAGE_SIZES: [u64; 8] = [4096, 16_384, 65_536, 8192, 32_768, 2048, 1024, 512];
/// The maximum depth of a B+ tree that is accepted. Each level at least doubles the number of keys.
const DEPTH_MAX: usize = 64;

/// FNV-1a with 64 bits, the checksum of a meta page.
pub(super) fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// An open Bolt file.
pub(super) struct Bolt {
    file: Box<dyn File>,
    pub(super) path: PathBuf,
    size: u64,
    meta: Meta,
}

#[derive(Clone, Copy)]
struct Meta {
    page_bytes: u64,
    root: u64,
    transaction: u64,
}

/// A callback that gets each key and value of a leaf page, and whether the value describes a bucket.
type VisitLeaf<'a> = &'a mut dyn FnMut(Bytes, Bytes, bool) -> Result<(), StorageError>;

impl Bolt {
    pub(super) fn open(disk: &dyn Disk, path: &Path) -> Result<Self, StorageError> {
        let file = disk::found(disk.open(path)).at(path)?;
        let file = file.ok_or_else(|| StorageError::consul_damaged(path, "it is missing"))?;
        let size = file.size().at(path)?;
        let meta_at = |offset: u64| {
            let mut bytes = [0; PAGE_HEADER_BYTES + META_BYTES + 8];
            if offset + bytes.len() as u64 > size {
                return Ok(None);
            }
            file.read_at(offset, &mut bytes).at(path)?;
            let meta = Meta::parse(&bytes[PAGE_HEADER_BYTES..]);
            Ok::<_, StorageError>(meta.filter(|meta| offset == 0 || offset == meta.page_bytes))
        };
        let first = meta_at(0)?;
        let mut second = None;
        for page_bytes in PAGE_SIZES {
            if second.is_none() && first.is_none_or(|first| first.page_bytes == page_bytes) {
                second = meta_at(page_bytes)?;
            }
        }
        let meta = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let meta = meta.ok_or_else(|| StorageError::consul_damaged(path, "neither of its meta pages is valid"))?;
        Ok(Self { file, path: path.to_owned(), size, meta })
    }

    /// Length of the file.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Calls `visit` with each key and value of a bucket, in the order of the keys.
    pub(super) fn for_each(
        &self,
        bucket: &str,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.for_each_after(bucket, &[], visit)
    }

    /// Does the same as [`for_each`](Self::for_each) for the keys after `after`, and reads only the pages that may have such keys.
    pub(super) fn for_each_after(
        &self,
        bucket: &str,
        after: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut found = None;
        // A valid tree contains each page once, so a walk reads at most the file's size. This budget ends the walk if
        // corruption has created a cycle.
        let mut unread_bytes = self.size;
        let root = self.page(self.meta.root, &mut unread_bytes)?;
        self.walk(&root, &[], 0, &mut unread_bytes, &mut |name, value, is_bucket| {
            if is_bucket && name == bucket.as_bytes() {
                found = Some(value);
            }
            Ok(())
        })?;
        let value = found.filter(|value| value.len() >= BUCKET_HEADER_BYTES);
        let value = value.ok_or_else(|| self.damaged(format!("it has no bucket {bucket}")))?;
        let root = match (&value[..]).get_u64_le() {
            0 => value.slice(BUCKET_HEADER_BYTES..),
            number => self.page(number, &mut unread_bytes)?,
        };
        let mut previous: Option<Bytes> = None;
        self.walk(&root, after, 0, &mut unread_bytes, &mut |key, value, is_bucket| {
            if is_bucket || previous.as_ref().is_some_and(|previous| *previous >= key) {
                return Err(self.damaged(format!("the keys of its bucket {bucket} are out of order")));
            }
            previous = Some(key.clone());
            if after.is_empty() || key > after { visit(key, value) } else { Ok(()) }
        })
    }

    pub(super) fn damaged(&self, damage: impl Into<String>) -> StorageError {
        StorageError::consul_damaged(&self.path, damage)
    }

    fn walk(
        &self,
        page: &Bytes,
        after: &[u8],
        depth: usize,
        unread_bytes: &mut u64,
        visit: VisitLeaf<'_>,
    ) -> Result<(), StorageError> {
        let mut header = page.get(..PAGE_HEADER_BYTES).ok_or_else(|| self.damaged("a bucket's page is cut short"))?;
        let number = header.get_u64_le();
        let kind = header.get_u16_le();
        let damaged = || self.damaged(format!("its page {number} is no valid branch or leaf"));
        if depth > DEPTH_MAX || ![BRANCH, LEAF].contains(&kind) {
            return Err(damaged());
        }
        // The keys and values of a valid page add up to at most the page's size. This budget bounds the work on a corrupt page whose
        // elements overlap.
        let mut unvisited_bytes = page.len();
        let elements_end = PAGE_HEADER_BYTES + usize::from(header.get_u16_le()) * ELEMENT_BYTES;
        for start in (PAGE_HEADER_BYTES..elements_end).step_by(ELEMENT_BYTES) {
            let mut element = page.get(start..start + ELEMENT_BYTES).ok_or_else(damaged)?;
            if kind == BRANCH {
                let next = Some(start + ELEMENT_BYTES).filter(|next| *next < elements_end && !after.is_empty());
                if next.and_then(|next| branch_key(page, next)).is_some_and(|next_key| next_key <= after) {
                    continue;
                }
                element.advance(8);
                let child = self.page(element.get_u64_le(), unread_bytes)?;
                self.walk(&child, after, depth + 1, unread_bytes, visit)?;
                continue;
            }
            let is_bucket = element.get_u32_le() & BUCKET != 0;
            let key_start = start as u64 + u64::from(element.get_u32_le());
            let value_start = key_start + u64::from(element.get_u32_le());
            let end = value_start + u64::from(element.get_u32_le());
            if end > page.len() as u64 {
                return Err(damaged());
            }
            let [key_start, value_start, end] = [key_start, value_start, end].map(|offset| offset as usize);
            unvisited_bytes = unvisited_bytes.checked_sub(end - key_start).ok_or_else(damaged)?;
            visit(page.slice(key_start..value_start), page.slice(value_start..end), is_bucket)?;
        }
        Ok(())
    }

    /// Reads a page with its overflow pages.
    fn page(&self, number: u64, unread_bytes: &mut u64) -> Result<Bytes, StorageError> {
        let page_bytes = self.meta.page_bytes;
        let offset = number.saturating_mul(page_bytes);
        let mut read = |bytes: &mut Vec<u8>, length: u64| {
            let is_inside = offset.saturating_add(bytes.len() as u64 + length) <= self.size;
            let rest = unread_bytes.checked_sub(length).filter(|_| is_inside);
            *unread_bytes =
                rest.ok_or_else(|| self.damaged(format!("its page {number} is cut short, or used twice")))?;
            let start = bytes.len();
            bytes.resize(start + length as usize, 0);
            self.file.read_at(offset + start as u64, &mut bytes[start..]).at(&self.path)
        };
        let mut bytes = Vec::new();
        read(&mut bytes, page_bytes)?;
        if (&bytes[..]).get_u64_le() != number {
            return Err(self.damaged(format!("its page {number} has another number")));
        }
        match (&bytes[12..]).get_u32_le() {
            0 => {}
            further => read(&mut bytes, u64::from(further) * page_bytes)?,
        }
        Ok(bytes.into())
    }
}

/// Returns the key of the element at byte offset `start` of a BoltDB branch page. It is the lowest key in that element's subtree.
fn branch_key(page: &[u8], start: usize) -> Option<&[u8]> {
    let from_element = page.get(start..)?;
    let mut element = from_element.get(..ELEMENT_BYTES)?;
    from_element.get(element.get_u32_le() as usize..)?.get(..element.get_u32_le() as usize)
}

impl Meta {
    /// Parses the fields of a meta page and their checksum.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (mut fields, mut sum) = bytes.split_at(META_BYTES);
        if checksum(fields) != sum.get_u64_le() || fields.get_u32_le() != MAGIC || fields.get_u32_le() != VERSION {
            return None;
        }
        let page_bytes = u64::from(fields.get_u32_le());
        fields.advance(4); // flags
        let root = fields.get_u64_le();
        fields.advance(24); // the root's sequence, the page of the free list, the number of pages
        PAGE_SIZES.contains(&page_bytes).then(|| Self { page_bytes, root, transaction: fields.get_u64_le() })
    }
}
