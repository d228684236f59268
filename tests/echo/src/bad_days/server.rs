//! A server of both RPC systems that can be slowed down, broken and stopped.
use std::{
    convert::Infallible,
    fmt, io,
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use proconsul_rpc::{GrpcHandler, Server};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, http},
    server::NamedService,
};

use crate::systems::with_tonic;

/// Time that a call takes. It is not zero, so that a fault finds calls in flight.
static DELAY_MILLIS: AtomicU64 = AtomicU64::new(10);

/// Every call fails at once, as on a server that has lost its database.
static FAILS: AtomicBool = AtomicBool::new(false);

/// Nine of ten calls ask for a key that does not exist.
static MISSES: AtomicBool = AtomicBool::new(false);

static CALLS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Serialize, Deserialize)]
pub enum LookupError {
    NotFound,
    NoDatabase,
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotFound => "no such key",
            Self::NoDatabase => "no database",
        })
    }
}

#[proconsul_rpc::service]
pub trait Lookup {
    #[rpc(repeatable, typed_error)]
    async fn echo(&self, payload: Bytes) -> Result<Bytes, LookupError>;
}

async fn work() -> Result<(), LookupError> {
    if FAILS.load(Relaxed) {
        return Err(LookupError::NoDatabase);
    }
    tokio::time::sleep(Duration::from_millis(DELAY_MILLIS.load(Relaxed))).await;
    let is_miss = MISSES.load(Relaxed) && !CALLS.fetch_add(1, Relaxed).is_multiple_of(10);
    if is_miss { Err(LookupError::NotFound) } else { Ok(()) }
}

struct Delayed;

impl Lookup for Delayed {
    async fn echo(&self, payload: Bytes) -> Result<Bytes, LookupError> {
        work().await.map(|()| payload)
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
                Err(error @ LookupError::NotFound) => Ok(Status::not_found(error.to_string()).into_http()),
                Err(error) => Ok(Status::unavailable(error.to_string()).into_http()),
            }
        })
    }
}

pub fn serve(address: SocketAddr) -> Result<()> {
    let runtime = Runtime::new()?;
    let server = runtime.block_on(Server::builder().service(LookupServer::new(Delayed)).grpc(Delayed).bind(address))?;
    println!("{}", server.address());
    for line in io::stdin().lines() {
        let line = line?;
        match line.strip_prefix("delay ") {
            Some(millis) => DELAY_MILLIS.store(millis.parse()?, Relaxed),
            None if line == "fail" => FAILS.store(true, Relaxed),
            None if line == "miss" => MISSES.store(true, Relaxed),
            None => break,
        }
    }
    runtime.block_on(server.stop(Duration::from_secs(1)));
    println!("stopped");
    Ok(())
}
