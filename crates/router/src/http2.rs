//! The gRPC transport: the HTTP/2 connections to one server. It makes one attempt and reports how that attempt ended. Retries and the
//! choice of a server are left to the router.
pub(crate) mod answer; // response bodies, which end with the call's deadline
mod connection; // one HTTP/2 connection
pub(crate) mod connections; // the connections to one server
pub(crate) mod deadline; // the header `grpc-timeout`
pub(crate) mod health; // watches of a server's health
pub(crate) mod overload; // signal that a server sheds load
pub(crate) mod replay; // request bodies that can be sent again
pub(crate) mod settings; // settings of connections
pub(crate) mod timeouts; // the timeouts of plain HTTP and of routes
pub(crate) mod trace_headers; // the headers that carry a trace
pub(crate) mod transport; // one attempt
mod upload; // the body of a request, on its way

use self::{health::HealthCaller, settings::Http2Settings};
