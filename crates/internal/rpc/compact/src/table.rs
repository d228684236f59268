//! Reads the table of shapes, and remembers recent tables.
//!
//! A shape is the list of the names of a record's fields. The table has the shapes one after the other, each as a list of strings.
//!
//! The messages of a method nearly always have the same table. So each thread caches its latest tables, together with the results of
//! comparing their shapes with the field names of structs. A cached table is matched by all its bytes, and the field names are `'static`,
//! so the cache never changes a result.
use std::{cell::RefCell, ops::Range};

use crate::{
    Budget, DecodeError,
    error::Cause,
    reader::{Head, name},
};

/// The most parsed tables of struct field names that a thread caches. The least recently used one is evicted.
const KEPT_TABLES_MAX: usize = 16;

/// A message's table of field names is cached only up to this encoded size, and up to `KEPT_SHAPES_MAX` lists of names.
const KEPT_BYTES_MAX: usize = 4096;
const KEPT_SHAPES_MAX: usize = 64;

thread_local! {
    /// This thread's cache of parsed tables of field names, with the most recently used last. A decoder removes a table while it uses it.
    static KEPT: RefCell<Vec<Rows>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape<'de> {
    /// The struct's field names, as consecutive MessagePack strings.
    pub(crate) names: &'de [u8],
    pub(crate) count: usize,
}

#[derive(Debug)]
struct TableRow {
    /// The byte range of this struct's field names within the message's encoded table of names.
    names: Range<usize>,
    count: usize,
    /// The address and the length of the Rust struct's `fields` slice with which this list of names from the message was last compared.
    compared_with: (usize, usize),
    /// The cached result of the last comparison with a Rust struct's field names: the message has exactly the same names, in the same
    /// order.
    is_equal: bool,
    /// An enum's variant is encoded as a struct with one field. This caches that field's name, once it has matched a variant of some enum.
    variant: Option<&'static str>,
}

#[derive(Debug, Default)]
struct Rows {
    list: Vec<TableRow>,
    /// The cache key: a copy of the encoded table of field names. It is empty if the table is too large to cache.
    key: Box<[u8]>,
}

#[derive(Debug, Default)]
pub(crate) struct Table<'de> {
    encoded: &'de [u8],
    rows: Rows,
}

impl<'de> Table<'de> {
    /// Parses a message's table of struct field names, or takes it from the thread's cache. Both ways deduct the same amount from the
    /// memory limit `budget`.
    #[inline]
    pub(crate) fn read(encoded: &'de [u8], budget: &mut Budget) -> Result<Self, DecodeError> {
        if encoded.is_empty() { Ok(Self { encoded, rows: Rows::default() }) } else { Self::with_rows(encoded, budget) }
    }

    fn with_rows(encoded: &'de [u8], budget: &mut Budget) -> Result<Self, DecodeError> {
        if let Some(rows) = recall(encoded) {
            budget.charge(size_of_val(&rows.list[..]))?;
            return Ok(Self { encoded, rows });
        }
        let (mut rest, mut list) = (encoded, Vec::new());
        while !rest.is_empty() {
            let Head::List(count) = Head::read(&mut rest)? else { return Err(Cause::Table.into()) };
            let start = encoded.len() - rest.len();
            for _ in 0..count {
                name(&mut rest)?;
            }
            budget.charge(size_of::<TableRow>())?;
            let names = start..encoded.len() - rest.len();
            list.push(TableRow { names, count, compared_with: (0, 0), is_equal: false, variant: None });
        }
        let is_small = encoded.len() <= KEPT_BYTES_MAX && list.len() <= KEPT_SHAPES_MAX;
        Ok(Self { encoded, rows: Rows { list, key: if is_small { encoded.into() } else { Box::default() } } })
    }

