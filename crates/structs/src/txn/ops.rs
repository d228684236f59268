//! Decodes the operations of a transaction. At most one more than the limit is kept, which is enough to detect that there are too many.

use std::fmt;

use proconsul_msgpack::{Shape, Shaped};
use serde::{
    Deserializer, Serialize, Serializer,
    de::{IgnoredAny, SeqAccess, Visitor},
};

use super::{OPS_MAX, TxnOp};
use crate::List;

pub(super) fn serialize<S: Serializer>(ops: &List<TxnOp>, to: S) -> Result<S::Ok, S::Error> {
    ops.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<List<TxnOp>, D::Error> {
    from.deserialize_option(Steps)
}

pub(super) fn shape<T: Shaped>() -> Shape {
    T::shape()
}

struct Steps;

impl<'de> Visitor<'de> for Steps {
    type Value = List<TxnOp>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of steps")
    }

    fn visit_none<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_seq(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut steps: A) -> Result<Self::Value, A::Error> {
        let mut ops = Vec::new();
        while ops.len() <= OPS_MAX {
            match steps.next_element()? {
                Some(op) => ops.push(op),
                None => return Ok(Some(ops)),
            }
        }
        // `ops` has `OPS_MAX + 1` operations, which is enough for the caller to reject the transaction as too large. Skip the rest without
        // storing them.
        while steps.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Some(ops))
    }
}
