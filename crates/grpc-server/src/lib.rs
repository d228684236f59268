#![doc = include_str!("../README.md")]
mod answer; // responses and refusals, as the layers see them
mod application; // the services of a program other than Consul
mod builtin; // health and reflection in the method table
mod call; // calls, and the services that handle them
mod connection; // the shared handle of a connection
mod dispatch; // the innermost service, which calls the handler
mod driver; // the task of a connection
mod end; // reasons for the end of a connection
pub mod go_status; // statuses with grpc-go's texts
mod http2; // HTTP/2 as a pure core
mod long_status; // shortens a status that repeats a large request
mod mark; // metadata that marks a status as made by the server, not by a handler
mod measured; // metrics by method and status
mod message_buffer; // buffers a large request message until it is complete
mod method_filter; // methods that one connection may call
mod own_task; // runs a handler and its response body in their own task
mod plain_http; // HTTP's errors and metrics, for requests that are not gRPC
#[cfg(feature = "reflection")]
mod reflection; // the reflection service
mod request_headers; // checks of a request's headers
mod rules; // what differs between Consul and an application
mod settings; // settings of connections
mod surface; // services behind one kind of connection
mod timeout; // the header `grpc-timeout`
mod traced; // the trace of a call
mod unfinished; // the limit on a connection's incomplete messages
mod whole_service; // rows for services without a table

#[doc(hidden)]
pub mod internal;

pub use builtin::BUILTIN_METHODS;
pub use call::{Handler, Peer};
pub use connection::{CallDescription, Connection, EXTERNAL_KEEPALIVE_TIMEOUT, KEEPALIVE_TIMEOUT};
pub use end::ConnectionError;
pub use http2::{
    CLIENT_PING_MIN, CLIENT_PING_MIN_AT_REST, CLIENT_PING_STRIKES_MAX, HEADER_LIST_BYTES_MAX, KEEPALIVE_INTERVAL,
    PENDING_RESETS_MAX,
};
pub use message_buffer::PASSED_ON_BYTES_MAX;
pub use method_filter::MethodFilter;
pub use plain_http::HttpRoute;
#[cfg(feature = "reflection")]
pub use reflection::reflection;
pub use settings::GrpcServerSettings;
pub use surface::{
    EXTERNAL_MESSAGE_BYTES_MAX, EXTERNAL_STREAMS_MAX, INTERNAL_MESSAGE_BYTES_MAX, INTERNAL_STREAMS_MAX, Surface,
};
pub use unfinished::UNFINISHED_BYTES_MAX;
pub use whole_service::whole_service;
