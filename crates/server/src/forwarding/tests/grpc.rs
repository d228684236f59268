//! gRPC calls for the leader, over connections in memory.
use std::convert::Infallible;

use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use proconsul_grpc::{CallKind, Connection, Forwarded, Handler, LeaderForwarding, Reach, Surface};
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_proto::methods::peering_service::PeeringList;
use proconsul_router::{
    Dialler, Io,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_types::{GrpcListener, GrpcMethod, Rejected, internal::token_limit};
use tokio::sync::Notify;
use tonic::{Status, body::Body};

use super::*;

const SUCCESSOR: &str = "10.0.0.2:8300";
/// A leader whose dials go unanswered.
const UNREACHABLE: &str = "10.0.0.3:8300";
/// The step with which a leader closes its connection.
const CLOSE: &str = "close";
const HERE: &str = "handled here";

/// Leaders that share a script. Each attempt takes the next step: it waits for so many seconds, and responds with the text.
#[derive(Clone, Default)]
struct Leaders {
    steps: Arc<Mutex<VecDeque<(u64, String)>>>,
    close: Arc<Notify>,
}

impl Handler for Leaders {
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let (seconds, text) = self.steps.lock().pop_front().expect("the script has another attempt");
        let close = Arc::clone(&self.close);
        Box::pin(async move {
            assert_whole(request).await;
            sleep(Duration::from_secs(seconds)).await;
            if text == CLOSE {
                close.notify_one();
                return std::future::pending().await;
            }
            Ok(Status::unknown(text).into_http())
        })
    }
}

impl Dialler for Leaders {
    fn dial<'a>(&'a self, server: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        if server == UNREACHABLE {
            return Box::pin(std::future::pending());
        }
        let close = Arc::<Notify>::default();
        let handler = Arc::new(Self { close: Arc::clone(&close), ..self.clone() });
        let surface = Surface::without_rate_limits(proconsul_proto::methods::all(), GrpcListener::Internal)
            .with_named("hashicorp.consul.internal.peering.PeeringService", handler);
        let ((here, mut near), (mut far, there)) = (tokio::io::duplex(1 << 16), tokio::io::duplex(1 << 16));
        tokio::spawn(Connection::new(([127, 0, 0, 1], 1).into(), Reach::All).run(Arc::new(surface), there, || true));
        tokio::spawn(async move {
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                () = close.notified() => {}
            }
        });
        Box::pin(async move { Ok(Box::new(here) as Box<dyn Io>) })
    }
}

/// Returns a message of 8 KiB, with its prefix.
fn message() -> Bytes {
    [&[0, 0, 0, 32, 0][..], &[7; 8192]].concat().into()
}

async fn assert_whole(request: Request<Body>) {
    assert_eq!(request.into_body().collect().await.unwrap().to_bytes(), message());
}

/// Forwards a call, and returns the text of its result. The second of `leaders` is elected after 5 s.
async fn forward(kind: CallKind, leaders: [&'static str; 2], steps: &[(u64, &str)]) -> String {
    let Server { role, forward, .. } = server(false, leaders[0]);
    tokio::spawn(async move {
        sleep(Duration::from_secs(5)).await;
        role.leads.store(leaders[1] == HERE, SeqCst);
        *role.leader.lock() = if leaders[1] == HERE { SUCCESSOR } else { leaders[1] }.into();
    });
    let script = Leaders::default();
    script.steps.lock().extend(steps.iter().map(|(seconds, text)| (*seconds, (*text).to_owned())));
    let options = GrpcOptions { retries: false, dial_timeout: Duration::from_secs(3600), ..GrpcOptions::default() };
    let channel = move |_, address: SocketAddr| GrpcChannel::new(address.to_string(), script.clone(), options.clone());
    let to = GrpcToLeader { forwarder: forward.forwarder.unwrap(), channel: Box::new(channel) };
    let request = Request::post(PeeringList::ROW.path).header("content-type", "application/grpc");
    let call = to.forward(GrpcListener::Internal, kind, request.body(Body::new(Full::new(message()))).unwrap());
    match timeout(Duration::from_secs(25), call).await.unwrap() {
        Forwarded::Response(response) => {
            let status = Status::from_header_map(response.headers()).unwrap();
            if status.code() == tonic::Code::Unavailable { CLOSE } else { status.message() }.to_owned()
        }
        Forwarded::HandleHere(request) => {
            assert_whole(request).await;
            HERE.to_owned()
        }
        other => panic!("{other:?}"),
    }
}

/// Checks the results of a write and of both kinds of reads.
async fn check(leaders: [&'static str; 2], steps: &[(u64, &str)], [write, read]: [&str; 2]) {
    for (kind, expected) in [(CallKind::Write, write), (CallKind::Read, read), (CallKind::BlockingQuery, read)] {
        assert_eq!(forward(kind, leaders, steps).await, expected, "{kind:?} {leaders:?} {steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unsent_call_waits_for_a_leader_which_may_be_this_server() {
    check(["", LEADER], &[(0, "ok")], ["ok"; 2]).await;
    check([UNREACHABLE, LEADER], &[(0, "ok")], ["ok"; 2]).await;
    check(["", HERE], &[], [HERE; 2]).await;
    check(["", ""], &[], ["No cluster leader"; 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_is_sent_again_only_if_the_leader_has_rejected_it() {
    for (text, is_retried) in [
        (WireText::NO_LEADER.to_string(), [true, true]),
        (WireText::RATE_LIMITED_AT_LEADER.to_string(), [true, true]),
        (WireText::RATE_LIMITED.to_string(), [false, true]),
        (CLOSE.to_owned(), [false, true]),
        (token_limit::error(Rejected::RateLimitedAtLeader).to_string(), [false, false]),
        (format!("no peering is named {}", WireText::NO_LEADER), [false, false]),
        ("failed to write peering: node is not the leader".to_owned(), [false, false]),
    ] {
        let expected = is_retried.map(|is_retried| if is_retried { "ok" } else { text.as_str() });
        check([LEADER; 2], &[(0, &text), (0, "ok")], expected).await;
    }
    check([LEADER, HERE], &[(6, WireText::RATE_LIMITED_AT_LEADER.as_str())], [HERE; 2]).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_read_is_hedged_and_only_at_a_successor() {
    let steps = [(20, "first"), (0, "second")];
    check([LEADER, SUCCESSOR], &steps, ["first", "second"]).await;
    check([LEADER, HERE], &steps, ["first", HERE]).await;
    check([LEADER, LEADER], &steps, ["first"; 2]).await;
    check([LEADER, ""], &steps, ["first"; 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_does_not_cancel_the_other_attempt_of_a_read() {
    check([LEADER, SUCCESSOR], &[(7, CLOSE), (5, "second")], [CLOSE, "second"]).await;
    check([LEADER, SUCCESSOR], &[(9, "first"), (0, CLOSE), (20, "third")], ["first"; 2]).await;
}
