//! A server of both RPC systems that can be slowed down, broken and stopped.
use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use proconsul_rpc::{GrpcHandler, Server};
use tokio::runtime::Runtime;
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, http},
    server::NamedService,
};

use crate::systems::{
    builder::{Echo, EchoServer},
    with_tonic,
};

/// Time that a call takes. It is not zero, so that a fault finds calls in flight.
static DELAY_MILLIS: AtomicU64 = AtomicU64::new(10);

/// Every call fails at once, as on a server that has lost its database.
static FAILS: AtomicBool = AtomicBool::new(false);

async fn work() -> Result<(), &'static str> {
    if FAILS.load(Relaxed) {
        return Err("no database");
    }
    tokio::time::sleep(Duration::from_millis(DELAY_MILLIS.load(Relaxed))).await;
    Ok(())
}

struct Delayed;

impl Echo for Delayed {
    async fn echo(&self, payload: Bytes) -> proconsul_rpc::Result<Bytes> {
        work().await?;
        Ok(payload)
    }
}

impl NamedService for Delayed {
    const NAME: &str = "echo.Echo";
}

impl GrpcHandler for Delayed {
    fn call(&self, request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Infallible> {
        Box::pin(async {
            match work().await {
                Ok(()) => with_tonic::EchoServer.call(request).await,
                Err(text) => Ok(Status::unavailable(text).into_http()),
            }
        })
    }
}

pub fn serve(address: SocketAddr) -> Result<()> {
    let runtime = Runtime::new()?;
    let server = runtime.block_on(Server::builder().service(EchoServer::new(Delayed)).grpc(Delayed).bind(address))?;
    println!("{}", server.address());
    for line in io::stdin().lines() {
        let line = line?;
        match line.strip_prefix("delay ") {
            Some(millis) => DELAY_MILLIS.store(millis.parse()?, Relaxed),
            None if line == "fail" => FAILS.store(true, Relaxed),
            None => break,
        }
    }
    runtime.block_on(server.stop(Duration::from_secs(1)));
    println!("stopped");
    Ok(())
}
