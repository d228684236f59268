use std::iter;

use proconsul_proto::pbpeering::PeeringState;

use super::*;

/// Dialling end of a stream, with its clock.
struct End(Session, Moment);

impl End {
    fn new() -> Self {
        let peering = Peering { peer_id: "id".into(), peer_server_addresses: vec!["a:1".into()], ..Peering::default() };
        let now = crate::tests::start();
        Self(Session::new(&peering, now.instant), now)
    }

    /// An end that has sent its subscriptions, and has so many services for a subscriber.
    fn offering(services: usize) -> Self {
        let mut end = Self::new();
        assert_eq!(end.sent().len(), 4);
        assert!(matches!(end.receive(Payload::Request(answer(""))), Ok(Received::Subscription)));
        (0..services).for_each(|it| end.0.offer(Key(Kind::Service, it.to_string()), Ok(Vec::new()), end.1.instant));
        end
    }

    fn receive(&mut self, payload: Payload) -> Result<Received, Ending> {
        self.0.receive(ReplicationMessage { payload: Some(payload) }, self.1)
    }

    fn sent(&mut self) -> Vec<Payload> {
        iter::from_fn(|| self.0.poll_transmit(self.1)?.payload).collect()
    }

    fn pass(&mut self, seconds: u64) -> Result<BTreeSet<Key>, Ending> {
        self.1.instant += Duration::from_secs(seconds);
        self.0.handle_timeout(self.1.instant)
    }

    fn state(&self) -> (PeeringState, bool) {
        let progress = self.0.progress();
        (progress.shown(&Peering::default(), self.1.instant).state(), progress.is_healthy(self.1.instant))
    }
}

fn answer(nonce: &str) -> Request {
    Request { resource_url: Kind::Service.url().into(), response_nonce: nonce.into(), ..Request::default() }
}

#[test]
fn a_wrong_subscription_ends_the_stream() {
    for (request, expected) in [
        (Request { resource_url: "x".into(), ..answer("") }, "unknown resource URL: x"),
        (Request { peer_id: "third".into(), ..answer("") }, "got=\"third\" expected=\"id\""),
        (answer("1"), "must not contain a nonce"),
        (Request { error: Some(Default::default()), ..answer("") }, "must not contain an error"),
    ] {
        let ending = End::new().receive(Payload::Request(request));
        assert!(matches!(&ending, Err(Ending::Violation(text)) if text.ends_with(expected)), "{ending:?}");
    }
}

#[test]
fn a_peer_that_talks_but_does_not_acknowledge_is_failing() {
    let mut end = End::offering(WINDOW + 1);
    assert_eq!((end.sent().len(), end.0.wanted()), (WINDOW, None));
    for expected in [(PeeringState::Active, true), (PeeringState::Failing, false)] {
        end.pass(60).unwrap();
        end.receive(Payload::Request(answer("ffff"))).unwrap();
        assert_eq!((end.state(), end.sent()), (expected, vec![Payload::Heartbeat(Heartbeat {})]));
    }
    let report = end.0.progress().report(end.1.instant);
    assert_eq!((report.last_ack, report.unacknowledged, report.lag.as_secs()), (None, WINDOW + 1, 120));
    for nonce in 1..=WINDOW + 1 {
        end.receive(Payload::Request(answer(&format!("{nonce:08x}")))).unwrap();
        assert_eq!(end.sent().len(), usize::from(nonce == 1));
    }
    assert_eq!(end.state(), (PeeringState::Active, true));
}

#[test]
fn a_refused_resource_is_due_again_after_a_minute() {
    let mut end = End::offering(1);
    end.sent();
    end.receive(Payload::Request(Request { error: Some(Default::default()), ..answer("00000001") })).unwrap();
    assert_eq!(end.state(), (PeeringState::Active, false));
    assert_eq!([end.pass(59), end.pass(1)], [Ok([].into()), Ok([Key(Kind::Service, "0".into())].into())]);
}

#[test]
fn a_long_import_is_not_the_peers_silence() {
    let mut end = End::new();
    let Ok(Received::Resource(_, receipt)) = end.receive(Payload::Response(Response::default())) else { panic!() };
    assert!(!end.0.can_receive() && end.pass(1_000).is_ok());
    end.0.answer(receipt, Ok(None), end.1);
    assert_eq!([end.pass(119).err(), end.pass(1).err()], [None, Some(Ending::Silent)]);
}

#[test]
fn a_peer_that_reads_no_answers_is_not_read() {
    let mut end = End::offering(0);
    for _ in 0..ANSWERS_MAX {
        assert!(end.0.can_receive());
        let Ok(Received::Resource(_, receipt)) = end.receive(Payload::Response(Response::default())) else { panic!() };
        end.0.answer(receipt, Ok(None), end.1);
    }
    assert!(!end.0.can_receive());
}

#[test]
fn a_refused_import_is_unhealthy_until_the_next_one() {
    let mut end = End::offering(0);
    for (outcome, is_healthy) in [(Err(Refusal { code: 3, text: "no".into() }), false), (Ok(None), true)] {
        let Ok(Received::Resource(_, receipt)) = end.receive(Payload::Response(Response::default())) else { panic!() };
        end.0.answer(receipt, outcome, end.1);
        assert_eq!(end.state(), (PeeringState::Active, is_healthy));
    }
}
