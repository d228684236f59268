//! The accepting end against a scripted peer, on a paused clock.
use futures_util::stream::{self, pending};
use proconsul_peering::{Key, Kind, Resource};
use proconsul_proto::{
    pbpeerstream::replication_message::{self, Heartbeat},
    pbstatus,
};
use proconsul_services::Features;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::*;
use crate::{peers::now, test_server};

fn server() -> PeerStreams {
    let mut features = Features::default();
    features.connect_disabled = true;
    PeerStreams(test_server::peers(&test_server::context(), features))
}

impl PeerStreams {
    /// Makes a token's secret for a peering.
    async fn invite(&self, name: &str) -> ExchangeSecretRequest {
        let id = self.0.stored(name).map_or_else(|| Uuid::new_v4().to_string(), |stored| stored.id.clone());
        let establishment_secret = Uuid::new_v4().to_string();
        let request = ExchangeSecretRequest { peer_id: id.clone(), establishment_secret: establishment_secret.clone() };
        let change = Change::GenerateToken(secrets_write_request::GenerateTokenRequest { establishment_secret });
        self.0
            .services
            .apply(entry::write(Peering { id, name: name.into(), ..Peering::default() }, Some(change)))
            .await
            .unwrap();
        request
    }

    async fn exchange(&self, request: &ExchangeSecretRequest) -> Result<Open, Code> {
        let reply = self.exchange_secret(Request::new(request.clone())).await.map_err(|it| it.code())?;
        Ok(Open { peer_id: request.peer_id.clone(), stream_secret_id: reply.into_inner().stream_secret, remote: None })
    }

    async fn established(&self, name: &str) -> Open {
        self.exchange(&self.invite(name).await).await.unwrap()
    }

    /// Opens a stream whose peer sends these messages, and then stays silent.
    async fn open(&self, open: &Open, script: Vec<Payload>) -> Result<Outgoing, Code> {
        let script = iter([Payload::Open(open.clone())]).chain(iter(script)).chain(pending());
        self.accept(Box::new(script.map(|it| Ok(ReplicationMessage { payload: Some(it) }))))
            .await
            .map_err(|it| it.code())
    }

    fn state(&self, name: &str) -> PeeringState {
        let peering = self.0.stored(name).unwrap();
        self.0.progress(&peering).unwrap().shown(&peering, now().instant).state()
    }
}

/// Reads a stream to its end, and returns the text of its error.
async fn ending(stream: Outgoing) -> Option<String> {
    let mut all: Vec<_> = timeout(Duration::from_secs(600), stream.collect()).await.unwrap();
    all.pop()?.err().map(|status| status.message().to_owned())
}

#[tokio::test]
async fn a_follower_tells_peers_whom_to_ask() {
    let follower = PeerStreams(test_server::peers(&test_server::following("10.0.0.1:8300"), Features::default()));
    let refused = follower.accept(Box::new(stream::empty())).await.err().unwrap();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::FailedPrecondition, "cannot establish a peering stream on a follower node")
    );
    let whole = pbstatus::Status::decode(refused.details()).unwrap();
    assert_eq!(whole.details[0].type_url, format!("type.googleapis.com/{LEADER_ADDRESS}"));
    assert_eq!(LeaderAddress::decode(&*whole.details[0].value).unwrap().address, "10.0.0.1:8300");
}

