//! Filter expressions of queries.
pub(crate) mod mesh; // fields of config entries and intentions

use std::cell::RefCell;

use proconsul_bexpr::{Evaluation, Filter, Selectable};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::{HasQueryOptions, List, Method, filter::Consul};
use proconsul_types::WireText;

/// Work of parsing and compiling one byte of an expression. It is announced beforehand, so that a long one is parsed on the pool.
const UNITS_PER_PARSED_BYTE: usize = 32;

/// Filter expression of a query, over rows of `T`. It lives for one evaluation of the query, whose rows share one budget of
/// steps. A parked query holds only the text.
pub(crate) struct RowFilter<T>(Option<(Filter<T, Consul>, RefCell<Evaluation>)>);

impl<T: Selectable<Consul>> RowFilter<T> {
    /// Parses a query's `Filter`. An empty one keeps everything.
    ///
    /// # Errors
    /// The expression is invalid, or a selector, an operator or a value in it. The text is Consul's.
    pub(crate) fn new(expression: &GoStr) -> Result<Self, Fault> {
        proconsul_budget::spend(expression.len() * UNITS_PER_PARSED_BYTE);
        Filter::for_query(expression.as_bytes())
            .map(|filter| Self(filter.map(|filter| (filter, RefCell::default()))))
            .map_err(|error| WireText::bad_filter(&error.to_string()).into())
    }

    /// Keeps the items whose rows match. Without an expression the list stays as it is. With one it is never nil, as in Consul.
    ///
    /// # Errors
    /// A row cannot be evaluated: the expression leads through a missing value, or the budget is used up.
    pub(crate) fn keep<I>(&self, items: List<I>, row: impl Fn(&I) -> &T) -> Result<List<I>, Fault> {
        if self.0.is_none() {
            return Ok(items);
        }
        let mut kept = Vec::new();
        for item in items.into_iter().flatten() {
            if self.matches(row(&item))? {
                kept.push(item);
            }
        }
        Ok(Some(kept))
    }

    /// Tests whether a row matches.
    ///
    /// # Errors
    /// The row cannot be evaluated.
    pub(crate) fn matches(&self, row: &T) -> Result<bool, Fault> {
        let Some((filter, evaluation)) = &self.0 else { return Ok(true) };
        filter.matches_in(row, &mut evaluation.borrow_mut()).map_err(|error| Fault::answer(error.to_string()))
    }
}

/// Checks the expression in a request of the method `M`, over rows of `T`.
pub(crate) fn check_filter<T: Selectable<Consul>, M: Method<Request: HasQueryOptions>>(
    request: &M::Request,
) -> Result<(), Fault> {
    RowFilter::<T>::new(&request.options().filter).map(drop)
}

#[cfg(test)]
mod tests;
