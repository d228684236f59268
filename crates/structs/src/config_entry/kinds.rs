//! Defines [`ConfigEntryKind`], which lists the kinds of config entries, and [`ConfigEntry`], which holds an entry of any kind. A macro
//! generates both enums and their per-kind code from one table.

use std::sync::Arc;

use proconsul_msgpack::{Arm, GoStr, OneOf, Shape, Shaped, Value};
use serde::{Serialize, Serializer, de::DeserializeOwned};

use super::{
    ApiGateway, BoundApiGateway, ExportedServices, FileSystemCertificate, HttpRoute, IngressGateway, InlineCertificate,
    JwtProvider, Mesh, ProxyDefaults, SamenessGroup, ServiceDefaults, ServiceIntentions, ServiceResolver,
    ServiceRouter, ServiceSplitter, TcpRoute, TerminatingGateway,
};
use crate::{Map, Nested, Shared, raft::RaftIndex, rpc::NO_TEXT, text_set::text_set};

/// The name of the `mesh` config entry. There is only one such entry, and its struct has no name field.
static MESH_NAME: GoStr = GoStr::from_static("mesh");

/// A config entry of a kind that this version does not know. Its content is preserved as an untyped value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UnknownEntry {
    /// The name of the entry's kind. It is empty only in a default-constructed entry, which cannot be encoded in a message.
    pub kind: GoStr,
    /// The whole config entry, as an untyped msgpack value.
    pub content: Value,
}

impl UnknownEntry {
    /// Returns the entry's `CreateIndex` and `ModifyIndex`, or `None` unless its content has both.
    fn raft_index(&self) -> Option<RaftIndex> {
        let number = |key| match self.content.get(key)? {
            Value::Uint(number) => Some(*number),
            Value::Int(number) => u64::try_from(*number).ok(),
            _ => None,
        };
        Some(RaftIndex { create_index: number("CreateIndex")?, modify_index: number("ModifyIndex")? })
    }

    /// Sets the entry's `CreateIndex` and `ModifyIndex`. Does nothing if the content is not a map.
    fn set_raft_index(&mut self, index: RaftIndex) {
        let Value::Map(fields) = &mut self.content else { return };
        for (key, value) in [("CreateIndex", index.create_index), ("ModifyIndex", index.modify_index)] {
            fields.retain(|(name, _)| name != key);
            fields.push((GoStr::from(key), Value::Uint(value)));
        }
    }

    /// Returns the field `key` of the entry's content, if that field is a string.
    fn text(&self, key: &str) -> Option<&GoStr> {
        match self.content.get(key) {
            Some(Value::Str(text)) => Some(text),
            _ => None,
        }
    }
}

/// A decoding step that is generic over the config entry's type. The function `read_as` runs it with the type for a kind that is known
/// only at run time.
pub(super) trait ReadAs {
    /// The result of decoding.
    type Output;

    /// Decodes a value whose config entries have the type `E`. The function `entry` converts each `E` to a [`ConfigEntry`].
    fn read_as<E>(self, entry: impl Fn(E) -> ConfigEntry) -> Self::Output
    where
        E: Serialize + DeserializeOwned + Default;
}