    #[inline]
    pub(crate) fn get(&self, number: usize) -> Option<Shape<'de>> {
        let row = self.rows.list.get(number)?;
        Some(Shape { names: self.encoded.get(row.names.clone())?, count: row.count })
    }

    /// Returns true if the message's list of field names with index `number` equals `fields`. serde includes aliases in `fields`, so a name
    /// need not be at its field's position.
    #[inline]
    pub(crate) fn has_names(&mut self, number: usize, fields: &'static [&'static str]) -> bool {
        let Some(row) = self.rows.list.get_mut(number) else { return false };
        if row.compared_with != (fields.as_ptr().addr(), fields.len()) {
            row.compare(self.encoded, fields);
        }
        row.is_equal
    }

    /// Returns the variant name that the message's list of field names with index `number` stands for, if it has one name that is known as
    /// a variant's.
    ///
    /// The result is a `'static` string, so it needs no UTF-8 validation.
    #[inline]
    pub(crate) fn variant(&mut self, number: usize, variants: &'static [&'static str]) -> Option<&'static str> {
        let row = self.rows.list.get_mut(number)?;
        row.variant.or_else(|| row.find_variant(self.encoded, variants))
    }

    /// Puts this parsed table of field names into the thread's cache for later messages, unless it is empty or too large to cache.
    #[inline]
    pub(crate) fn give_back(&mut self) {
        if !self.rows.key.is_empty() {
            remember(std::mem::take(&mut self.rows));
        }
    }
}

impl TableRow {
    #[cold]
    fn find_variant(&mut self, table: &[u8], variants: &'static [&'static str]) -> Option<&'static str> {
        let name = name(&mut &table[self.names.clone()]).ok().filter(|_| self.count == 1)?;
        self.variant = variants.iter().copied().find(|variant| variant.as_bytes() == name);
        self.variant
    }

    #[cold]
    fn compare(&mut self, table: &[u8], fields: &'static [&'static str]) {
        let mut names = &table[self.names.clone()];
        self.compared_with = (fields.as_ptr().addr(), fields.len());
        self.is_equal = self.count == fields.len()
            && fields.iter().all(|field| name(&mut names).is_ok_and(|name| name == field.as_bytes()));
    }
}

fn recall(encoded: &[u8]) -> Option<Rows> {
    if encoded.is_empty() {
        return None;
    }
    let take = |kept: &mut Vec<Rows>| kept.iter().rposition(|rows| *rows.key == *encoded).map(|at| kept.remove(at));
    KEPT.try_with(|kept| take(&mut kept.borrow_mut())).ok()?
}

fn remember(rows: Rows) {
    // This fails only while the thread exits, when no cache is needed.
    let _ = KEPT.try_with(|kept| {
        let mut kept = kept.borrow_mut();
        if kept.len() == KEPT_TABLES_MAX {
            kept.remove(0);
        }
        kept.push(rows);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(encoded: &[u8]) -> Table<'_> {
        Table::read(encoded, &mut Budget::of_reply(usize::MAX)).unwrap()
    }

    #[test]
    fn a_remembered_table_gives_the_results_of_a_new_one() {
        static FIELDS: [&str; 2] = ["a", "b"];
        let (ab, ba) = (b"\x92\xa1a\xa1b", b"\x92\xa1b\xa1a");
        for is_remembered in [false, true] {
            for encoded in [ab, ba] {
                let mut table = read(encoded);
                assert_eq!(table.rows.list[0].compared_with != (0, 0), is_remembered);
                assert_eq!(table.has_names(0, &FIELDS), encoded == ab);
                assert!(!table.has_names(0, &FIELDS[..1]));
                assert_eq!(table.has_names(0, &FIELDS), encoded == ab);
                table.give_back();
            }
        }
        assert!(Table::read(ab, &mut Budget::of_reply(size_of::<TableRow>() - 1)).unwrap_err().is_too_large());
    }

    #[test]
    fn a_thread_remembers_only_a_few_small_tables() {
        (1..2 * KEPT_SHAPES_MAX).for_each(|shapes| read(&vec![0x90; shapes]).give_back());
        read(&[&b"\x91\xda\x10\x00"[..], &[b'a'; 0x1000]].concat()).give_back();
        KEPT.with_borrow(|kept| {
            assert_eq!(kept.len(), KEPT_TABLES_MAX);
            assert!(kept.iter().all(|rows| rows.key.len() <= KEPT_SHAPES_MAX));
        });
    }
}
