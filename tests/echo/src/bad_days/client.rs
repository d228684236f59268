//! A balanced client that begins calls at a fixed rate, whether or not the earlier ones have ended.
use std::{
    io,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use clap::ValueEnum;
use proconsul_rpc::{Balance, TypedError, is_server_fault};
use tokio::{
    runtime::Runtime,
    task::JoinSet,
    time::{interval, timeout},
};
use tonic::{
    Code, Request,
    body::Body,
    client::{Grpc, GrpcService},
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

use super::server::{LookupClient, LookupError};
use crate::{System, systems::with_tonic::PATH};

const PAYLOAD: &[u8] = &[7; 100];

#[derive(Clone, Copy, ValueEnum)]
pub enum Protocol {
    Grpc,
    Netrpc,
    /// gRPC with `Balance::LatencyAndLoad` in place of the default.
    GrpcLatencyAndLoad,
}

#[derive(Clone, Copy)]
pub struct Pace {
    pub interval: Duration,
    pub deadline: Duration,
}

#[derive(Clone)]
enum Client {
    Grpc(proconsul_rpc::Channel),
    Netrpc(LookupClient),
    Tonic(Channel),
}

/// Follows the commands on standard input.
pub fn call(system: System, protocol: Protocol, servers: &[SocketAddr], pace: Pace) -> Result<()> {
    let runtime = Runtime::new()?;
    let client = runtime.block_on(Client::new(system, protocol, servers))?;
    for line in io::stdin().lines() {
        let calls = line?.strip_prefix("run ").context("unknown command")?.parse()?;
        println!("{}", runtime.block_on(client.run(calls, pace)).join(" "));
    }
    Ok(())
}

impl Client {
    async fn new(system: System, protocol: Protocol, servers: &[SocketAddr]) -> Result<Self> {
        let builder = proconsul_rpc::Client::builder().servers(servers);
        Ok(match (system, protocol) {
            (System::ProconsulRpc, Protocol::Grpc) => Self::Grpc(builder.build().await?.channel().repeatable()),
            (System::ProconsulRpc, Protocol::GrpcLatencyAndLoad) => {
                Self::Grpc(builder.balance(Balance::LatencyAndLoad).build().await?.channel().repeatable())
            }
            (System::ProconsulRpc, Protocol::Netrpc) => {
                // A declared error is an answer, unless the client knows better.
                let fault = LookupError::NoDatabase.to_string();
                let builder = builder.server_faults(move |status| status.message == fault || is_server_fault(status));
                Self::Netrpc(LookupClient::new(&builder.build().await?))
            }
            (System::Tonic, Protocol::Grpc) => {
                let endpoints = servers.iter().map(|server| Endpoint::from_shared(format!("http://{server}")));
                Self::Tonic(Channel::balance_list(endpoints.collect::<Result<Vec<_>, _>>()?.into_iter()))
            }
            _ => bail!("{system} has no such client"),
        })
    }

    async fn run(&self, calls: usize, pace: Pace) -> Vec<String> {
        let mut ticks = interval(pace.interval);
        let mut running = JoinSet::new();
        for _ in 0..calls {
            ticks.tick().await;
            let began = Instant::now();
            let calling = timeout(pace.deadline, self.clone().echo());
            running.spawn(async move { calling.await.ok()?.then(|| began.elapsed().as_micros().to_string()) });
        }
        running.join_all().await.into_iter().flatten().collect()
    }

    /// Returns true if the call has got an answer: its payload, or `NOT_FOUND`.
    async fn echo(self) -> bool {
        match self {
            Self::Grpc(channel) => unary(channel).await,
            Self::Netrpc(client) => match client.echo(PAYLOAD.into()).await {
                Ok(reply) => reply == PAYLOAD,
                Err(error) => matches!(error, TypedError::Declared(LookupError::NotFound)),
            },
            Self::Tonic(channel) => unary(channel).await,
        }
    }
}

async fn unary(channel: impl GrpcService<Body, ResponseBody = Body>) -> bool {
    let mut grpc = Grpc::new(channel);
    if grpc.ready().await.is_err() {
        return false;
    }
    let request = Request::new(Bytes::from_static(PAYLOAD));
    match grpc.unary(request, PathAndQuery::from_static(PATH), ProstCodec::<Bytes, Bytes>::default()).await {
        Ok(reply) => reply.into_inner() == PAYLOAD,
        Err(status) => status.code() == Code::NotFound,
    }
}
