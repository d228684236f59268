//! The messages of the benchmark.
use std::{fmt, str::FromStr};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::{interfaces::Exchange, shop::Job, values::Kind};

/// Replies to one call of [`Message::Stream`].
pub const STREAM_ITEMS: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Message {
    /// A byte string of this length, there and back.
    Bytes(usize),
    /// [`Record::sample`], there and back.
    Record,
    /// A stream of replies of 100 bytes.
    Stream,
    /// A call of the shop.
    Shop(Job),
    /// [`Kind::sample`], there and back.
    Value(Kind),
    /// A call through one of the other interfaces.
    Other(Exchange),
}

impl FromStr for Message {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text, text.parse()) {
            ("record", _) => Ok(Self::Record),
            ("stream", _) => Ok(Self::Stream),
            (_, Ok(bytes @ 1..)) => Ok(Self::Bytes(bytes)),
            _ => <Job as ValueEnum>::from_str(text, false)
                .map(Self::Shop)
                .or_else(|_| Kind::from_str(text, false).map(Self::Value))
                .or_else(|_| text.parse().map(Self::Other))
                .or(Err(
                    "write a positive number of bytes, record, stream, or a job, a value or a call that --help lists",
                )),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => bytes.fmt(f),
            Self::Other(exchange) => exchange.fmt(f),
            Self::Record => f.write_str("record"),
            Self::Stream => f.write_str("stream"),
            Self::Shop(job) => f.write_str(job.to_possible_value().ok_or(fmt::Error)?.get_name()),
            Self::Value(kind) => f.write_str(kind.to_possible_value().ok_or(fmt::Error)?.get_name()),
        }
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Record {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<Entry>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Entry {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub value: String,
    #[prost(int64, tag = "3")]
    pub version: i64,
    #[prost(bool, tag = "4")]
    pub active: bool,
}

impl Record {
    /// Returns a record with 49 values, which takes 1 KiB as protobuf.
    pub fn sample() -> Self {
        Self::with_entries(12)
    }

    pub fn with_entries(count: usize) -> Self {
        let entry = |number: i64| Entry {
            key: format!("settings/billing/{number:07}"),
            value: format!("{number:048}"),
            version: 1_000_000 + number,
            active: true,
        };
        Self { name: "billing-europe".into(), entries: (0..count as i64).map(entry).collect() }
    }
}
