//! Converts KV entries and sessions to and from the messages of `pbevents`, in which proconsul's own streaming topics carry them.

use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_proto::pbevents;
use proconsul_structs::{
    kvs::DirEntry,
    session::{ServiceCheck, Session, SessionBehavior},
};

use crate::{
    ConvertError, Mirror,
    define::{mirror, words},
};

words!(SessionBehavior);

mirror!(DirEntry => pbevents::KeyEntry { key, value, flags, lock_index, session, raft_index });

/// A KV key may be any bytes, so it is converted without a check for UTF-8.
impl Mirror<Bytes> for GoStr {
    fn to_proto(&self) -> Result<Bytes, ConvertError> {
        Ok(self.clone().into())
    }

    fn from_proto(proto: Bytes) -> Result<Self, ConvertError> {
        Ok(proto.into())
    }
}

mirror!(Session => pbevents::Session {
    id, name, node, lock_delay, behavior, ttl, node_checks, service_checks, raft_index,
} lost { checks });

/// Converts only the check's ID, because its namespace is always empty in proconsul.
impl Mirror<String> for ServiceCheck {
    fn to_proto(&self) -> Result<String, ConvertError> {
        self.id.to_proto()
    }

    fn from_proto(proto: String) -> Result<Self, ConvertError> {
        Ok(Self { id: proto.into(), ..Self::default() })
    }
}