#[tokio::test(start_paused = true)]
async fn each_secret_is_revoked_by_its_successor() {
    let (server, denied) = (server(), Some(Code::PermissionDenied));
    let (outdated, token) = (server.invite("a").await, server.invite("a").await);
    assert_eq!(server.exchange(&outdated).await.err(), denied);
    let first = server.exchange(&token).await.unwrap();
    assert_eq!(server.exchange(&token).await.err(), denied);
    for stream_secret_id in [String::new(), token.establishment_secret, server.established("b").await.stream_secret_id]
    {
        assert_eq!(server.open(&Open { stream_secret_id, ..first.clone() }, vec![]).await.err(), denied);
    }
    drop(server.open(&first, vec![]).await.unwrap());
    let second = server.established("a").await;
    let old = server.open(&first, vec![]).await.unwrap();
    let _new = server.open(&second, vec![]).await.unwrap();
    assert_eq!(ending(old).await.unwrap(), "a newer stream of the peering has replaced this one");
    assert_eq!(server.open(&first, vec![]).await.err(), denied);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_peer_shows_its_lag_and_loses_its_stream() {
    let server = server();
    let subscription = replication_message::Request { resource_url: Kind::Service.url().into(), ..Default::default() };
    let unread = server.open(&server.established("a").await, vec![Payload::Request(subscription)]).await.unwrap();
    sleep(Duration::from_millis(100_500)).await;
    let report = server.0.progress(&server.0.stored("a").unwrap()).unwrap().report(now().instant);
    assert_eq!((server.state("a"), report.unacknowledged, report.lag.as_secs()), (PeeringState::Active, 1, 100));
    sleep(Duration::from_secs(22)).await;
    assert_eq!(server.state("a"), PeeringState::Failing);
    assert_eq!(ending(unread).await.unwrap(), "heartbeat timeout");
}

#[tokio::test(start_paused = true)]
async fn a_flood_slows_only_its_own_peering() {
    let (server, began) = (server(), Instant::now());
    let script = |count| [vec![Payload::Heartbeat(Heartbeat {}); count], vec![TERMINATED.payload.unwrap()]].concat();
    let flooding = server.open(&server.established("a").await, script(10_000)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let modest = server.open(&server.established("b").await, script(100)).await.unwrap();
    assert_eq!((ending(modest).await, began.elapsed().as_secs()), (None, 1));
    assert_eq!((ending(flooding).await, began.elapsed().as_secs()), (None, 3));
    assert_eq!(server.state("a"), PeeringState::Terminated);
}

#[tokio::test(start_paused = true)]
async fn unread_streams_do_not_pile_up() {
    let (server, mut unread) = (server(), Vec::new());
    let open = server.established("a").await;
    for _ in 0..8 {
        unread.push(server.open(&open, vec![]).await.unwrap());
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(server.open(&open, vec![]).await.err(), Some(Code::ResourceExhausted));
    drop(unread);
    assert!(server.open(&open, vec![]).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_stream_goes_on_after_a_refused_resource() {
    let server = server();
    let list = |nonce, content| {
        Payload::Response(Resource { key: Key(Kind::ServiceList, String::new()), content }.into_response(nonce))
    };
    let stream = server.open(&server.established("a").await, vec![list(1, vec![0xff]), list(2, vec![])]).await.unwrap();
    let answers = stream.skip(3).take(2).map(|message| match message.unwrap().payload {
        Some(Payload::Request(answer)) => (answer.response_nonce, answer.error.is_some()),
        other => panic!("{other:?}"),
    });
    assert_eq!(answers.collect::<Vec<_>>().await, [("00000001".into(), true), ("00000002".into(), false)]);
}

#[tokio::test(start_paused = true)]
async fn only_a_secondary_datacenter_waits_for_roots_before_it_refuses_a_bundle() {
    for (primary, seconds) in [("", 0), ("far", 10)] {
        let mut features = Features::default();
        (features.connect_disabled, features.primary_datacenter) = (true, primary.into());
        let (server, began) = (PeerStreams(test_server::peers(&test_server::context(), features)), Instant::now());
        let bundle = Resource { key: Key(Kind::TrustBundle, String::new()), content: Vec::new() }.into_response(1);
        let stream = server.open(&server.established("a").await, vec![Payload::Response(bundle)]).await.unwrap();
        let answer = stream.skip(3).next().await.unwrap().unwrap().payload;
        assert!(matches!(answer, Some(Payload::Request(answer)) if answer.error.is_some()));
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
}
