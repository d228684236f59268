//! Converts config entries to and from the messages of Consul's protobuf package `pbconfigentry`, in which streaming events carry them.

mod api_gateway; // API gateways, their routes and certificates
mod defaults; // service defaults, exported services, sameness groups
mod gateway; // ingress gateways
mod intentions; // intentions: access between services
mod jwt; // JWT providers
mod mesh; // settings of the whole mesh
pub(crate) mod narrowed; // entries without the parts that need newer fields
mod resolver; // service resolvers

use proconsul_proto::pbconfigentry::{self, Kind, config_entry::Entry};
use proconsul_structs::config_entry::{
    ApiGateway, BoundApiGateway, ConfigEntry, ConfigEntryKind, ExportedServices, FileSystemCertificate, HttpRoute,
    IngressGateway, InlineCertificate, JwtProvider, Mesh, SamenessGroup, ServiceDefaults, ServiceIntentions,
    ServiceResolver, TcpRoute,
};

use crate::{ConvertError, Mirror, Reason, define::words, mirror::Optional};

words!(ConfigEntryKind);

/// Defines the conversion for each kind of config entry that has a protobuf message.
///
/// A row is `Kind = ProtoName, named;`. `ProtoName` is the variant in both the message's `Kind` and its `Entry`. A kind
/// with only one entry has `alone` in place of `named`.
macro_rules! kinds {
    ($($kind:ident = $number:ident, $named:ident;)+) => {
        /// Converting a kind that has no message is an error. These are `proxy-defaults`, `service-router`,
        /// `service-splitter`, `terminating-gateway`, and all unknown kinds.
        impl Mirror<pbconfigentry::ConfigEntry> for ConfigEntry {
            fn to_proto(&self) -> Result<pbconfigentry::ConfigEntry, ConvertError> {
                let (kind, entry) = match self {
                    $(Self::$kind(entry) => {
                        let entry = entry.to_proto().map_err(|error| error.within(stringify!($kind)))?;
                        (Kind::$number, Entry::$number(entry))
                    })+
                    _ => return Err(Reason::Kind.into()),
                };
                Ok(pbconfigentry::ConfigEntry {
                    kind: kind.into(),
                    name: self.name().to_proto().map_err(|error| error.within("name"))?,
                    enterprise_meta: Some(Default::default()),
                    raft_index: self.raft_index().unwrap_or_default().to_proto()?,
                    entry: Some(entry),
                })
            }

            fn from_proto(proto: pbconfigentry::ConfigEntry) -> Result<Self, ConvertError> {
                let pbconfigentry::ConfigEntry { kind: _, name, enterprise_meta: _, raft_index, entry } = proto;
                match entry.ok_or(Reason::Missing("Entry"))? {
                    $(Entry::$number(entry) => {
                        let mut entry = $kind::from_proto(entry).map_err(|error| error.within(stringify!($kind)))?;
                        entry.raft_index = Mirror::from_proto(raft_index)?;
                        named!($named entry name);
                        Ok(Self::from(entry))
                    })+
                }
            }
        }

        impl Optional for ConfigEntry {}
    };
}

/// Copies a config entry's name from its protobuf message into the decoded structure. `alone` drops the name instead, for a kind of config
/// entry that exists only once, such as `mesh`.
macro_rules! named {
    (named $entry:ident $name:ident) => {
        $entry.name = Mirror::from_proto($name)?
    };
    (alone $entry:ident $name:ident) => {
        drop($name)
    };
}

kinds! {
    Mesh = MeshConfig, alone;
    ServiceResolver = ServiceResolver, named;
    IngressGateway = IngressGateway, named;
    ServiceIntentions = ServiceIntentions, named;
    ServiceDefaults = ServiceDefaults, named;
    ApiGateway = ApiGateway, named;
    BoundApiGateway = BoundApiGateway, named;
    TcpRoute = TcpRoute, named;
    HttpRoute = HttpRoute, named;
    InlineCertificate = InlineCertificate, named;
    SamenessGroup = SamenessGroup, named;
    JwtProvider = JwtProvider, named;
    ExportedServices = ExportedServices, named;
    FileSystemCertificate = FileSystemCertificate, named;
}
