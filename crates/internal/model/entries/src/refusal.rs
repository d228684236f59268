//! Helpers that build and collect validation errors.
use std::fmt::Display;

use proconsul_msgpack::GoStr;
use proconsul_state::entry_rules::refuse_each;
pub(crate) use proconsul_state::entry_rules::{Verdict, quoted};
use proconsul_structs::List;
use proconsul_types::WireText;

/// Makes a refusal with the formatted text.
macro_rules! refusal {
    ($($text:tt)+) => {
        proconsul_types::WireText::other(format!($($text)+))
    };
}

/// Returns a refusal with the formatted text unless the condition holds.
macro_rules! require {
    ($condition:expr, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err($crate::refusal::refusal!($($text)+));
        }
    };
}
pub(crate) use {refusal, require};

/// Faults that are reported together.
#[derive(Default)]
pub(crate) struct Faults(pub(crate) Vec<String>);

impl Faults {
    /// Adds a fault unless the condition holds.
    pub(crate) fn require(&mut self, holds: bool, fault: impl Display) {
        if !holds {
            self.0.push(fault.to_string());
        }
    }

    /// Adds the fault of a part, if it has one.
    pub(crate) fn add(&mut self, verdict: Verdict) {
        self.0.extend(verdict.err().map(|fault| fault.to_string()));
    }

    pub(crate) fn verdict(self) -> Verdict {
        refuse_each(self.0.into_iter())
    }
}

/// Adds the place of a fault to its text.
pub(crate) trait Within<T> {
    fn within(self, prefix: impl Display) -> Result<T, WireText>;
}

impl<T, E: Display> Within<T> for Result<T, E> {
    fn within(self, prefix: impl Display) -> Result<T, WireText> {
        self.map_err(|cause| refusal!("{prefix}{cause}"))
    }
}

/// Checks the items of a list. A fault begins with `name`, the position in brackets, and `separator`.
pub(crate) fn each<T>(name: &str, separator: &str, list: &List<T>, check: impl Fn(&T) -> Verdict) -> Verdict {
    let mut numbered = items(list).iter().enumerate();
    numbered.try_for_each(|(at, item)| check(item).within(format_args!("{name}[{at}]{separator}")))
}

pub(crate) fn items<T>(list: &List<T>) -> &[T] {
    list.as_deref().unwrap_or_default()
}

pub(crate) fn is_one_of(word: &[u8], words: &[&str]) -> bool {
    words.iter().any(|known| known.as_bytes() == word)
}

/// Counts the fields that are not empty.
pub(crate) fn count_set(fields: &[&GoStr]) -> usize {
    fields.iter().filter(|field| !field.is_empty()).count()
}

/// Quotes a member of a set of words.
pub(crate) fn quoted_word(word: impl Into<GoStr>) -> String {
    quoted(&word.into())
}
