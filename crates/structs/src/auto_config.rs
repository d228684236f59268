//! AutoConfig: the initial configuration of an agent. Its request and its reply are each a protobuf message inside one msgpack raw value.
//!
//! This module decodes only a request's datacenter, which is all that a server needs if it does not serve auto-config.
use std::fmt;

use bytes::Bytes;
use proconsul_msgpack::{Shape, Shaped};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{
    RpcInfo, Token,
    protobuf::{self, proto_messages},
    rpc::NO_TEXT,
};

proto_messages! {
    /// Reply of `AutoConfig.InitialConfiguration`: the agent's configuration, its certificate and the CA root certificates.
    AutoConfigResponse = "hashicorp.consul.internal.autoconf.AutoConfigResponse";
}

/// The error text of Go's protobuf library for malformed input.
///
/// The colon is followed by a no-break space in Consul's build of that library, and by a normal space in other builds. The library varies
/// its texts so that nobody relies on them.
const BAD_WIRE_FORMAT: &str = "proto:\u{a0}cannot parse invalid wire-format data";
const BAD_UTF8: &str = "string field contains invalid UTF-8";

/// Protobuf field numbers of `AutoConfigRequest`. All are strings: datacenter, node, segment, JWT, Consul token, CSR and partition.
const TEXT_FIELDS: [u64; 7] = [1, 2, 4, 5, 6, 7, 8];
const DATACENTER: u64 = 1;

/// The largest valid protobuf field number.
const FIELD_NUMBER_MAX: u64 = (1 << 29) - 1;

/// Maximum nesting depth of protobuf groups, the same as in Go's protobuf library.
const GROUPS_MAX: usize = 10_000;

/// The fully qualified protobuf name of the request message.
const FULL_NAME: &str = "hashicorp.consul.internal.autoconf.AutoConfigRequest";

/// Request of `AutoConfig.InitialConfiguration`: an agent's identity, and a JWT that proves it.
///
/// The bytes have been checked to be a well-formed protobuf message whose string fields are valid UTF-8.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AutoConfigRequest {
    datacenter: String,
    message: Bytes,
}

/// Error for bytes that are not a valid protobuf `AutoConfigRequest`. The text matches the error of Go's protobuf library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadMessage(&'static str);

impl TryFrom<Bytes> for AutoConfigRequest {
    type Error = BadMessage;

    fn try_from(message: Bytes) -> Result<Self, BadMessage> {
        let datacenter = Self::parse(&message).map_err(BadMessage)?;
        Ok(Self { datacenter, message })
    }
}

/// The request is never forwarded to another datacenter, and has a JWT in place of an ACL token.
impl RpcInfo for AutoConfigRequest {
    fn datacenter(&self) -> &proconsul_msgpack::GoStr {
        &NO_TEXT
    }

    fn token(&self) -> Option<&Token> {
        None
    }
}

impl AutoConfigRequest {
    /// Returns the datacenter that handles the request. Empty means the server's datacenter, because an unconfigured agent may not know the
    /// name.
    pub fn datacenter(&self) -> &str {
        &self.datacenter
    }

    /// Returns the encoded protobuf message.
    pub fn message(&self) -> &Bytes {
        &self.message
    }

    /// Validates the protobuf encoding of a request, and returns its datacenter field.
    fn parse(mut bytes: &[u8]) -> Result<String, &'static str> {
        let mut datacenter = String::new();
        let mut groups = Vec::new();
        while !bytes.is_empty() {
            let tag = varint(&mut bytes)?;
            let (field, kind) = (tag >> 3, tag & 7);
            if field == 0 || field > FIELD_NUMBER_MAX {
                return Err(BAD_WIRE_FORMAT);
            }
            match kind {
                0 => drop(varint(&mut bytes)?),
                1 => drop(take(&mut bytes, 8)?),
                2 => {
                    let length = varint(&mut bytes)?;
                    let text = take(&mut bytes, length)?;
                    if groups.is_empty() && TEXT_FIELDS.contains(&field) {
                        let text = std::str::from_utf8(text).map_err(|_| BAD_UTF8)?;
                        if field == DATACENTER {
                            text.clone_into(&mut datacenter);
                        }
                    }
                }
                3 if groups.len() < GROUPS_MAX => groups.push(field),
                4 if groups.pop() == Some(field) => {}
                5 => drop(take(&mut bytes, 4)?),
                _ => return Err(BAD_WIRE_FORMAT),
            }
        }
        if groups.is_empty() { Ok(datacenter) } else { Err(BAD_WIRE_FORMAT) }
    }
}

fn varint(bytes: &mut &[u8]) -> Result<u64, &'static str> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(BAD_WIRE_FORMAT)?;
        *bytes = rest;
        // Nine bytes supply 63 bits, so the tenth byte may only be 0 or 1.
        if shift == 63 && *byte > 1 {
            break;
        }
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Ok(value);
        }
    }
    Err(BAD_WIRE_FORMAT)
}

fn take<'b>(bytes: &mut &'b [u8], length: u64) -> Result<&'b [u8], &'static str> {
    let length = usize::try_from(length).map_err(|_| BAD_WIRE_FORMAT)?;
    let (taken, rest) = bytes.split_at_checked(length).ok_or(BAD_WIRE_FORMAT)?;
    *bytes = rest;
    Ok(taken)
}

impl fmt::Debug for AutoConfigRequest {
    /// Omits the encoded message, because it contains secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AutoConfigRequest").field("datacenter", &self.datacenter).finish_non_exhaustive()
    }
}

impl Shaped for AutoConfigRequest {
    fn shape() -> Shape {
        Shape::Proto(FULL_NAME)
    }
}

impl Serialize for AutoConfigRequest {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        protobuf::serialize(&self.message, to)
    }
}

impl<'de> Deserialize<'de> for AutoConfigRequest {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        protobuf::deserialize(from)?.try_into().map_err(de::Error::custom)
    }
}
