//! Writer of a new Bolt file. Keys arrive in their order, so each page is written once, and none is free.
use std::{collections::BTreeMap, io};

use bytes::BufMut;

use super::bolt::{BRANCH, BUCKET, ELEMENT_BYTES, LEAF, MAGIC, PAGE_HEADER_BYTES, VERSION, checksum};
use crate::storage::File;

const PAGE_BYTES: usize = 4096;
const META: u16 = 0x04;
const FREE_LIST: u16 = 0x10;
/// Number of the page that holds the list of free pages, which is empty, in a new BoltDB file. Pages 0 and 1 are the file's headers (meta
/// pages), and the B+ trees with the data follow.
const FREE_LIST_PAGE: u64 = 2;
/// The maximum number of children of an inner (branch) page of a BoltDB B+ tree. With keys of up to 16 bytes, they fill at most one page.
const CHILDREN: usize = 120;
/// The size of the buffer for writes to the file, in bytes.
const BUFFER_BYTES: usize = 1 << 20;

/// A Bolt file that is being written. Buckets are written one after the other.
pub(super) struct BoltWriter {
    file: Box<dyn File>,
    /// Pages that are not written yet. They end before `next_page`.
    buffer: Vec<u8>,
    next_page: u64,
    /// Keys and values of the leaf that is being filled.
    leaf: Vec<(Vec<u8>, Vec<u8>)>,
    leaf_bytes: usize,
    /// First key and page of each finished leaf of the current bucket.
    leaves: Vec<(Vec<u8>, u64)>,
    /// Name and header of each finished bucket.
    buckets: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl BoltWriter {
    pub(super) fn new(file: Box<dyn File>) -> Self {
        Self {
            file,
            buffer: Vec::new(),
            next_page: FREE_LIST_PAGE + 1,
            leaf: Vec::new(),
            leaf_bytes: PAGE_HEADER_BYTES,
            leaves: Vec::new(),
            buckets: BTreeMap::new(),
        }
    }

    /// Adds a key to the current bucket. It must be greater than the previous key.
    pub(super) fn put(&mut self, key: &[u8], value: Vec<u8>) -> io::Result<()> {
        let bytes = ELEMENT_BYTES + key.len() + value.len();
        if !self.leaf.is_empty() && self.leaf_bytes + bytes > PAGE_BYTES {
            self.finish_leaf()?;
        }
        self.leaf_bytes += bytes;
        self.leaf.push((key.to_vec(), value));
        Ok(())
    }

    /// Ends the current bucket, which holds the keys that were added since the previous call, and gives it its name.
    pub(super) fn finish_bucket(&mut self, name: &str) -> io::Result<()> {
        self.finish_leaf()?;
        let mut level = std::mem::take(&mut self.leaves);
        while level.len() > 1 {
            // Bolt panics when it rebalances a branch with one child, so the children are spread evenly.
            let branches = level.len().div_ceil(CHILDREN);
            let bound = |branch: usize| branch * level.len() / branches;
            let parents = (0..branches).map(|branch| self.write_branch(&level[bound(branch)..bound(branch + 1)]));
            level = parents.collect::<io::Result<_>>()?;
        }
        let root = level.first().map_or(0, |(_, page)| *page);
        self.buckets.insert(name.into(), [root.to_le_bytes(), [0; 8]].concat());
        Ok(())
    }

    /// Writes the list of buckets and the meta pages, and syncs the file.
    pub(super) fn finish(mut self) -> io::Result<()> {
        let buckets = Vec::from_iter(std::mem::take(&mut self.buckets));
        let root = self.write_leaf(&buckets, BUCKET)?;
        self.flush()?;
        let mut head = Vec::new();
        for transaction in [0, 1] {
            let mut meta = Vec::new();
            [MAGIC, VERSION, PAGE_BYTES as u32, 0].into_iter().for_each(|field| meta.put_u32_le(field));
            [root, 0, FREE_LIST_PAGE, self.next_page, transaction].into_iter().for_each(|field| meta.put_u64_le(field));
            meta.put_u64_le(checksum(&meta));
            put_page(&mut head, transaction, META, 0, &meta);
        }
        put_page(&mut head, FREE_LIST_PAGE, FREE_LIST, 0, &[]);
        self.file.write_at(0, &head)?;
        self.file.sync()
    }

    fn finish_leaf(&mut self) -> io::Result<()> {
        let leaf = std::mem::take(&mut self.leaf);
        let page = self.write_leaf(&leaf, 0)?;
        self.leaves.push((leaf.into_iter().next().map(|(key, _)| key).unwrap_or_default(), page));
        self.leaf_bytes = PAGE_HEADER_BYTES;
        Ok(())
    }

    fn write_leaf(&mut self, items: &[(Vec<u8>, Vec<u8>)], flags: u32) -> io::Result<u64> {
        let mut content = Vec::new();
        let mut data_start = items.len() * ELEMENT_BYTES;
        for (key, value) in items {
            let offset = data_start - content.len();
            content.put_u32_le(flags);
            for length in [offset, key.len(), value.len()] {
                content.put_u32_le(u32::try_from(length).map_err(io::Error::other)?);
            }
            data_start += key.len() + value.len();
        }
        for (key, value) in items {
            content.put_slice(key);
            content.put_slice(value);
        }
        self.write_page(LEAF, items.len(), &content)
    }

    /// Writes an inner (branch) page of a BoltDB B+ tree that points to `children`. Returns its lowest key and its page number.
    fn write_branch(&mut self, children: &[(Vec<u8>, u64)]) -> io::Result<(Vec<u8>, u64)> {
        let mut content = Vec::new();
        let mut key_start = children.len() * ELEMENT_BYTES;
        for (key, page) in children {
            content.put_u32_le((key_start - content.len()) as u32);
            content.put_u32_le(key.len() as u32);
            content.put_u64_le(*page);
            key_start += key.len();
        }
        children.iter().for_each(|(key, _)| content.put_slice(key));
        let first_key = children.first().map(|(key, _)| key.clone()).unwrap_or_default();
        Ok((first_key, self.write_page(BRANCH, children.len(), &content)?))
    }

    fn write_page(&mut self, kind: u16, elements: usize, content: &[u8]) -> io::Result<u64> {
        let number = self.next_page;
        self.next_page += put_page(&mut self.buffer, number, kind, elements as u16, content);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(number)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_at(self.next_page * PAGE_BYTES as u64 - self.buffer.len() as u64, &self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}

/// Appends a BoltDB page to `to`: its header, `content`, and zeros up to a multiple of the page size. Returns the number of pages used,
/// which is above 1 for large content.
fn put_page(to: &mut Vec<u8>, number: u64, kind: u16, elements: u16, content: &[u8]) -> u64 {
    let pages = (PAGE_HEADER_BYTES + content.len()).div_ceil(PAGE_BYTES);
    let end = to.len() + pages * PAGE_BYTES;
    to.put_u64_le(number);
    to.put_u16_le(kind);
    to.put_u16_le(elements);
    to.put_u32_le(pages as u32 - 1);
    to.put_slice(content);
    to.resize(end, 0);
    pages as u64
}
