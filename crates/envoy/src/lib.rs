#![doc = include_str!("../README.md")]

mod any; // messages inside an `Any`
mod generated; // output of codegen, by package
#[doc(hidden)]
pub mod internal; // for the other crates of this workspace
pub mod json; // protobuf JSON
pub mod reflect; // descriptors, and messages known only at run time
mod sorted; // sorts the fields of an encoded message

pub use any::{MessageError, TopLevel, pack, unpack};
// The packages in most use, under short names.
pub use generated::envoy::{
    config::{
        accesslog::v3 as accesslog, cluster::v3 as cluster, core::v3 as core, endpoint::v3 as endpoint,
        listener::v3 as listener, rbac::v3 as rbac, route::v3 as route,
    },
    extensions::{
        access_loggers,
        clusters::aggregate::v3 as aggregate,
        filters::{
            http as http_filters, listener as listener_filters, network as network_filters,
            network::{http_connection_manager::v3 as hcm, tcp_proxy::v3 as tcp_proxy},
        },
        transport_sockets::tls::v3 as tls,
        upstreams::http::v3 as upstream_http,
    },
    service::discovery::v3 as discovery,
    r#type::{matcher::v3 as matcher, v3 as types},
};
// Every generated package, under its protobuf name.
pub use generated::{envoy, google, opentelemetry, xds};
