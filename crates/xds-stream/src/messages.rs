//! `DeltaDiscoveryRequest` and `DeltaDiscoveryResponse` on the wire.
use std::{fmt, sync::Arc};

use bytes::BufMut;

use super::{
    InvalidMessage, Resource, ResourceType,
    wire::{Value, field_len, fields, nested, put_field, repeated, string, varint},
};

// Fields of the request.
const NODE: u64 = 1;
const TYPE_URL: u64 = 2;
const SUBSCRIBE: u64 = 3;
const UNSUBSCRIBE: u64 = 4;
const INITIAL_VERSIONS: u64 = 5;
const NONCE: u64 = 6;
const ERROR_DETAIL: u64 = 7;

/// A `DeltaDiscoveryRequest`, read in place.
#[derive(Clone, Copy)]
pub struct DeltaRequest<'a>(&'a [u8]);

impl<'a> DeltaRequest<'a> {
    /// Checks an encoded request, without gRPC's length prefix.
    ///
    /// # Errors
    /// The bytes are not protobuf, or a name is not UTF-8.
    pub fn parse(message: &'a [u8]) -> Result<Self, InvalidMessage> {
        for field in fields(message) {
            match field? {
                (TYPE_URL | SUBSCRIBE | UNSUBSCRIBE | NONCE, Value::Bytes(text)) => {
                    str::from_utf8(text).map_err(|_| InvalidMessage)?;
                }
                (NODE | INITIAL_VERSIONS | ERROR_DETAIL, Value::Bytes(inner)) => {
                    fields(inner).try_for_each(|field| field.map(drop))?;
                }
                _ => {}
            }
        }
        Ok(Self(message))
    }

    /// The proxy's description of itself. Envoy may omit it after its first request.
    pub fn node(self) -> Option<ProxyNode<'a>> {
        nested(self.0, &[NODE]).map(ProxyNode)
    }

    /// URL of the resource type.
    pub fn type_url(self) -> &'a str {
        string(self.0, &[TYPE_URL])
    }

    /// Names that the proxy subscribes to.
    pub fn subscribe(self) -> impl Iterator<Item = &'a str> {
        self.names(SUBSCRIBE)
    }

    /// Names that the proxy unsubscribes from.
    pub fn unsubscribe(self) -> impl Iterator<Item = &'a str> {
        self.names(UNSUBSCRIBE)
    }

    /// Names and versions of the resources that the proxy has from an earlier stream.
    pub fn initial_versions(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        repeated(self.0, INITIAL_VERSIONS).map(|entry| (string(entry, &[1]), string(entry, &[2])))
    }

    /// Nonce of the response that this request accepts or rejects; empty if it only changes subscriptions.
    pub fn nonce(self) -> &'a str {
        string(self.0, &[NONCE])
    }

    /// The proxy's reason for rejecting the response; `None`: the request is not a NACK.
    pub fn error(self) -> Option<&'a str> {
        nested(self.0, &[ERROR_DETAIL]).map(|status| string(status, &[2]))
    }

    fn names(self, number: u64) -> impl Iterator<Item = &'a str> {
        repeated(self.0, number).filter_map(|name| str::from_utf8(name).ok())
    }
}

impl fmt::Debug for DeltaRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("DeltaRequest");
        fields.field("type_url", &self.type_url()).field("nonce", &self.nonce()).finish_non_exhaustive()
    }
}

/// An `envoy.config.core.v3.Node`, read in place.
#[derive(Clone, Copy)]
pub struct ProxyNode<'a>(&'a [u8]);

impl<'a> ProxyNode<'a> {
    /// The proxy's ID.
    pub fn id(self) -> &'a str {
        string(self.0, &[1])
    }

    /// Returns a string of the node's metadata; it is empty if there is none.
    pub fn metadata(self, key: &str) -> &'a str {
        let entries = repeated(nested(self.0, &[3]).unwrap_or_default(), 1);
        entries.filter(|entry| string(entry, &[1]) == key).last().map_or("", |entry| string(entry, &[2, 3]))
    }

    /// Major, minor and patch number of Envoy; `None`: the proxy is another program, or states no build version.
    pub fn envoy_version(self) -> Option<[u32; 3]> {
        let version = nested(self.0, &[8, 1]).filter(|_| string(self.0, &[6]) == "envoy")?;
        // Protobuf truncates a varint to the width of its field.
        Some([1, 2, 3].map(|number| varint(version, number) as u32))
    }
}

impl fmt::Debug for ProxyNode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxyNode").field("id", &self.id()).finish_non_exhaustive()
    }
}

/// A `DeltaDiscoveryResponse`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeltaResponse {
    /// Type of the resources.
    pub kind: ResourceType,
    /// The proxy repeats it in its ACK or NACK.
    pub nonce: String,
    /// New and changed resources.
    pub resources: Vec<Resource>,
    /// Names of removed resources.
    pub removed: Vec<Arc<str>>,
}

impl DeltaResponse {
    /// Size of the encoded message in bytes.
    pub fn encoded_len(&self) -> usize {
        let resources: usize = self.resources.iter().map(|resource| resource.entry().len()).sum();
        let removed: usize = self.removed.iter().map(|name| field_len(name.len())).sum();
        resources + field_len(self.kind.url().len()) + field_len(self.nonce.len()) + removed
    }

    /// Appends the encoded message to `out`. The resources are copied, not encoded again.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for resource in &self.resources {
            out.put_slice(resource.entry());
        }
        put_field(out, 4, self.kind.url().as_bytes());
        put_field(out, 5, self.nonce.as_bytes());
        for name in &self.removed {
            put_field(out, 6, name.as_bytes());
        }
    }
}
