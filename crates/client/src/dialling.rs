//! Connections that have to be made in time.
use std::time::Duration;

use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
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
