//! opentelemetry-otlp exports from its own thread, which has no runtime.
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::mpsc::{Receiver, Sender, channel},
    time::Duration,
};

use opentelemetry::trace::{Tracer, TracerProvider};
use opentelemetry_otlp::{SpanExporter, WithTonicConfig};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
    trace_service_server::{TraceService, TraceServiceServer},
};
use opentelemetry_sdk::trace::SdkTracerProvider;
use proconsul_rpc::{Balance, Client};
use tokio::runtime::{Builder, Runtime};
use tonic::{Request, Response, Status, transport::server::TcpIncoming};

/// The first collector never acknowledges this span.
const FATAL: &str = "span 10";

/// Reports the name of each span that it receives.
struct Collector {
    names: Sender<String>,
    hangs: bool,
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let resources = request.into_inner().resource_spans.into_iter();
        for span in resources.flat_map(|resource| resource.scope_spans).flat_map(|scope| scope.spans) {
            self.names.send(span.name.clone()).unwrap();
            if self.hangs && span.name == FATAL {
                std::future::pending::<()>().await;
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Dropping the runtime kills the collector: its sockets close without a word.
fn collector(hangs: bool) -> (Runtime, SocketAddr, Receiver<String>) {
    let runtime = runtime();
    let (names, received) = channel();
    let incoming = runtime.block_on(async { TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap() });
    let address = incoming.local_addr().unwrap();
    let server = tonic::transport::Server::builder().add_service(TraceServiceServer::new(Collector { names, hangs }));
    runtime.spawn(server.serve_with_incoming(incoming));
    (runtime, address, received)
}

#[test]
fn every_span_arrives_although_one_of_two_collectors_is_killed_during_an_export() {
    let (doomed, first, of_first) = collector(true);
    let (_survivor, second, of_second) = collector(false);
    let killer = std::thread::spawn(move || {
        let names = std::iter::repeat_with(|| of_first.recv_timeout(Duration::from_secs(60)).unwrap());
        let acknowledged: BTreeSet<_> = names.take_while(|name| name != FATAL).collect();
        drop(doomed);
        acknowledged
    });

    let runtime = runtime();
    let client = runtime.block_on(Client::builder().servers([first, second]).balance(Balance::FirstListed).build());
    let channel = client.unwrap().channel().repeatable().into_tonic();
    let exporter = SpanExporter::builder().with_tonic().with_channel(channel).build().unwrap();
    let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
    let names = || (0..20).map(|number| format!("span {number}"));
    for name in names() {
        drop(provider.tracer("test").start(name));
        provider.force_flush().unwrap();
    }
    provider.shutdown().unwrap();

    let mut arrived = killer.join().unwrap();
    arrived.extend(of_second.try_iter());
    assert_eq!(arrived, names().collect());
}