macro_rules! config_entries {
    ($(
        $(#[doc = $doc:literal])*
        $kind:ident($content:ty) = $word:literal, $has:ident;
    )+) => {
        text_set! {
            /// The kind of a config entry, which determines its fields and what it configures.
            pub enum ConfigEntryKind {
                $($(#[doc = $doc])* $kind = $word,)+
            }
        }

        /// A config entry of any kind. Entries of known kinds are reference-counted, so cloning them is cheap.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ConfigEntry {
            $($(#[doc = $doc])* $kind(Shared<$content>),)+
            /// An entry of a kind that this version does not know. Its content is preserved as an untyped value.
            Unknown(UnknownEntry),
        }

        $(impl From<$kind> for ConfigEntry {
            /// Wraps the entry. If the entry has a `kind` field that is empty, sets that field.
            fn from(entry: $kind) -> Self {
                Self::$kind(Shared::from(<$content>::from(with_kind!($has entry $kind))))
            }
        })+

        impl ConfigEntry {
            /// Returns the kind of the config entry.
            pub fn kind(&self) -> ConfigEntryKind {
                match self {
                    $(Self::$kind(_) => ConfigEntryKind::$kind,)+
                    Self::Unknown(entry) => entry.kind.clone().into(),
                }
            }

            /// Returns the name of the config entry, which is empty for an entry of an unknown kind that has no `Name`.
            pub fn name(&self) -> &GoStr {
                match self {
                    $(Self::$kind(_entry) => name_of!($has _entry),)+
                    Self::Unknown(entry) => entry.text("Name").unwrap_or(&NO_TEXT),
                }
            }

            /// Returns the entry's key/value metadata, or `None` if the entry's kind is unknown.
            pub fn meta(&self) -> Option<&Map<GoStr>> {
                match self {
                    $(Self::$kind(entry) => Some(&entry.meta),)+
                    Self::Unknown(_) => None,
                }
            }

            /// Returns the Raft indexes at which the entry was created and last modified, or `None` if an entry of an unknown kind lacks
            /// them.
            pub fn raft_index(&self) -> Option<RaftIndex> {
                match self {
                    $(Self::$kind(entry) => Some(entry.raft_index.clone()),)+
                    Self::Unknown(entry) => entry.raft_index(),
                }
            }

            /// Sets the Raft indexes at which the entry was created and last modified. If clones share the entry, it is copied first.
            pub fn set_raft_index(&mut self, index: RaftIndex) {
                match self {
                    $(Self::$kind(entry) => Arc::make_mut(&mut entry.0).raft_index = index,)+
                    Self::Unknown(entry) => entry.set_raft_index(index),
                }
            }
        }

        impl Serialize for ConfigEntry {
            /// Serializes only the config entry's fields. The name of its kind, such as `service-defaults`, is not written in front of
            /// them, so the decoder must learn the kind in some other way.
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                match self {
                    $(Self::$kind(entry) => entry.serialize(to),)+
                    Self::Unknown(entry) => entry.content.serialize(to),
                }
            }
        }

        impl Shaped for ConfigEntry {
            fn shape() -> Shape {
                Shape::OneOf(&OneOf {
                    name: "ConfigEntry",
                    doc: " An entry of any kind.",
                    tag: "Kind",
                    arms: &[$(Arm { word: $word, doc: concat!($($doc),*), shape: <$content>::shape },)+],
                })
            }
        }

        /// Runs the decoding step `what` with the Rust type of the config entries of `kind`. An unknown kind is decoded as an untyped
        /// value.
        pub(super) fn read_as<R: ReadAs>(kind: ConfigEntryKind, what: R) -> R::Output {
            match kind {
                $(ConfigEntryKind::$kind => what.read_as(ConfigEntry::$kind),)+
                ConfigEntryKind::Unknown(kind) => {
                    what.read_as(move |content| ConfigEntry::Unknown(UnknownEntry { kind: kind.clone(), content }))
                }
            }
        }
    };
}

/// Evaluates to the config entry, with its `kind` field filled in if the entry has such a field and it is empty.
macro_rules! with_kind {
    (kind_and_name $entry:ident $kind:ident) => {
        if $entry.kind == ConfigEntryKind::default() {
            $kind { kind: ConfigEntryKind::$kind, ..$entry }
        } else {
            $entry
        }
    };
    ($has:ident $entry:ident $kind:ident) => {
        $entry
    };
}

/// Evaluates to the config entry's name: its `name` field, or the fixed name of the `mesh` entry, which has no such field.
macro_rules! name_of {
    (neither $entry:ident) => {
        &MESH_NAME
    };
    ($has:ident $entry:ident) => {
        &$entry.name
    };
}

config_entries! {
    /// Default settings for all proxies. The entry's name is `global`.
    ProxyDefaults(Nested<ProxyDefaults>) = "proxy-defaults", kind_and_name;
    /// Default mesh settings for all instances of the service that the entry is named after.
    ServiceDefaults(ServiceDefaults) = "service-defaults", kind_and_name;
    /// Routes the HTTP requests to a service by their path, headers, query parameters or method.
    ServiceRouter(ServiceRouter) = "service-router", kind_and_name;
    /// Divides the requests to a service among several destinations by weight.
    ServiceSplitter(ServiceSplitter) = "service-splitter", kind_and_name;
    /// Selects the instances that receive a service's traffic, using subsets, redirects and failover.
    ServiceResolver(ServiceResolver) = "service-resolver", kind_and_name;
    /// The services that an ingress gateway exposes to clients outside the mesh. API gateways are the newer alternative.
    IngressGateway(IngressGateway) = "ingress-gateway", kind_and_name;
    /// The services outside the mesh that a terminating gateway forwards traffic to.
    TerminatingGateway(TerminatingGateway) = "terminating-gateway", kind_and_name;
    /// Defines which source services are allowed or denied access to a destination service.
    ServiceIntentions(ServiceIntentions) = "service-intentions", kind_and_name;
    /// Settings that apply to the whole service mesh.
    Mesh(Mesh) = "mesh", neither;
    /// The services that are made available to other clusters.
    ExportedServices(ExportedServices) = "exported-services", name;
    /// A group of clusters whose services of the same name are interchangeable. This is a Consul Enterprise feature.
    SamenessGroup(SamenessGroup) = "sameness-group", name;
    /// The listeners of an API gateway, which admits external traffic to the mesh.
    ApiGateway(ApiGateway) = "api-gateway", kind_and_name;
    /// The routes and certificates that are bound to an API gateway's listeners. The servers maintain this entry.
    BoundApiGateway(BoundApiGateway) = "bound-api-gateway", kind_and_name;
    /// A TLS certificate and its private key for API gateways, contained in the entry itself.
    InlineCertificate(InlineCertificate) = "inline-certificate", kind_and_name;
    /// The paths of a TLS certificate and its private key on an API gateway's file system.
    FileSystemCertificate(FileSystemCertificate) = "file-system-certificate", kind_and_name;
    /// Routes the HTTP requests that API gateways receive to services.
    HttpRoute(HttpRoute) = "http-route", kind_and_name;
    /// Forwards the TCP connections that API gateways accept to a service.
    TcpRoute(TcpRoute) = "tcp-route", kind_and_name;
    /// An issuer of JSON Web Tokens, and how proxies verify its tokens.
    JwtProvider(JwtProvider) = "jwt-provider", kind_and_name;
}

impl Default for ConfigEntry {
    /// Returns a placeholder entry without a kind. Encoding a request that contains this placeholder fails.
    fn default() -> Self {
        Self::Unknown(UnknownEntry::default())
    }
}
