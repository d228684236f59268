use super::*;
use crate::{Event, EventKind};

const CLIENT: &str = "10.0.0.9:40000";
const SERVER: &str = "10.0.0.1:8300";

/// A call of `Status.Ping` behind type byte 0.
const CALL: &[u8] = b"\x00\x82\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";

fn segment<'p>(to_server: bool, sequence: u32, flags: &str, payload: &'p [u8]) -> Segment<'p> {
    let (client, server): (SocketAddr, SocketAddr) = (CLIENT.parse().unwrap(), SERVER.parse().unwrap());
    let (from, to) = if to_server { (client, server) } else { (server, client) };
    let has = |flag| flags.contains(flag);
    Segment { from, to, sequence, syn: has('S'), ack: has('A'), fin: has('F'), rst: has('R'), payload, cut: 0 }
}

/// Events and notes for segments to the server, each with its sequence number.
fn told(segments: &[(u32, &str, &[u8])]) -> (Vec<Event>, Vec<String>) {
    let segments = segments.iter().map(|(sequence, flags, payload)| segment(true, *sequence, flags, payload));
    told_of(segments.collect())
}

fn told_of(segments: Vec<Segment<'_>>) -> (Vec<Event>, Vec<String>) {
    let (mut tcp, mut decoder, mut notes) = (Tcp::new(&[8300]), Decoder::default(), Vec::new());
    for (segment, number) in segments.into_iter().zip(0..) {
        tcp.packet(&mut decoder, Duration::from_millis(number), &Packet::Tcp(segment));
    }
    tcp.finish(&mut decoder, &mut |note| notes.push(note));
    decoder.finish();
    (std::iter::from_fn(|| decoder.next_event()).collect(), notes)
}

fn calls(events: &[Event]) -> usize {
    events.iter().filter(|event| matches!(event.what, EventKind::Call(_))).count()
}

#[test]
fn order_and_repetition_do_not_matter() {
    // Sequence numbers wrap around within the message.
    for isn in [0, 1000, u32::MAX, u32::MAX - 20] {
        let first = isn.wrapping_add(1);
        let at = |offset: u32| first.wrapping_add(offset);
        let whole = [(isn, "S", &[][..]), (first, "A", CALL), (at(CALL.len() as u32), "FA", &[])];
        let orders: [&[(u32, &str, &[u8])]; 3] = [
            &[(isn, "S", &[]), (at(20), "A", &CALL[20..]), (at(5), "A", &CALL[5..20]), (first, "A", &CALL[..5])],
            &[(isn, "S", &[]), (first, "A", &CALL[..9]), (first, "A", &CALL[..9]), (at(4), "A", &CALL[4..])],
            &[(isn, "S", &[]), (at(9), "A", &CALL[9..12]), (at(9), "A", &CALL[9..]), (first, "A", &CALL[..11])],
        ];
        for order in [&whole[..]].into_iter().chain(orders) {
            let (events, notes) = told(order);
            assert_eq!(calls(&events), 1, "{isn} {order:?}: {events:?}");
            assert!(notes.is_empty() && !events.iter().any(|event| matches!(event.what, EventKind::Lost { .. })));
        }
    }
}

#[test]
fn what_is_missing_is_told_with_its_size() {
    let (events, _) = told(&[(0, "S", &[]), (1, "A", &CALL[..9]), (1 + 13, "A", &CALL[13..])]);
    let lost: Vec<u64> = events
        .iter()
        .filter_map(|event| match event.what {
            EventKind::Lost { bytes } => Some(bytes),
            _ => None,
        })
        .collect();
    assert_eq!((lost.as_slice(), calls(&events)), (&[4][..], 0));
}

#[test]
fn what_is_held_has_a_bound() {
    let (mut tcp, mut decoder) = (Tcp::new(&[8300]), Decoder::default());
    tcp.segment(&mut decoder, Duration::ZERO, &segment(true, 0, "S", &[]));
    let piece = vec![0; 60_000];
    for number in 0..200u32 {
        tcp.segment(&mut decoder, Duration::ZERO, &segment(true, 100 + number * 60_000, "A", &piece));
        let held = tcp.open.values().flat_map(|open| &open.halves).map(|half| half.early_bytes).max();
        assert!(held <= Some(EARLY_BYTES_MAX + piece.len()));
    }
    let events: Vec<_> = std::iter::from_fn(|| decoder.next_event()).collect();
    assert!(events.iter().any(|event| matches!(event.what, EventKind::Lost { bytes: 99 })));
}

