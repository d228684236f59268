//! gRPC calls to the server of the command line, on its server port.
use anyhow::{Context, Result, ensure};
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions, TOKEN_KEY},
};
use proconsul_msgpack::GoStr;
use proconsul_mux::Route;
use proconsul_structs::{methods::status::Leader, query::DcSpecificRequest};
use tonic::{Request, Status, metadata::AsciiMetadataValue};

use super::Remote;
use crate::{api::Client, rpc::status_error};

impl Remote {
    /// Channel that repeats no call. `calls` names them in the error for a server outside the requested datacenter: their
    /// requests have no datacenter field, so they would act on the wrong datacenter.
    pub(crate) async fn grpc_channel(&self, calls: &str) -> Result<GrpcChannel> {
        let server = self.at.address();
        if let Some(datacenter) = self.at.tls.dc() {
            ensure!(
                self.call_server::<Leader>(&self.local_query()).await?
                    == self.call_server::<Leader>(&self.query()).await?,
                "{server} is not in datacenter {datacenter}, and {calls} are not forwarded: name a server of it (--server)"
            );
        }
        let options = GrpcOptions { dial_timeout: self.timeout, retries: false, ..GrpcOptions::default() };
        Ok(GrpcChannel::new(server, Transport::Via(self.at.tls.via_to(Route::InternalGrpc)?), options))
    }

    /// Returns a client of the HTTP API for the routes that stand for gRPC calls, or `None` if the command uses the server port.
    /// Those routes ignore the datacenter, too.
    pub(crate) async fn local_http(&self, calls: &str) -> Result<Option<Client>> {
        let Some(client) = self.http()? else { return Ok(None) };
        if let Some(datacenter) = self.at.tls.dc() {
            ensure!(
                self.call::<Leader>(&self.local_query()).await? == self.call::<Leader>(&self.query()).await?,
                "the agent is not in datacenter {datacenter}, and {calls} are not forwarded: name an agent of it (--http-addr)"
            );
        }
        Ok(Some(client))
    }

    fn local_query(&self) -> DcSpecificRequest {
        DcSpecificRequest { datacenter: GoStr::default(), ..self.query() }
    }

    /// Request with the token, the time limit and the consistency of the command line.
    pub(crate) fn grpc_request<M>(&self, message: M) -> Result<Request<M>> {
        let (mut request, options) = (Request::new(message), self.query().query_options);
        request.set_timeout(self.timeout);
        let mut token = AsciiMetadataValue::try_from(options.token.reveal().as_bytes())
            .context("the token cannot be sent in metadata")?;
        token.set_sensitive(true);
        request.metadata_mut().insert(TOKEN_KEY, token);
        if options.allow_stale {
            request.metadata_mut().insert("allow-stale", AsciiMetadataValue::from_static("true"));
        }
        Ok(request)
    }

    /// Error of a failed call, of the type that gives its exit code.
    pub(crate) fn grpc_error(&self, method: &'static str, status: &Status) -> anyhow::Error {
        status_error(
            status,
            self.at.address().to_owned(),
            method,
            "`proconsul doctor` shows what it accepts".to_owned(),
        )
    }
}
