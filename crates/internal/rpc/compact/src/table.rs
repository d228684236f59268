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

/// The most tables that a thread caches. The least recently used one is evicted.
const KEPT_TABLES_MAX: usize = 16;

/// Limits on the encoded size and on the shapes of a table that is remembered.
const KEPT_BYTES_MAX: usize = 4096;
const KEPT_SHAPES_MAX: usize = 64;

thread_local! {
    /// The most recently used table is the last. A table is not here while a decoder has it.
    static KEPT: RefCell<Vec<Rows>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape<'de> {
    /// The encoded names.
    pub(crate) names: &'de [u8],
    pub(crate) count: usize,
}

#[derive(Debug)]
struct Row {
    /// The place of the encoded names in the table.
    names: Range<usize>,
    count: usize,
    /// The address and the length of the slice of field names that this shape was last compared with.
    compared_with: (usize, usize),
    /// The result of that comparison: the shape has exactly those names, in their order.
    is_equal: bool,
    /// The shape's only name, once an enum has had a variant of that name.
    variant: Option<&'static str>,
}

#[derive(Debug, Default)]
struct Rows {
    list: Vec<Row>,
    /// A copy of the table, or nothing if the table is not worth remembering.
    key: Box<[u8]>,
}

#[derive(Debug, Default)]
pub(crate) struct Table<'de> {
    encoded: &'de [u8],
    rows: Rows,
}

impl<'de> Table<'de> {
    /// Parses a table, or takes it from the thread's cache. Both ways charge `budget` the same amount.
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
            budget.charge(size_of::<Row>())?;
            let names = start..encoded.len() - rest.len();
            list.push(Row { names, count, compared_with: (0, 0), is_equal: false, variant: None });
        }
        let is_small = encoded.len() <= KEPT_BYTES_MAX && list.len() <= KEPT_SHAPES_MAX;
        Ok(Self { encoded, rows: Rows { list, key: if is_small { encoded.into() } else { Box::default() } } })
    }

    #[inline]
    pub(crate) fn get(&self, number: usize) -> Option<Shape<'de>> {
        let row = self.rows.list.get(number)?;
        Some(Shape { names: self.encoded.get(row.names.clone())?, count: row.count })
    }

    /// Returns true if a shape has exactly these names. serde lists aliases among them, so a name need not be at its field's position.
    #[inline]
    pub(crate) fn has_names(&mut self, number: usize, fields: &'static [&'static str]) -> bool {
        let Some(row) = self.rows.list.get_mut(number) else { return false };
        if row.compared_with != (fields.as_ptr().addr(), fields.len()) {
            row.compare(self.encoded, fields);
        }
        row.is_equal
    }

    /// Returns a shape's only name if it is known to be a variant's. Such a name needs no validation.
    #[inline]
    pub(crate) fn variant(&mut self, number: usize, variants: &'static [&'static str]) -> Option<&'static str> {
        let row = self.rows.list.get_mut(number)?;
        row.variant.or_else(|| row.find_variant(self.encoded, variants))
    }

    /// Returns the table to the thread's cache.
    #[inline]
    pub(crate) fn give_back(&mut self) {
        if !self.rows.key.is_empty() {
            remember(std::mem::take(&mut self.rows));
        }
    }
}

impl Row {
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
        assert!(Table::read(ab, &mut Budget::of_reply(size_of::<Row>() - 1)).unwrap_err().is_too_large());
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
