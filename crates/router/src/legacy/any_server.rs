//! The dialler that [`Router::grpc`] has superseded.
#![allow(deprecated, reason = "adapters use each other")]
use futures_util::future::BoxFuture;
use proconsul_mux::{Route, driver::dial::DialError};

use crate::{Destination, Dialler, Io, Router};

/// Dials the server of a datacenter that suits best. For a [`GrpcChannel`](crate::grpc::GrpcChannel) whose server is the name of the datacenter.
///
/// A connection fails when its server [is cut off](Router::until_cut_off).
#[deprecated = "use `Router::grpc`, which balances calls one by one"]
pub struct AnyServer(Router);

impl AnyServer {
    /// Dials servers that this router knows.
    pub fn new(router: Router) -> Self {
        Self(router)
    }
}

impl Dialler for AnyServer {
    fn dial<'a>(&'a self, datacenter: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        Box::pin(async move {
            match self.0.open(Destination::Datacenter(datacenter), route).await {
                Ok(io) => Ok(Box::new(self.0.until_cut_off(io)) as Box<dyn Io>),
                Err(error) => Err(error.into_dial_error(datacenter.to_owned())),
            }
        })
    }
}
