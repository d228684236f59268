//! `proconsul rpc`: lists, describes and calls a server's net/rpc and gRPC methods.
mod arguments; // the command line
mod body; // requests and replies between JSON and the wire
mod call; // rpc call
mod describe; // rpc describe
mod exchange; // a connection, and calls on it
mod grpc; // rpc call of a gRPC method
mod hops; // the spans of a call, for --trace
mod list; // rpc list
mod meaning; // explanations of ambiguous replies
mod method; // look-up of methods by name
mod options; // flags that set common fields of requests
mod own; // services of proconsul-rpc, by their server's schema
mod via; // TLS flags, and the transport to a server
mod watch; // rpc call --watch

use anyhow::Result;

use crate::api::block_on;

pub(crate) use arguments::{Command, secret};
pub(crate) use exchange::{NoAnswer, Session};
pub(crate) use grpc::{Refused, status_error};
pub(crate) use via::TlsArguments;

pub(crate) fn run(command: Command, json: bool) -> Result<()> {
    match command {
        Command::List(arguments) => match &arguments.source.server {
            Some(server) => block_on(own::list(server, &arguments, json)),
            None => {
                list::run(&arguments, json);
                Ok(())
            }
        },
        Command::Describe(arguments) => match &arguments.source.server {
            Some(server) => block_on(own::describe(server, &arguments, json)),
            None => describe::run(&arguments, json),
        },
        Command::Call(arguments) => block_on(call::run(&arguments, json)),
    }
}
