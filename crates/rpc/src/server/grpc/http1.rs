//! HTTP/1 connections to the service for plain HTTP. Its HTTP/2 requests share their connections with gRPC.
mod loan; // sockets that outlive an upgrade

use std::{pin::pin, sync::Arc, time::Duration};

use hyper::{server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use proconsul_grpc_server::{Handler, MethodFilter};
use proconsul_mux::{
    Reason,
    driver::{Entry, Stream},
};
use proconsul_types::Stop;
use tonic::body::Body;

use self::loan::Loan;
use super::ConnectInfo;
use crate::server::Port;

/// Time within which the head of the next request has to arrive.
const REQUEST_HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves a connection until it ends. A stop lets the request in progress finish.
pub(crate) async fn serve_http1(port: &Port, handler: &dyn Handler, mut io: Stream, entry: Arc<Entry>) -> Reason {
    let info = ConnectInfo::of(port.caller(&entry, &io), &mut io).await;
    let service = service_fn(|request: http::Request<hyper::body::Incoming>| {
        let mut request = request.map(Body::new);
        info.annotate(request.extensions_mut());
        handler.call(request)
    });
    let mut builder = Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(REQUEST_HEAD_TIMEOUT);
    let (mut loan, io) = Loan::of(io);
    let requests = async {
        let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service).with_upgrades());
        tokio::select! {
            result = &mut connection => return result.map_or_else(|error| reason_of(&error, &entry), |()| Reason::PeerClosed),
            () = port.asked_to_stop(Stop::Drain) => connection.as_mut().graceful_shutdown(),
        }
        let _stopped_anyway = connection.await;
        Reason::Stopped
    };
    let with_upgrade = async {
        let reason = requests.await;
        loan.returned().await;
        reason
    };
    tokio::select! {
        reason = with_upgrade => reason,
        () = port.asked_to_stop(Stop::Now) => Reason::Stopped,
    }
}

fn reason_of(error: &hyper::Error, entry: &Entry) -> Reason {
    entry.note(format!("HTTP/1: {error}"));
    if error.is_timeout() { Reason::Idle } else { Reason::Reset }
}