#[test]
fn the_same_two_ends_may_meet_again() {
    let (events, _) = told(&[(0, "S", &[]), (1, "A", CALL), (1, "R", &[]), (77, "S", &[]), (78, "A", CALL)]);
    assert_eq!(calls(&events), 2);
    let opened: Vec<_> = events.iter().filter(|event| matches!(event.what, EventKind::Opened { .. })).collect();
    assert_eq!(opened.iter().map(|event| event.conn.0).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn when_nothing_is_of_the_port_the_others_are_named() {
    let (mut tcp, mut decoder) = (Tcp::new(&[1]), Decoder::default());
    tcp.segment(&mut decoder, Duration::ZERO, &segment(true, 0, "S", &[]));
    let EmptyReason::Certain(why) = tcp.finish(&mut decoder, &mut |_| {}) else { panic!("it is sure") };
    assert!(why.contains("8300 (1 packet)") && why.contains("--port 8300"), "{why}");
}

/// Returns a yamux session of two calls. As in Consul's traffic, each frame header is in a separate segment.
fn framed() -> Vec<Vec<u8>> {
    let frame = |message: &[u8]| [&[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, message.len() as u8][..]].concat();
    vec![frame(&CALL[1..]), CALL[1..].to_vec(), frame(&CALL[1..]), CALL[1..].to_vec()]
}

#[test]
fn a_session_is_joined_wherever_the_recording_begins() {
    let all = framed().concat();
    for begin in 0..all.len() {
        // Try the bytes in their original segments, and further below as a single segment.
        let segments = framed().into_iter().scan(0, |at, segment| {
            let here = *at;
            *at += segment.len();
            Some((here, segment))
        });
        let rest: Vec<(u32, Vec<u8>)> = segments
            .filter(|(at, segment)| at + segment.len() > begin)
            .map(|(at, segment)| (at.max(begin) as u32, segment[begin.saturating_sub(at)..].to_vec()))
            .collect();
        let pieces: Vec<(u32, &str, &[u8])> = rest.iter().map(|(at, bytes)| (*at, "A", bytes.as_slice())).collect();
        // A call whose header is cut has no event; the next one is found by its frame.
        let first = HEADER + 1;
        let wanted = if begin < first { 2 } else { usize::from(begin < all.len() / 2 + first) };
        for pieces in [pieces, vec![(begin as u32, "A", &all[begin..])]] {
            let (events, _) = told(&pieces);
            assert_eq!(calls(&events), wanted, "from {begin} on: {events:#?}");
            assert!(!events.iter().any(|event| matches!(event.what, EventKind::Reply { .. })));
        }
    }
}

const HEADER: usize = 12;

#[test]
fn a_packet_that_is_cut_costs_its_message_and_not_those_after_it() {
    let mut session: Vec<Vec<u8>> = vec![vec![4]];
    session.extend(framed().chunks(2).map(<[Vec<u8>]>::concat));
    for kept in 0..session[1].len() {
        let mut sequence = 1;
        let segments = session.iter().enumerate().map(|(number, bytes)| {
            let kept = if number == 1 { kept } else { bytes.len() };
            let segment = Segment { cut: bytes.len() - kept, ..segment(true, sequence, "A", &bytes[..kept]) };
            sequence += bytes.len() as u32;
            segment
        });
        let (events, notes) = told_of([segment(true, 0, "S", &[])].into_iter().chain(segments).collect());
        // The method is known once its header is there.
        let header = CALL.len() - 2;
        assert_eq!(calls(&events), 1 + usize::from(kept >= HEADER + header), "{kept}: {events:#?}");
        assert!(notes.iter().any(|note| note.contains("tcpdump -s 0")), "{notes:?}");
        assert!(!events.iter().any(|event| matches!(event.what, EventKind::Trouble { .. })), "{kept}: {events:#?}");
    }
}

#[test]
fn who_opens_a_connection_is_the_client_whatever_the_port() {
    // Both ports are the server's, and the recording begins with a reply.
    let reply = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80";
    let swap = |of: Segment<'static>| Segment { from: of.to, to: of.from, ..of };
    let (events, _) = told_of(vec![segment(true, 9, "A", reply), swap(segment(true, 7, "A", &CALL[1..]))]);
    let told = events.iter().filter_map(|event| match event.what {
        EventKind::Call(_) => Some("call"),
        EventKind::Reply { .. } => Some("reply"),
        _ => None,
    });
    assert_eq!(told.collect::<Vec<_>>(), ["reply", "call"]);
}
