use std::{
    future::poll_fn,
    task::{Context, Poll, Waker},
    time::Duration,
};

use tokio::time::Instant;

use super::{Pace::*, *};

const MIB: usize = 1024 * 1024;

/// Returns a connection's messages on a server with tight memory and a reserve of 4 MiB, and the charge that makes the
/// memory tight.
fn tight() -> (PartialMessages<u8>, MemoryCharge) {
    let memory = Arc::new(RequestMemory::new(16 * MIB));
    (PartialMessages::new(&memory), memory.connection().charge(8 * MIB))
}

fn blocked(missing: usize) -> MessageProgress {
    MessageProgress { number: 0, arrived: 0, missing, has_window: false, method: None }
}

fn due(messages: &mut PartialMessages<u8>) -> Vec<u8> {
    messages.poll_due(&mut Context::from_waker(Waker::noop()))
}

async fn next_check(messages: &mut PartialMessages<u8>) {
    poll_fn(|cx| if messages.poll_due(cx).is_empty() { Poll::Pending } else { Poll::Ready(()) }).await;
}

#[tokio::test(start_paused = true)]
async fn reservations_of_one_size_class_are_granted_oldest_first_and_a_huge_message_gets_its_turn() {
    let (mut messages, charge) = tight();
    let nearly_whole = MessageProgress { arrived: 2 * MIB, ..blocked(MIB) };
    let paces = [(1, blocked(3 * MIB)), (2, blocked(4 * MIB)), (3, nearly_whole)]
        .map(|(stream, progress)| messages.pace(stream, progress));
    assert_eq!((paces, due(&mut messages)), ([Reserved, Held, Held], vec![1]));
    messages.end(1, 0);
    assert_eq!(due(&mut messages), [2]);
    assert_eq!([messages.pace(2, blocked(4 * MIB)), messages.pace(3, nearly_whole)], [Reserved, Held]);
    assert_eq!([4, 5].map(|stream| messages.pace(stream, blocked(usize::MAX))), [Reserved, Held]);
    drop(charge);
    assert_eq!(messages.pace(3, nearly_whole), Free);
}

#[tokio::test(start_paused = true)]
async fn smaller_messages_pass_a_full_reserve_within_the_share_of_their_class() {
    let (mut messages, _charge) = tight();
    assert_eq!([1, 2].map(|stream| messages.pace(stream, blocked(4 * MIB))), [Reserved, Held]);
    assert_eq!([3, 4].map(|stream| messages.pace(stream, blocked(MIB))), [Reserved, Held]);
    assert_eq!([5, 6, 7].map(|stream| messages.pace(stream, blocked(MIB / 16))), [Reserved, Reserved, Held]);
    messages.end(5, 0);
    assert_eq!(messages.pace(7, blocked(MIB / 16)), Reserved);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_outgrows_its_class_keeps_its_reservation_until_it_has_a_larger_one() {
    let (mut messages, _charge) = tight();
    let request = |missing| MessageProgress { method: Some(7), ..blocked(missing) };
    assert_eq!([messages.pace(1, request(4 * MIB)), messages.pace(2, request(MIB))], [Reserved, Reserved]);
    assert_eq!([messages.pace(2, request(3 * MIB)), messages.pace(3, request(MIB))], [Held, Held]);
    messages.end(1, 0);
    assert_eq!([messages.pace(2, request(3 * MIB)), messages.pace(3, request(MIB))], [Reserved, Reserved]);
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_in_the_layers_block_only_their_own_method() {
    let (mut messages, _charge) = tight();
    let request = |method| MessageProgress { method: Some(method), ..blocked(4 * MIB) };
    assert_eq!(messages.pace(1, request(7)), Reserved);
    let in_layers = messages.end(1, 3 * MIB);
    let paces = [messages.pace(2, request(7)), messages.pace(3, request(8)), messages.pace(4, blocked(4 * MIB))];
    assert_eq!(paces, [Held, Reserved, Reserved]);
    drop(in_layers);
    assert_eq!(messages.pace(2, request(7)), Reserved);
}

#[tokio::test(start_paused = true)]
async fn only_a_sender_with_window_stalls_and_only_while_memory_is_tight() {
    // Whether memory is tight, the sender has window, and another message moves; the seconds until the stall.
    let cases = [
        (true, true, false, Some(5)),
        (true, true, true, Some(30)),
        (true, false, false, None),
        (false, true, false, None),
    ];
    for (is_tight, has_window, is_busy, expected) in cases {
        let ((mut messages, charge), began) = (tight(), Instant::now());
        let _charge = is_tight.then_some(charge);
        let (silent, mut other) = (MessageProgress { has_window, ..blocked(MIB) }, blocked(4 * MIB));
        messages.pace(2, other);
        let mut stalled_after = None;
        while stalled_after.is_none() && began.elapsed() < Duration::from_secs(100) {
            other.arrived += if is_busy { RequestMemory::PROGRESS_BYTES } else { 0 };
            messages.pace(2, other);
            stalled_after = (messages.pace(1, silent) == Stalled).then(|| began.elapsed().as_secs());
            next_check(&mut messages).await;
        }
        assert_eq!(stalled_after, expected, "{is_tight} {has_window} {is_busy}");
    }
}

#[test]
fn a_full_server_refuses_only_the_connections_that_hold_much() {
    let memory = Arc::new(RequestMemory::new(16 * MIB));
    let [greedy, modest] = [(); 2].map(|()| memory.connection());
    let (mut much, little) = (greedy.charge(16 * MIB), modest.charge(1000));
    assert_eq!([greedy.refuses_calls(), modest.refuses_calls()], [true, false]);
    much.set(15 * MIB);
    assert!(!greedy.refuses_calls());
    drop((much, little));
    assert_eq!([memory.charged(), greedy.charged()], [0, 0]);
}
