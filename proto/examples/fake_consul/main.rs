//! A fake Consul server with net/rpc and a private gRPC service on one port: `fake_consul 127.0.0.1:8300`.
use proconsul_mux::{Match, Port};
use proconsul_netrpc::{BoxError, SESSION_BYTE, Server};
use proconsul_proto::pboperator::operator_service_server::{OperatorService, OperatorServiceServer};
use proconsul_proto::pboperator::{TransferLeaderRequest, TransferLeaderResponse};
use proconsul_structs::kvs::{DirEntry, IndexedDirEntries};
use proconsul_structs::methods::{kvs, status};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};

struct Operator;

#[tonic::async_trait]
impl OperatorService for Operator {
    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        Ok(Response::new(TransferLeaderResponse { success: !request.get_ref().id.is_empty() }))
    }
}

async fn serve(listener: TcpListener, stop: impl Future) -> Result<(), BoxError> {
    let address = listener.local_addr()?;
    let netrpc = Server::builder()
        .typed::<status::Leader>(async move |_, _| Ok(address.to_string().into()))
        .typed::<kvs::Get>(async |_, request| {
            let entry = DirEntry { key: request.key, value: Some("fake".into()), ..Default::default() };
            Ok(IndexedDirEntries { entries: Some(vec![entry]), ..Default::default() })
        })
        .build();

    let mut port = Port::new(listener);
    tokio::spawn(port.route("net/rpc", [Match::Byte(SESSION_BYTE)]).serve(async move |connection| {
        let (peer, stopping) = (connection.peer_addr(), connection.stopping());
        netrpc.serve_session(connection, peer).until(stopping).await
    }));
    // Consul's agents write the type byte 8 before gRPC. Other clients begin with HTTP/2.
    let connections = port.route("grpc", [Match::Byte(8), Match::Http2]);
    let grpc = tonic::transport::Server::builder().add_service(OperatorServiceServer::new(Operator));
    tokio::spawn(grpc.serve_with_incoming_shutdown(connections, port.stopping()));
    Ok(port.run(stop).await?)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let address = std::env::args().nth(1).ok_or("usage: fake_consul ADDRESS")?;
    serve(TcpListener::bind(address).await?, tokio::signal::ctrl_c()).await
}

#[cfg(test)]
mod tests;
