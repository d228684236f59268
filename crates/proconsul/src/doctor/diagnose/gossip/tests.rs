//! Findings about real members, and about programs that are none, on loopback ports of the tests.
use std::{net::SocketAddr, time::Duration};

use proconsul_gossip::{Config, Keyring, PoolOptions, Probe, SerfConfig, Tags};
use tokio::{
    io::{AsyncWriteExt, copy, copy_bidirectional, sink},
    net::{TcpListener, TcpSocket, TcpStream, UdpSocket},
};

use super::*;
use crate::doctor::{
    facts::{Expected, Facts},
    gossip::{PortToTest, Tester},
};

/// Longer than any answer takes.
const LONG: Duration = Duration::from_secs(20);
/// Time limit where no answer comes.
const SHORT: Duration = Duration::from_millis(300);

fn keyring(key: &[u8]) -> Keyring {
    Keyring::new(key.iter().map(|byte| [*byte; 32])).unwrap()
}

/// Member of dc1 with these keys.
async fn member(keys: &[u8]) -> proconsul_gossip::Pool {
    let tags = Tags::from([("role".into(), "consul".into()), ("dc".into(), "dc1".into())]);
    let memberlist = Config { keyring: keyring(keys), ..Config::lan() };
    let options = PoolOptions {
        bind: ([127, 0, 0, 1], 0).into(),
        advertise: None,
        snapshot: None,
        rejoin_after_leave: false,
        label: "test",
    };
    proconsul_gossip::Pool::start(SerfConfig::new("n1", tags, memberlist), options).await.unwrap().0
}

fn expected(datacenter: Option<&str>) -> Expected {
    Expected {
        datacenter: datacenter.map(str::to_owned),
        domain: "consul".to_owned(),
        node: None,
        verify_incoming: None,
        as_server: false,
        grpc_given: false,
        grpc_tls_given: false,
    }
}

/// Client with a key, an expected datacenter and a time limit.
struct Client<'c> {
    key: &'c [u8],
    datacenter: Option<&'c str>,
    timeout: Duration,
    /// Whether the port answers over TCP.
    expects_answer: bool,
}

const PLAIN: Client<'static> = Client { key: &[], datacenter: None, timeout: LONG, expects_answer: true };

impl Client<'_> {
    /// Findings about a port, once as one that a flag names, once as a default.
    async fn find(&self, pool: Pool, address: SocketAddr) -> [Vec<Finding>; 2] {
        let mut tester = Tester {
            ports: [pool, pool].map(|pool| PortToTest { pool, port: address.port(), given: true }),
            probe: Probe::new("", keyring(self.key)),
            key_given: !self.key.is_empty(),
            lists_members: self.datacenter.is_some(),
            timeout: self.timeout,
        };
        // One time limit covers the probes that get no answer and those that do. It grows until the machine is fast enough for the latter.
        let given = loop {
            let facts = tester.test_all(address.ip()).await.remove(0);
            if !self.was_cut_short(&facts) || tester.timeout >= LONG {
                break facts;
            }
            tester.timeout *= 4;
        };
        let default = GossipFacts { given: false, ..given.clone() };
        let expected = expected(self.datacenter);
        [given, default].map(|port| {
            let facts = Facts { gossip: vec![port], ..Facts::default() };
            findings(&View { facts: &facts, expected: &expected, readings: Vec::new() })
        })
    }

    /// Whether the time ran out on a step over TCP that the test expects to succeed.
    fn was_cut_short(&self, facts: &GossipFacts) -> bool {
        match facts.tcp {
            Heard::Unconnected(Unconnected::Late) => true,
            Heard::Silent => self.expects_answer,
            Heard::Reply(Reply::Ack) => self.datacenter.is_some() && facts.datacenters.is_empty(),
            _ => false,
        }
    }

    /// Checks the only finding: a problem if a flag names the port, and of severity `unasked` if none does.
    async fn check(&self, address: SocketAddr, cause: Cause, unasked: Severity, words: &str) {
        let [given, default] = self.find(Pool::Lan, address).await;
        let causes = |findings: &[Finding]| findings.iter().map(|one| (one.cause, one.severity)).collect::<Vec<_>>();
        assert_eq!(causes(&given), [(cause, Severity::Problem)], "{given:?}");
        assert_eq!(causes(&default), [(cause, unasked)], "{default:?}");
        let told = format!("{} -> {}", given[0].what, given[0].change);
        assert!(told.contains(words) && told.contains(&address.port().to_string()), "{told}");
    }
}

#[tokio::test]
async fn a_member_that_answers_is_well() {
    for (keys, key) in [(&[][..], &[][..]), (&[1], &[1]), (&[2, 1], &[2])] {
        let member = member(keys).await;
        for datacenter in [None, Some("dc1")] {
            let found = Client { key, datacenter, ..PLAIN }.find(Pool::Wan, member.address()).await;
            assert_eq!(found, [vec![], vec![]], "{keys:?} {key:?} {datacenter:?}");
        }
        assert_eq!((member.members().len(), member.troubles().len()), (1, 0), "nothing has changed there");
    }
}

