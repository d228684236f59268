//! Property tests: arbitrary frames, split into reads of arbitrary size.
use proptest::{collection::vec, prelude::*};

use super::*;

/// Frame whose stream is chosen when it is sent.
#[derive(Clone, Debug)]
enum Step {
    Open { ends_stream: bool, split_at: usize },
    Data { back: u32, bytes: usize, padding: u8, ends_stream: bool },
    Cancel { back: u32 },
    Update { back: Option<u32>, increment: u32 },
    InitialWindow(u32),
    Any { kind: u8, flags: u8, back: u32, payload: Vec<u8> },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (any::<bool>(), 0..20usize).prop_map(|(ends_stream, split_at)| Step::Open { ends_stream, split_at }),
        30 => (0..3u32, 0..300usize, any::<u8>(), any::<bool>())
            .prop_map(|(back, bytes, padding, ends_stream)| Step::Data { back, bytes, padding, ends_stream }),
        5 => (0..3u32).prop_map(|back| Step::Cancel { back }),
        20 => (prop::option::of(0..3u32), 1..40_000u32).prop_map(|(back, increment)| Step::Update { back, increment }),
        10 => (0..70_000u32).prop_map(Step::InitialWindow),
        2 => (0..11u8, any::<u8>(), 0..3u32, vec(any::<u8>(), 0..10))
            .prop_map(|(kind, flags, back, payload)| Step::Any { kind, flags, back, payload }),
    ]
}

/// Encodes a step. `last` is the newest stream, and `back` counts from it.
fn encode(step: &Step, last: &mut u32) -> Vec<u8> {
    let newest = *last;
    let stream = |back: u32| newest.saturating_sub(2 * back).max(1);
    match *step {
        Step::Open { ends_stream, split_at } => {
            *last += 2;
            let block = block("/a/b");
            let (first, rest) = block.split_at(split_at);
            [frame(HEADERS, ends_stream.into(), *last, first), frame(CONTINUATION, END_HEADERS, *last, rest)].concat()
        }
        Step::Data { back, bytes, padding, ends_stream } => {
            let payload = [vec![padding], vec![7; bytes], vec![0; padding.into()]].concat();
            frame(DATA, PADDED | u8::from(ends_stream), stream(back), &payload)
        }
        Step::Cancel { back } => cancel(stream(back)),
        Step::Update { back, increment } => window_update(back.map_or(0, stream), increment),
        Step::InitialWindow(bytes) => settings(&[(INITIAL_WINDOW_SIZE, bytes)]),
        Step::Any { kind, flags, back, ref payload } => frame(kind, flags, stream(back), payload),
    }
}

/// Sends the steps in pieces of `cut` bytes. After each group of steps the server sends all that its windows allow.
fn run(groups: &[Vec<Step>], cut: usize) -> (Vec<Sent>, Vec<String>, Result<(), Violation>) {
    let (mut peer, mut last, endless) = (Peer::new(&[]), 1, Bytes::from(vec![0; 20_000]));
    peer.open(1);
    let mut sent = Vec::new();
    let result = groups.iter().try_for_each(|group| {
        let bytes: Vec<u8> = group.iter().flat_map(|step| encode(step, &mut last)).collect();
        bytes.chunks(cut).try_for_each(|piece| peer.try_send(piece))?;
        while let Some(request) = peer.session.next_request() {
            peer.events.push(format!("{request:?}"));
            peer.session.send_data(request.stream, &mut endless.clone());
        }
        while let Some(stream) = peer.session.next_sender() {
            peer.session.send_data(stream, &mut endless.clone());
        }
        sent.extend(peer.frames());
        let session = &peer.session;
        let unread = session.streams.values().map(|stream| stream.receive_window.unread).sum::<u32>();
        assert_eq!(session.receive_window.unread, unread);
        let is_stuck = |stream: &Stream| stream.send_window.is_blocked_with_room();
        assert!(!session.streams.values().any(is_stuck));
        Ok(())
    });
    sent.extend(peer.frames());
    (sent, peer.events, result)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn where_a_read_ends_does_not_matter(groups in vec(vec(step(), 1..6), 1..12), cut in 1..40usize) {
        prop_assert!(run(&groups, cut) == run(&groups, usize::MAX));
    }
}
