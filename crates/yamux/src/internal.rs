//! Items that only proconsul's own crates need. They may change in any release.

#[cfg(feature = "tokio")]
pub use crate::driver::{
    ReadBuffer, ReplyBuffer,
    control::ControlExt,
    request::Request,
    stream::{ExchangeExt, RequestHandle},
};
pub use crate::{
    frame::{Flags, HEADER_BYTES, Header, Kind},
    session::{
        NextRead, additions::AdditionsExt, growth::GrowthExt, in_place::InPlaceExt, send::BatchingExt,
        writes::WritesExt,
    },
};
