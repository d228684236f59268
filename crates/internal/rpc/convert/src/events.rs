//! `pbevents`: keys and sessions, as events of private topics carry them.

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

/// Keys are any bytes.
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

/// Only the id: a namespace is empty here always.
impl Mirror<String> for ServiceCheck {
    fn to_proto(&self) -> Result<String, ConvertError> {
        self.id.to_proto()
    }

    fn from_proto(proto: String) -> Result<Self, ConvertError> {
        Ok(Self { id: proto.into(), ..Self::default() })
    }
}
