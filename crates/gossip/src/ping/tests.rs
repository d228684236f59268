//! Probes of a [`Serf`] without sockets.
use std::net::SocketAddr;

use proptest::prelude::*;

use super::*;
use crate::{Config, Serf, SerfConfig, Tags, Transmit};

const ASKING: ([u8; 4], u16) = ([10, 0, 0, 9], 5000);

fn keyring(keys: &[u8]) -> Keyring {
    Keyring::new(keys.iter().map(|key| [*key; 32])).unwrap()
}

fn serf(memberlist: Config) -> Serf {
    let tags = Tags::from([("role".into(), "consul".into()), ("dc".into(), "dc1".into())]);
    Serf::new(SerfConfig::new("n1", tags, memberlist), ([10, 0, 0, 1], 8301).into(), 1, Instant::now()).unwrap()
}

fn over_udp(serf: &mut Serf, probe: &Probe) -> Option<Reply> {
    let from = SocketAddr::from(ASKING);
    serf.receive_packet(from, &probe.packet(), Instant::now());
    std::iter::from_fn(|| serf.poll_transmit()).find_map(|transmit| match transmit {
        Transmit::Packet { to, bytes, .. } if to == from => Some(probe.read_packet(&bytes)),
        _ => None,
    })
}

fn over_tcp(serf: &mut Serf, probe: &Probe, request: Vec<u8>) -> Reply {
    let now = Instant::now();
    probe.read_stream(serf.receive_stream(ASKING.into(), request, now).bytes, now)
}

#[test]
fn a_member_answers_those_who_encrypt_as_it_does() {
    let strict = |keys: &[u8]| Config { keyring: keyring(keys), ..Config::lan() };
    let (mut open, mut answers_in_clear) = (strict(&[1]), strict(&[1]));
    open.verify_incoming = false;
    answers_in_clear.verify_outgoing = false;
    for (case, pool, key, tcp, udp) in [
        ("both in clear", strict(&[]), &[][..], Reply::Ack, Some(Reply::Ack)),
        ("the same key", strict(&[1]), &[1], Reply::Ack, Some(Reply::Ack)),
        ("a key that is not the primary one", strict(&[2, 1]), &[1, 2], Reply::Ack, Some(Reply::Ack)),
        ("no key", strict(&[1]), &[], Reply::Encrypted, None),
        ("another key", strict(&[1]), &[2], Reply::OtherKey, None),
        ("a key for a pool without one", strict(&[]), &[1], Reply::InClear, None),
        ("takes gossip in clear", open.clone(), &[], Reply::Encrypted, Some(Reply::Encrypted)),
        ("sends gossip in clear", answers_in_clear.clone(), &[1], Reply::Ack, Some(Reply::Ack)),
        ("sends errors in clear: no key", answers_in_clear.clone(), &[], Reply::Encrypted, None),
        ("sends errors in clear: another key", answers_in_clear, &[2], Reply::OtherKey, None),
    ] {
        let (mut serf, probe) = (serf(pool), Probe::new("", keyring(key)));
        assert_eq!(over_tcp(&mut serf, &probe, probe.stream()), tcp, "{case}");
        assert_eq!(over_udp(&mut serf, &probe), udp, "{case}");
    }
}

#[test]
fn members_are_listed_and_nobody_joins() {
    let mut serf = serf(Config::lan());
    let probe = Probe::new("asking.dc1", Keyring::default());
    let Reply::Members(members) = over_tcp(&mut serf, &probe, probe.members_request()) else { panic!("a list") };
    let told: Vec<_> = members.iter().map(|member| (&*member.name, member.tag("dc"), member.status)).collect();
    assert_eq!(told, [("n1", "dc1", Status::Alive)]);
    assert_eq!((serf.members().count(), serf.troubles(Instant::now()).count()), (1, 0));
}

#[test]
fn a_list_is_read_up_to_its_bound() {
    let count = PROBED_MEMBERS_MAX + 1;
    let mut message = encode(Kind::PushPull, &PushPullHeader { nodes: count as i64, ..Default::default() });
    for _ in 0..count {
        crate::message::append(&mut message, &PushNode { addr: vec![10, 0, 0, 1].into(), ..Default::default() });
    }
    let Reply::Members(members) = Probe::default().read_stream(message, Instant::now()) else { panic!("a list") };
    assert_eq!(members.len(), PROBED_MEMBERS_MAX);
}

#[test]
fn an_answer_is_found_beside_gossip_and_only_if_it_is_to_this_ping() {
    let ack = |seq_no| Bytes::from(encode(Kind::Ack, &Ack { seq_no, ..Ack::default() }));
    let gossip = Bytes::from_static(&[Kind::User as u8, 1, 2, 3]);
    let read = |message: Vec<u8>| Probe::default().read_packet(&message);
    let joined = packet::compound(&[gossip.clone(), ack(NUMBER)]);
    assert_eq!(read(joined.clone()), Reply::Ack);
    assert_eq!(read(packet::compress(&joined)), Reply::Ack);
    assert_eq!(read(ack(NUMBER + 1).to_vec()), Reply::Foreign);
    assert_eq!(read(packet::compound(&[gossip])), Reply::Foreign);
    assert_eq!(read(b"HTTP/1.1 400 Bad Request\r\n".to_vec()), Reply::Foreign);
}

proptest! {
    #[test]
    fn any_bytes_are_read(bytes: Vec<u8>, encrypted: bool) {
        let probe = Probe::new("", keyring(if encrypted { &[1] } else { &[] }));
        for start in [&[][..], &[Kind::Ack as u8], &[Kind::PushPull as u8], &[Kind::Compound as u8], &[Kind::Error as u8]] {
            let bytes = [start, &bytes].concat();
            let _ = probe.read_packet(&bytes);
            let _ = probe.read_stream(bytes, Instant::now());
        }
    }
}
