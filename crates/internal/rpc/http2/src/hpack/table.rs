//! The static table and a connection's dynamic table, in one index space.
//!
//! Source: RFC 7541, 2.3, 4 and appendix A.
use std::collections::VecDeque;

use super::{FIELD_OVERHEAD_BYTES, TABLE_BYTES};

/// The maximum size of an HPACK dynamic table. Its names and values take less than this, because each entry also counts
/// an overhead, so positions and lengths fit into 16 bits.
pub(super) const BYTES_MAX: usize = 1 << 16;

/// Dynamic table. All names and values share one buffer, so the table takes no more memory than about its nominal size.
#[derive(Debug)]
pub(super) struct Table {
    /// Name and value of each entry, oldest first.
    text: Vec<u8>,
    /// Entries, newest first.
    entries: VecDeque<Entry>,
    /// The total bytes that evictions have removed from the front of `text`, modulo 65,536. Subtracting it from an entry's `start` gives
    /// the entry's position in `text`.
    evicted: u16,
    /// Current limit of the table's size, at most [`BYTES_MAX`].
    bytes_max: usize,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// Position of the name among all bytes that were ever inserted, modulo 65,536.
    start: u16,
    name_bytes: u16,
    value_bytes: u16,
}

impl Default for Table {
    fn default() -> Self {
        Self { text: Vec::new(), entries: VecDeque::new(), evicted: 0, bytes_max: TABLE_BYTES }
    }
}

impl Table {
    /// Returns the name and value at an index, which counts from 1.
    pub(super) fn get(&self, index: usize) -> Option<(&[u8], &[u8])> {
        let at = index.checked_sub(1)?;
        if let Some((name, value)) = STATIC.get(at) {
            return Some((name.as_bytes(), value.as_bytes()));
        }
        let entry = self.entries.get(at - STATIC.len())?;
        let text = self.text.get(usize::from(entry.start.wrapping_sub(self.evicted))..)?;
        text.get(..usize::from(entry.name_bytes + entry.value_bytes))?.split_at_checked(entry.name_bytes.into())
    }

    /// Adds a field. A field that is larger than the table empties the table, and is not added.
    pub(super) fn insert(&mut self, name: &[u8], value: &[u8]) {
        let room = self.bytes_max.checked_sub(name.len() + value.len() + FIELD_OVERHEAD_BYTES);
        self.evict_to(room.unwrap_or(0));
        if room.is_some() {
            let start = self.evicted.wrapping_add(self.text.len() as u16);
            self.entries.push_front(Entry { start, name_bytes: name.len() as u16, value_bytes: value.len() as u16 });
            self.text.extend_from_slice(name);
            self.text.extend_from_slice(value);
        }
    }

    /// Sets the limit of the table's size.
    pub(super) fn resize(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.evict_to(bytes_max);
    }

    fn evict_to(&mut self, size: usize) {
        let mut evicted = 0;
        while self.text.len() - usize::from(evicted) + self.entries.len() * FIELD_OVERHEAD_BYTES > size
            && let Some(oldest) = self.entries.pop_back()
        {
            evicted += oldest.name_bytes + oldest.value_bytes;
        }
        self.text.drain(..usize::from(evicted));
        self.evicted = self.evicted.wrapping_add(evicted);
    }
}

static STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];
