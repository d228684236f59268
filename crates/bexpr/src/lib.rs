//! Filter expressions, as Consul queries carry them in `Filter`: the language and the error texts of go-bexpr 0.1.2.
//!
//! Consul 1.21 builds on that version: selectors of names and `["index"]`, no JSON pointers, no default limits on
//! the number of matches. Selectors, operators and values are checked when the filter is compiled, against the fields of
//! the items' type.
//!
//! The parser is not built from combinators (winnow and the like). The error for a bad expression is pigeon's list of every
//! token tried at the farthest position, in look-aheads too. That list is right for all texts only if the grammar is walked
//! as pigeon walks it, so `peg` interprets the grammar as data.
//!
#![doc = include_str!("../README.md")]

mod budget;
mod error;
mod filter;
mod goregex;
mod gotext;
mod grammar;
#[doc(hidden)]
pub mod internal; // for this crate's macros, and the workspace's crates
mod limits;
mod number;
mod peg;
mod program;
mod schema;
mod value;

pub use budget::Evaluation;
pub use error::{CREATE_PREFIX, EvalError, FilterError};
pub use filter::{Filter, check_limits, check_syntax};
pub use goregex::{GoRegex, GoRegexError};
pub use limits::{
    EVALUATION_STEPS_MAX, EXPRESSION_BYTES_MAX, FILTER_REGEX_BYTES_MAX, NESTING_MAX, REGEX_BYTES_MAX, REGEX_GROUPS_MAX,
    SYNTAX_ERRORS_MAX,
};
pub use number::{go_bool, go_uint};
pub use schema::{Field, Kind, Operator};
pub use value::{Elements, Mapping, Own, Selectable, Structure, Value};
