//! Typed calls to the server or the agent of the command line.
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use proconsul_msgpack::{GoStr, Shaped, from_slice, to_vec};
use proconsul_structs::{
    methods::Method,
    query::{DcSpecificRequest, QueryOptions, WriteRequest},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::boolean;
use crate::{
    api::{self, Client, TenancyFlags},
    config::internal::parse_duration,
    rpc::Session,
    snapshot::ServerArguments,
};

/// Server to call, and the options of calls.
#[derive(Debug, Args)]
pub(crate) struct Remote {
    #[command(flatten)]
    pub(crate) at: ServerArguments,
    /// Allow stale reads, which a server serves from its local state even without a leader.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    stale: Option<bool>,
    /// Timeout for each response.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time_limit)]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    tenancy: TenancyFlags,
}

impl Remote {
    /// Creates the options for the side calls of a command that has other flags.
    pub(crate) fn new(at: ServerArguments, stale: bool, timeout: Duration) -> Self {
        Self { at, stale: Some(stale), timeout, tenancy: TenancyFlags::default() }
    }

    /// Datacenter of requests; empty: the server's own.
    pub(crate) fn datacenter(&self) -> GoStr {
        self.at.tls.dc().unwrap_or_default().into()
    }

    /// Request of a read.
    pub(crate) fn query(&self) -> DcSpecificRequest {
        let query_options =
            QueryOptions { token: self.at.token(), allow_stale: self.stale == Some(true), ..QueryOptions::default() };
        DcSpecificRequest { datacenter: self.datacenter(), query_options, ..DcSpecificRequest::default() }
    }

    /// Options of a write.
    pub(crate) fn write(&self) -> WriteRequest {
        WriteRequest { token: self.at.token() }
    }

    /// Returns a client of the HTTP API, or `None` if the command uses the server port.
    pub(crate) fn http(&self) -> Result<Option<Client>> {
        self.tenancy.apply(self.at.http()?.map(|client| client.within(self.timeout)))
    }

    /// Makes one call over the transport that the command line chooses, and never repeats it.
    pub(crate) async fn call<M: Method<Request: Serialize + Shaped, Reply: DeserializeOwned + Shaped>>(
        &self,
        request: &M::Request,
    ) -> Result<M::Reply> {
        let Some(client) = self.http()? else { return self.call_server::<M>(request).await };
        let shapes = [M::Request::shape(), M::Reply::shape()];
        Ok(from_slice(&Box::pin(api::methods::call(&client, M::ROW.name, shapes, &to_vec(request)?)).await?)?)
    }

    /// As [`call`](Self::call), always on the server port.
    pub(crate) async fn call_server<M: Method<Request: Serialize, Reply: DeserializeOwned>>(
        &self,
        request: &M::Request,
    ) -> Result<M::Reply> {
        self.call_at::<M>(self.at.address(), self.timeout, request).await
    }

    /// As [`call_server`](Self::call_server), to any server with the same certificates.
    pub(crate) async fn call_at<M: Method<Request: Serialize, Reply: DeserializeOwned>>(
        &self,
        server: &str,
        limit: Duration,
        request: &M::Request,
    ) -> Result<M::Reply> {
        let method = M::ROW.name;
        let reply = Box::pin(self.call_encoded(server, limit, method, &to_vec(request)?)).await?;
        from_slice(&reply).with_context(|| format!("the response of {server} to {method} cannot be read"))
    }

    /// The part of [`call_at`](Self::call_at) that is the same for all methods.
    async fn call_encoded(&self, server: &str, limit: Duration, method: &'static str, request: &[u8]) -> Result<Bytes> {
        let call = async { Session::connect(server, &self.at.tls, method, limit).await?.call(request).await };
        timeout(limit, call).await.with_context(|| format!("{server} gave no response to {method} in {limit:?}"))?
    }
}

fn time_limit(text: &str) -> Result<Duration> {
    let limit = parse_duration(text)?;
    ensure!(!limit.is_zero(), "a timeout of zero leaves no time for a response");
    Ok(limit)
}
