//! Connections to the gRPC ports of peered clusters.
use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use http::{Request, Response};
use proconsul_peering::MESSAGE_BYTES_MAX;
use proconsul_proto::{pbpeering::Peering, pbpeerstream::peer_stream_service_client::PeerStreamServiceClient};
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service},
};

use super::Peers;
use crate::Handler;

/// Network between this server and peered clusters.
pub trait PeerNetwork: Send + Sync + 'static {
    /// True if peers can dial this server in TLS.
    fn accepts_tls(&self) -> bool;

    /// Connects to `host:port`: in TLS to a server with this name under these roots (PEM), and in clear without roots. The handler
    /// answers as that server does, and closes the connection when it is dropped.
    ///
    /// # Errors
    /// The server is not reached in a few seconds, or is another one.
    fn connect(&self, address: &str, server_name: &str, roots: &[String]) -> BoxFuture<Box<dyn Handler>, Status>;
}

/// Client of a peer, with a separate connection.
pub(crate) type Client = PeerStreamServiceClient<Connection>;

/// See [`Client`].
pub(crate) struct Connection(Box<dyn Handler>);

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Handler::call(&*self.0, request)
    }
}

impl Peers {
    pub(crate) fn accepts_tls(&self) -> bool {
        self.network.get().is_some_and(|network| network.accepts_tls())
    }

    pub(crate) async fn connect(&self, peering: &Peering, address: &str) -> Result<Client, Status> {
        let network = self.network.get().ok_or_else(|| Status::unavailable("this server does not dial peers"))?;
        let connection = network.connect(address, &peering.peer_server_name, &peering.peer_ca_pems).await?;
        Ok(Client::new(Connection(connection)).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}

/// A status as Go prints it, with the beginning of a long message.
pub(crate) fn in_words(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {:.512}", status.code(), status.message())
}
