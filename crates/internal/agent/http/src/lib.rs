#![doc = include_str!("../README.md")]

pub mod json; // JSON as Go writes and reads it

mod cache; // the cache status of `?cached` queries
mod clients; // the open connections, and the limits per client
mod connection; // TLS, HTTP/1 and HTTP/2 on one connection
mod dispatch; // from a request to its response
mod error; // errors of handlers, and their HTTP status
mod in_process; // the API for the node's own watches
mod listener; // binds, serves and stops the listeners
mod request; // a request, and Consul's conventions for reading it
mod response; // a response, before it is encoded and compressed
mod routes; // the route table: rows and handlers by area
mod settings; // settings of the API and its listeners
mod state; // what all requests share
mod table; // the types of the route table

pub use {
    connection::{check_head, check_http2_frames},
    dispatch::check_url,
    routes::peering::peering_json,
};

pub use listener::{Http, HttpPorts, IssuedCertificate, ListenError};
pub use routes::routes;
pub use settings::{Address, Endpoint, Network, Settings, UnixSocketPermissions};
pub use table::{Param, Permission, Route, Verb};

/// Names that every file of routes needs.
mod prelude {
    pub(crate) use http::StatusCode;
    pub(crate) use proconsul_msgpack::GoStr;

    pub(crate) use crate::{
        error::{Error, Result},
        json::Document,
        request::Request,
        response::Response,
        table::{Param, Route, handler},
    };
}

#[cfg(test)]
mod tests;
