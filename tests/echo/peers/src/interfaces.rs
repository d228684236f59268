//! The other interfaces that users call, each with a small and a large input.
use std::{fmt, str::FromStr};

use clap::ValueEnum;

use crate::message::Record;

/// Items of a stream, in each of its directions.
pub const ITEMS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Call {
    Unary,
    ServerStream,
    ClientStream,
    BidiStream,
    /// A client is built, makes a unary call and is dropped.
    NewClient,
    /// A connection is opened, echoes bytes and is closed.
    NewConnection,
}

/// It is written as `CALL:SIZE`, or as `CALL:SIZE:gzip`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Exchange {
    pub call: Call,
    /// The entries of each record, or the bytes of [`Call::NewConnection`].
    pub size: usize,
    pub has_gzip: bool,
}

impl Exchange {
    pub fn record(self) -> Record {
        Record::with_entries(self.size)
    }
}

impl FromStr for Exchange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (call, size) = text.trim_end_matches(":gzip").split_once(':').ok_or("it has no size")?;
        let size = size.parse().or(Err("its size is no number"))?;
        Ok(Self { call: Call::from_str(call, false)?, size, has_gzip: text.ends_with(":gzip") })
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let call = self.call.to_possible_value().ok_or(fmt::Error)?;
        write!(f, "{}:{}{}", call.get_name(), self.size, if self.has_gzip { ":gzip" } else { "" })
    }
}
