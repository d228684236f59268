#![doc = include_str!("../README.md")]
pub mod json; // JSON as Go writes and reads it
