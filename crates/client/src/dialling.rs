//! Connections that have to be made in time, and the errors of those that a router was to make.
use std::{io, time::Duration};

use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use proconsul_router::{ErrorChain, RouteError};
use tokio::time::timeout;

use crate::{Dialler, Io};

/// Connects to a server within a time limit.
pub(crate) async fn dial_within(
    limit: Duration,
    dialler: &dyn Dialler,
    server: &str,
    route: Route,
) -> Result<Box<dyn Io>, DialError> {
    let late = |_| DialError { server: server.to_owned(), step: Step::Connect, cause: Cause::TimedOut(limit) };
    timeout(limit, dialler.dial(server, route)).await.map_err(late)?
}

/// Converts a router's error to a dial error. `server` is the server that was to be reached.
pub(crate) fn unreached(server: String, error: &RouteError) -> DialError {
    let cause = Cause::Io(io::Error::other(ErrorChain(error).to_string()));
    DialError { server, step: Step::Connect, cause }
}
