use std::sync::Arc;

use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_services::Context;

use super::*;
use crate::{
    Connection, Deps, Reach, Surfaces,
    other_datacenters::one_message,
    test_server::{self, cluster},
};

const PASSED_ON: &str = "answered by the leader";
const NO_LEADER: &str = "No cluster leader";

/// Server that may handle a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    Leader,
    LeaderUnlessStale,
    Data,
}

/// Expected routing of every method of Consul that does not route itself.
const EXPECTED: &[(&str, Needs)] = &[
    (".ConfigEntryService/GetResolvedExportedServices", Needs::LeaderUnlessStale),
    (".ConnectCAService/Sign", Needs::Leader),
    (".ConnectCAService/WatchRoots", Needs::Data),
    (".DataplaneService/GetEnvoyBootstrapParams", Needs::Data),
    (".DNSService/Query", Needs::Data),
    (".OperatorService/TransferLeader", Needs::Leader),
    (".PeeringService/Establish", Needs::Leader),
    (".PeeringService/GenerateToken", Needs::Leader),
    (".PeeringService/PeeringDelete", Needs::Leader),
    (".PeeringService/PeeringList", Needs::LeaderUnlessStale),
    (".PeeringService/PeeringRead", Needs::LeaderUnlessStale),
    (".PeeringService/PeeringWrite", Needs::Leader),
    (".PeeringService/TrustBundleListByService", Needs::LeaderUnlessStale),
    (".PeeringService/TrustBundleRead", Needs::LeaderUnlessStale),
    (".PeerStreamService/ExchangeSecret", Needs::Leader),
    (".ResourceService/Delete", Needs::Data),
    (".ResourceService/List", Needs::Data),
    (".ResourceService/ListByOwner", Needs::Data),
    (".ResourceService/Read", Needs::Data),
    (".ResourceService/WatchList", Needs::Data),
    (".ResourceService/Write", Needs::Data),
    (".ResourceService/WriteStatus", Needs::Data),
];

/// Returns [`EXPECTED`], and each further method with the routing that its row asks for.
fn expected() -> Vec<(&'static str, Needs)> {
    let mut all = EXPECTED.to_vec();
    for row in proconsul_proto::methods::all().filter(|row| is_routed(row)) {
        let needs = match (row.row.answered_by, row.row.forwarded_as) {
            (AnsweredBy::Leader, Some(Operation::Read)) => Needs::LeaderUnlessStale,
            (AnsweredBy::Leader, _) => Needs::Leader,
            _ => Needs::Data,
        };
        if !EXPECTED.iter().any(|(method, _)| row.path.ends_with(method)) {
            all.push((row.path, needs));
        }
    }
    all
}

#[derive(Clone)]
struct Leader;

impl Handler for Leader {
    fn call(&self, _: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        Box::pin(async { Ok(Status::unknown(PASSED_ON).into_http()) })
    }
}

fn surfaces(context: Arc<Context>, leader: Option<Leader>) -> Surfaces {
    let cluster = cluster(&context, GrpcListener::Internal, leader);
    let (dns, slow, limits) = Default::default();
    let deps = Deps { context, node_id: "id".into(), version: "", dns, slow, limits };
    Surfaces::in_cluster(&deps, None, cluster).unwrap()
}

/// Calls a method with an empty message on each of its surfaces, and returns the text of the refusal; empty: it is answered.
async fn refusal(surfaces: &Surfaces, method: &str, options: &[(&str, &str)]) -> String {
    let row = proconsul_proto::methods::all().find(|row| row.path.ends_with(method)).unwrap();
    let mut texts = Vec::new();
    for surface in [&surfaces.internal, &surfaces.external].into_iter().filter(|it| row.is_on(it.listener())) {
        let (here, there) = tokio::io::duplex(16 * 1024);
        tokio::spawn(Connection::new(([127, 0, 0, 1], 1).into(), Reach::All).run(Arc::clone(surface), there, || true));
        let (mut client, io) = http2::handshake(TokioExecutor::new(), TokioIo::new(here)).await.unwrap();
        tokio::spawn(io);
        let request = Request::post(format!("http://server{}", row.path)).header("content-type", "application/grpc");
        let request = options.iter().fold(request, |request, (key, value)| request.header(*key, *value));
        let response = client.send_request(request.body(one_message(())).unwrap()).await.unwrap();
        texts.push(Status::from_header_map(response.headers()).map(|it| it.message().to_owned()).unwrap_or_default());
    }
    texts.dedup();
    texts.join(" | ")
}

#[test]
fn every_row_names_one_method_and_the_leader_offers_those_that_are_passed_on() {
    for (method, needs) in EXPECTED {
        let rows: Vec<_> = proconsul_proto::methods::all().filter(|row| row.path.ends_with(method)).collect();
        assert_eq!(rows.len(), 1, "{method}");
        assert!(*needs == Needs::Data || rows[0].is_on(GrpcListener::Internal), "{method}");
        let with_index = HeaderMap::from_iter([(options::MIN_QUERY_INDEX_KEY.parse().unwrap(), 7.into())]);
        let kinds = [HeaderMap::new(), with_index].map(|headers| call_kind(&rows[0].row, &headers));
        match needs {
            Needs::Leader => assert_eq!(kinds, [CallKind::Write; 2], "{method}"),
            Needs::LeaderUnlessStale => assert_eq!(kinds, [CallKind::Read, CallKind::BlockingQuery], "{method}"),
            Needs::Data => {}
        }
    }
    for end in NEEDS_NO_DATA.iter().chain(NAMES_A_DATACENTER) {
        let rows = proconsul_proto::methods::all().chain(XDS_METHODS.iter());
        assert_eq!(rows.filter(|row| row.path.ends_with(end)).count(), 1, "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_passes_on_the_calls_that_need_the_leader() {
    let follower = surfaces(test_server::following("leader"), Some(Leader));
    let leader = surfaces(test_server::context(), Some(Leader));
    let stale = ("allow-stale", "true");
    for (method, needs) in &expected() {
        for (server, options, is_passed_on) in [
            (&leader, &[][..], false),
            (&follower, &[], *needs != Needs::Data),
            (&follower, &[stale], *needs == Needs::Leader),
            (&follower, &[stale, ("min-query-index", "99")], *needs != Needs::Data),
            (&follower, &[stale, ("require-consistent", "true")], *needs != Needs::Data),
        ] {
            assert_eq!(refusal(server, method, options).await == PASSED_ON, is_passed_on, "{method} {options:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_without_its_data_answers_nothing_from_its_store() {
    let server = surfaces(test_server::following(""), None);
    for method in expected().iter().map(|(method, _)| *method).chain(["/Subscribe"]) {
        assert_eq!(refusal(&server, method, &[("allow-stale", "true")]).await, NO_LEADER, "{method}");
    }
    assert_eq!(refusal(&server, "/GetSupportedDataplaneFeatures", &[]).await, "");
}

#[tokio::test]
async fn a_consistent_read_needs_the_confirmation_of_a_quorum() {
    let server = surfaces(test_server::deposed(), None);
    assert_eq!(refusal(&server, "/PeeringList", &[]).await, "");
    assert_eq!(refusal(&server, "/PeeringList", &[("require-consistent", "true")]).await, NO_LEADER);
}
