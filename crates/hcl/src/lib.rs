//! HCL 1: the language of Consul's configuration files, ACL rules and config entries.
//!
//! Pure: text in, an [`Object`] with the position of every key and value out. Start at [`parse`]. Not here: HCL 2, which is
//! another language, and the meaning of keys.
#![doc = include_str!("../README.md")]

mod error; // syntax errors, each with its remedy
mod go_wording; // syntax errors in the words of hashicorp/hcl
mod lexer; // tokens from text
mod merge; // repeated keys
mod parser; // items from tokens
mod quoted; // quoted strings and heredocs
mod tree; // parsed objects and values, with their positions
mod written; // a text as it is written

pub use error::Error;
pub use go_wording::GoError;
pub use parser::{NESTING_MAX, TEXT_BYTES_MAX, is_json, items, parse, strict_items};
pub use tree::{Entry, Node, Object, Position, Value};
pub use written::{Form, Item, Name, Written};
