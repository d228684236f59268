#![doc = include_str!("../README.md")]
mod answer; // answers and refusals of calls
mod application; // the services of a program other than Consul
mod builtin; // health and reflection in the method table
mod call; // calls, and the services that answer them
mod connection; // the shared handle of a connection
mod dispatch; // the service behind the layers
mod driver; // the task of a connection
mod end; // reasons for the end of a connection
pub mod go_status; // statuses with grpc-go's texts
mod http2; // HTTP/2 as a pure core
mod long_status; // shortens a status that repeats a large request
mod mark; // metadata that says who has made a status
mod measured; // metrics by method and status
mod message_buffer; // large requests, until they are complete
mod method_filter; // methods that one connection may call
mod own_task; // the user's part of a call, in a task
mod plain_http; // HTTP's errors and metrics, for requests that are not gRPC
#[cfg(feature = "reflection")]
mod reflection; // the reflection service
mod request_headers; // checks of a request's headers
mod rules; // what differs between Consul and an application
mod settings; // settings of connections
mod surface; // services behind one kind of connection
mod timeout; // the header `grpc-timeout`
mod traced; // the trace of a call
mod unfinished; // bound on unfinished messages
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
