//! Views of fake servers, which are reached without a network.
use std::{collections::BTreeMap, future::ready, io, pin::Pin, sync::Arc, time::Duration};

use futures_core::Stream;
use futures_util::{
    StreamExt,
    future::BoxFuture,
    stream::{iter, once},
};
use proconsul_client::{
    Dialler, Io,
    grpc::GrpcOptions,
    views::{Reading, ServerPorts, ServiceNames, ViewOptions, Views},
};
use proconsul_grpc_server::{Connection, Surface};
use proconsul_layers::{RequestLimits, RequestRates};
use proconsul_mux::{
    Route,
    driver::dial::{Cause, DialError, Step},
};
use proconsul_proto::pbsubscribe::{
    Event, ServiceListUpdate, SubscribeRequest,
    event::Payload,
    state_change_subscription_server::{StateChangeSubscription, StateChangeSubscriptionServer},
};
use proconsul_structs::catalog::ServiceName;
use proconsul_types::{GrpcListener::Internal, WireText};
use tokio::{sync::watch, time::timeout};
use tonic::{Code, Request, Response, Status, async_trait};

/// A server whose only service has its own name. It fails with a code, or cannot be reached at all.
#[derive(Clone)]
struct Fake {
    name: &'static str,
    index: u64,
    state: Arc<watch::Sender<State>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Serves,
    Fails(Code),
    Stops,
    Gone,
}

impl Fake {
    fn new(name: &'static str) -> Self {
        Self { name, index: 5, state: Arc::new(watch::Sender::new(State::Serves)) }
    }

    fn events(&self, after: u64) -> Vec<Event> {
        let event = |payload| Event { index: self.index, payload: Some(payload) };
        let service = ServiceListUpdate { name: self.name.to_owned(), ..ServiceListUpdate::default() };
        let snapshot = [event(Payload::Service(service)), event(Payload::EndOfSnapshot(true))];
        let unknown = (after > 0).then(|| event(Payload::NewSnapshotToFollow(true)));
        unknown.into_iter().chain(snapshot).collect()
    }
}

#[async_trait]
impl StateChangeSubscription for Fake {
    type SubscribeStream = Pin<Box<dyn Stream<Item = Result<Event, Status>> + Send>>;

    async fn subscribe(&self, request: Request<SubscribeRequest>) -> Result<Response<Self::SubscribeStream>, Status> {
        let mut state = self.state.subscribe();
        let end = async move {
            match *state.wait_for(|state| *state != State::Serves).await.expect("it is kept") {
                State::Fails(code) => Err(Status::new(code, "played")),
                State::Stops => Err(Status::unknown(WireText::SUBSCRIPTION_STOPPED.to_string())),
                _ => Err(Status::unavailable("gone")),
            }
        };
        let events = self.events(request.into_inner().index).into_iter().map(Ok);
        Ok(Response::new(Box::pin(iter(events).chain(once(end)))))
    }
}

/// Dials the fakes by their names.
#[derive(Clone)]
struct Cluster(Arc<BTreeMap<&'static str, Fake>>);

impl Dialler for Cluster {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        assert_eq!(route, Route::InternalGrpc);
        Box::pin(async move {
            let fake = self.0.get(server).expect("it is one of them");
            if *fake.state.borrow() == State::Gone {
                let cause = Cause::Io(io::ErrorKind::ConnectionRefused.into());
                return Err(DialError { server: server.to_owned(), step: Step::Connect, cause });
            }
            let (here, there) = tokio::io::duplex(4096);
            let limits = Arc::new(RequestLimits::new(RequestRates::default(), || true));
            let service = StateChangeSubscriptionServer::new(fake.clone());
            let surface = Surface::with_methods(proconsul_proto::methods::all(), Internal, Arc::default(), limits);
            let connection = Connection::new(([127, 0, 0, 1], 0).into(), ());
            tokio::spawn(connection.run(Arc::new(surface.with(service)), there, || true));
            Ok(Box::new(here) as Box<dyn Io>)
        })
    }
}

fn name(reading: &Reading<Vec<ServiceName>>) -> String {
    reading.value.iter().map(|service| service.name.to_string()).collect()
}

#[tokio::test]
async fn all_views_move_to_the_next_server_when_theirs_fails() {
    let fakes: BTreeMap<_, _> = ["one", "two"].map(|name| (name, Fake::new(name))).into();
    let cluster = Cluster(Arc::new(fakes));
    let ports =
        ServerPorts::new(["one", "two"], cluster.clone(), GrpcOptions { random: || 0, ..ServerPorts::options() });
    let views: Views<ServiceNames> = Views::new(ports, ViewOptions::default());
    let view = views.get(&ServiceNames::default()).expect("a view");
    let other = views.get(&ServiceNames { datacenter: "dc1".into(), ..ServiceNames::default() }).expect("a view");
    let first = name(&view.newer_than(0).await.expect("it is served"));
    assert_eq!(name(&other.newer_than(0).await.expect("it is served")), first, "views share a server");

    let mut used = first;
    let failures = [Code::ResourceExhausted, Code::Unimplemented].map(State::Fails);
    for fails in [State::Gone, State::Stops].into_iter().chain(failures) {
        cluster.0[&*used].state.send_replace(fails);
        let moved = async {
            loop {
                let names = [&view, &other].map(|view| view.now().map(|now| name(&now)));
                match names {
                    [Some(one), Some(same)] if one == same && one != used => return one,
                    _ => tokio::time::sleep(Duration::from_millis(5)).await,
                }
            }
        };
        let next = timeout(Duration::from_secs(20), moved).await.expect("both views move");
        cluster.0[&*used].state.send_replace(State::Serves);
        used = next;
    }
}

#[tokio::test]
async fn a_view_takes_an_older_snapshot_only_if_no_server_has_a_current_one() {
    for (last_index, expected) in [(5, 5), (3, 3)] {
        let fakes = [("one", 5), ("two", 3), ("three", last_index)];
        let cluster = Cluster(Arc::new(fakes.map(|(name, index)| (name, Fake { index, ..Fake::new(name) })).into()));
        let options = GrpcOptions { random: || 0, ..ServerPorts::options() };
        let views =
            Views::new(ServerPorts::new(fakes.map(|(name, _)| name), cluster.clone(), options), ViewOptions::default());
        let view = views.get(&ServiceNames::default()).expect("a view");
        assert_eq!(name(&view.newer_than(0).await.expect("it is served")), "one");
        cluster.0["one"].state.send_replace(State::Gone);
        let mut states = view.states().filter_map(|state| ready(state.ok().filter(|state| name(state) != "one")));
        let moved = timeout(Duration::from_secs(20), states.next()).await.expect("it moves").expect("a state");
        assert_eq!(moved.index, expected);
    }
}