#[tokio::test]
async fn keys_that_differ_are_told() {
    let (sealed, open, rotated) = (member(&[1]).await, member(&[]).await, member(&[2, 1]).await);
    let with = |key, timeout| Client { key, timeout, ..PLAIN };
    with(&[], LONG).check(sealed.address(), Cause::GossipEncrypted, Severity::Note, "--gossip-key").await;
    // Whoever gives a key wants to know that it is wrong.
    for (address, key, timeout, cause, words) in [
        (sealed.address(), &[2], SHORT, Cause::GossipOtherKey, "does not know the given key"),
        (rotated.address(), &[1], LONG, Cause::GossipOtherKey, "encrypts with a newer one"),
        (open.address(), &[1], LONG, Cause::GossipInClear, "has no key"),
    ] {
        with(key, timeout).check(address, cause, Severity::Problem, words).await;
    }
}

#[tokio::test]
async fn a_member_of_another_datacenter_is_told() {
    let member = member(&[]).await;
    let client = Client { datacenter: Some("dc2"), ..PLAIN };
    client.check(member.address(), Cause::GossipDatacenter, Severity::Warning, "members of dc1, and none of dc2").await;
}

/// Port that passes TCP on to a member and drops every packet.
async fn without_udp(member: SocketAddr) -> (SocketAddr, UdpSocket) {
    loop {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        // The port may be taken for UDP.
        let Ok(silent) = UdpSocket::bind(address).await else { continue };
        tokio::spawn(async move {
            while let Ok((mut from, _)) = listener.accept().await {
                let mut to = TcpStream::connect(member).await.unwrap();
                tokio::spawn(async move { copy_bidirectional(&mut from, &mut to).await });
            }
        });
        return (address, silent);
    }
}

#[tokio::test]
async fn lost_packets_are_told_from_a_member_that_is_gone() {
    let member = member(&[]).await;
    let (address, _silent) = without_udp(member.address()).await;
    let client = Client { timeout: SHORT, ..PLAIN };
    client.check(address, Cause::GossipNoUdp, Severity::Warning, "let UDP through").await;
    let [wan, _] = client.find(Pool::Wan, address).await;
    assert!(wan[0].change.contains("mesh gateways"), "{wan:?}");
    let [wan, _] = Client { datacenter: Some("dc2"), ..client }.find(Pool::Wan, address).await;
    assert_eq!(
        wan.iter().map(|one| one.cause).collect::<Vec<_>>(),
        [Cause::GossipDatacenter],
        "it explains the silence"
    );

    // Bound and not listening: connections are refused.
    let refusing = TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = refusing.local_addr().unwrap();
    PLAIN.check(address, Cause::GossipNotListening, Severity::Note, "ports.serf_lan").await;
}

/// Program that greets with these bytes. Then it reads, and closes at the end or at once.
async fn program(greeting: &'static [u8], closes: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut tcp, _)) = listener.accept().await {
            tcp.write_all(greeting).await.unwrap();
            if closes {
                tcp.shutdown().await.unwrap();
            }
            tokio::spawn(async move { copy(&mut tcp, &mut sink()).await });
        }
    });
    address
}

#[tokio::test]
async fn a_program_that_is_no_member_is_told() {
    let silent = Client { timeout: SHORT, expects_answer: false, ..PLAIN };
    for (client, greeting, closes, words) in [
        (&PLAIN, &b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], true, "another protocol: HTTP/1"),
        (&PLAIN, b"SSH-2.0-OpenSSH_9.2\r\n", false, "another protocol: SSH"),
        (&PLAIN, b"\x02\x82", true, r#"another protocol: "\x02\x82""#),
        (&PLAIN, b"", true, "closes the connection"),
        (&silent, b"", false, "does not answer a ping"),
    ] {
        let address = program(greeting, closes).await;
        client.check(address, Cause::GossipWrongPort, Severity::Note, words).await;
    }
}

/// Servers that were healthy before gossip was tested stay so: only a flag makes its faults problems.
#[test]
fn without_a_flag_no_answer_is_a_problem() {
    let unconnected = [Unconnected::Refused, Unconnected::Late, Unconnected::Other("no route to host".to_owned())];
    let replies = [Reply::Ack, Reply::Encrypted, Reply::OtherKey, Reply::InClear, Reply::Error("full".to_owned())];
    let all = unconnected.map(Heard::Unconnected).into_iter().chain(replies.map(Heard::Reply));
    let all: Vec<Heard> = all.chain([Heard::Closed, Heard::Silent, Heard::Other(vec![0])]).collect();
    let expected = expected(Some("dc1"));
    for tcp in &all {
        for udp in all.iter().cloned().map(Some).chain([None]) {
            let port = GossipFacts {
                pool: Pool::Lan,
                port: 8301,
                given: false,
                key_given: false,
                tcp: tcp.clone(),
                udp,
                datacenters: ["dc2".to_owned()].into(),
            };
            let facts = Facts { gossip: vec![port.clone()], ..Facts::default() };
            let found = findings(&View { facts: &facts, expected: &expected, readings: Vec::new() });
            assert!(
                !found.is_empty() && found.iter().all(|one| one.severity != Severity::Problem),
                "{port:?}: {found:?}"
            );
        }
    }
}
