//! HCL 1: the language of Consul's configuration files, ACL rules and config entries.
//!
//! The crate does no I/O. [`parse`] turns a text into an [`Object`], with the position of every key and value. It does not read HCL 2,
//! which is a different language, and it does not interpret any key.
#![doc = include_str!("../README.md")]

mod error; // syntax errors, each with its remedy
mod go_wording; // syntax errors in the words of hashicorp/hcl
mod lexer; // tokens from text
mod merge; // repeated keys
mod parser; // items from tokens
mod quoted; // quoted strings and heredocs
mod tree; // parsed objects and values, with their positions
mod written; // the syntax tree, before repeated keys are merged

pub use error::Error;
pub use go_wording::GoError;
pub use parser::{NESTING_MAX, TEXT_BYTES_MAX, is_json, items, parse, strict_items};
pub use tree::{Entry, Node, Object, Position, Value};
pub use written::{Form, Item, Name, Written};
