use std::time::{Duration, Instant};

use proptest::{collection::vec, prelude::*, sample::select};

use crate::*;

const KIB: u32 = 1024;
const INITIAL: u32 = 256 * KIB;
const ROUND_TRIP: Duration = Duration::from_millis(100);
const STREAMS: usize = 12;

/// A receiver that sends a window update whenever half of a window has been consumed.
struct Receiver {
    windows: ReceiveWindows,
    outstanding: [u32; STREAMS],
    unread: usize,
    allowance: usize,
    is_reply: bool,
    least: u32,
    is_used_up: bool,
    now: Instant,
}

impl Receiver {
    fn new() -> Self {
        let mut windows = ReceiveWindows::default();
        windows.observe_round_trip(ROUND_TRIP);
        let outstanding = [INITIAL; STREAMS];
        Self {
            windows,
            outstanding,
            unread: 0,
            allowance: usize::MAX,
            is_reply: false,
            least: 0,
            is_used_up: false,
            now: Instant::now(),
        }
    }

    /// Reads up to `bytes` after a pause, and returns the window's size.
    fn read(&mut self, stream: u32, bytes: u32, pause: Duration) -> u32 {
        self.now += pause;
        let Self { unread, allowance, is_reply, is_used_up, least, now, .. } = *self;
        let left = &mut self.outstanding[stream as usize];
        let (initial, outstanding) = (INITIAL, left.saturating_sub(bytes));
        if let Some(bytes) = self.windows.measurable(*left - outstanding, outstanding, is_reply) {
            let progress = ReaderProgress {
                stream,
                bytes,
                initial,
                outstanding,
                unread,
                allowance,
                is_reply,
                is_used_up,
                least,
                now,
            };
            self.windows.record(progress);
        }
        let size = self.windows.size(stream, INITIAL);
        *left = if outstanding <= size / 2 { size } else { outstanding };
        size
    }

    /// Reads `rate` bytes in each of 30 round trips, and returns the window's size.
    fn read_at(&mut self, stream: u32, rate: u32) -> u32 {
        (0..3000).fold(0, |_, _| self.read(stream, rate / 100, ROUND_TRIP / 100))
    }

    fn growth(&self) -> usize {
        (0..STREAMS as u32).map(|stream| (self.windows.size(stream, INITIAL) - INITIAL) as usize).sum()
    }
}

#[test]
fn a_sender_that_sends_half_a_window_in_each_round_trip_gets_a_larger_window() {
    let mut receiver = Receiver::new();
    let size = (0..12).fold(INITIAL, |size, _| receiver.read(0, size / 2, ROUND_TRIP * 11 / 10));
    assert_eq!(size, WINDOW_BYTES_MAX);
}

#[test]
fn small_calls_short_links_and_unknown_links_are_not_measured() {
    let mut windows = ReceiveWindows::default();
    assert_eq!(windows.measurable(INITIAL, 0, false), None);
    windows.observe_round_trip(ROUND_TRIP);
    assert_eq!(windows.measurable(INITIAL, 0, false), Some(INITIAL));
    assert_eq!(windows.measurable(16_000, INITIAL - 16_000, false), None);
    windows.observe_round_trip(Duration::from_micros(100));
    assert_eq!(windows.measurable(INITIAL, 0, false), None);
}

#[test]
fn on_a_short_link_only_a_fast_reply_gets_a_larger_window() {
    for (micros_per_window, grows) in [(100, true), (10_000, false)] {
        let mut receiver = Receiver { is_reply: true, ..Receiver::new() };
        receiver.windows.observe_round_trip(Duration::from_micros(20));
        let size = (0..8).fold(0, |_, _| receiver.read(0, INITIAL / 4, Duration::from_micros(micros_per_window / 4)));
        assert_eq!(size > INITIAL, grows);
    }
}

#[test]
fn a_slow_reader_loses_its_growth_and_only_a_slow_reply_makes_the_connection_forget() {
    for (is_reply, remembered) in [(false, REMEMBERED_BYTES_MAX), (true, INITIAL)] {
        let mut receiver = Receiver { is_reply, ..Receiver::new() };
        assert!(receiver.read_at(0, 2048 * KIB) > REMEMBERED_BYTES_MAX);
        assert_eq!(receiver.windows.remembered(INITIAL, BUDGET_BYTES), INITIAL);
        receiver.read_at(0, 20 * KIB);
        assert_eq!(receiver.read_at(0, 20 * KIB), INITIAL);
        assert_eq!(receiver.windows.remembered(INITIAL, 0), remembered);
    }
}

#[test]
fn a_reply_begins_with_the_window_that_the_link_has_filled_in_one_round_trip() {
    let mut receiver = Receiver { is_reply: true, ..Receiver::new() };
    receiver.read_at(0, 20_000 * KIB);
    for (what, carried_kib, expected_kib) in [
        ("the link limits the reply", 1000, 1200..=1300),
        ("TCP starts slowly", 100, 1200..=1300),
        ("the link is narrower", 500, 700..=800),
        ("the window limits the reply", 2000, 2200..=2300),
        ("the link is very wide", 20_000, 4096..=4096),
    ] {
        receiver.windows.finish(0);
        let granted = receiver.windows.remembered(INITIAL, 0);
        receiver.outstanding[0] = granted;
        // No window update arrives within the first round trip.
        for _ in 0..(granted * 100 / (carried_kib * KIB)).min(100) {
            receiver.read(0, carried_kib * KIB / 100, ROUND_TRIP / 100);
        }
        receiver.read(0, 32 * KIB, ROUND_TRIP);
        let remembered_kib = receiver.windows.remembered(INITIAL, 0) / KIB;
        assert!(expected_kib.contains(&remembered_kib), "{what}: {remembered_kib}");
    }
}

#[test]
fn a_window_that_has_limited_its_sender_has_the_least_size_at_any_rate_while_memory_is_ample() {
    const LEAST: u32 = 1024 * KIB;
    for (rates, is_used_up, allowance, expected) in [
        ([20, 20], true, usize::MAX, LEAST),
        ([2048, 20], false, usize::MAX, LEAST),
        ([20, 20], false, usize::MAX, INITIAL),
        ([20, 20], true, 30 << 20, INITIAL),
        // Less than the initial window is read.
        ([4, 4], true, usize::MAX, INITIAL),
    ] {
        let mut receiver = Receiver { least: LEAST, is_used_up, allowance, ..Receiver::new() };
        assert_eq!(rates.map(|rate| receiver.read_at(0, rate * KIB))[1], expected, "{rates:?}, {is_used_up}");
    }
}

#[test]
fn idle_streams_return_their_growth_to_the_budget() {
    let mut receiver = Receiver::new();
    for stream in 0..STREAMS as u32 {
        assert_eq!(receiver.read_at(stream, 10_000 * KIB), WINDOW_BYTES_MAX);
    }
}

proptest! {
    #[test]
    fn a_window_settles_at_a_few_round_trips_of_its_readers_rate(rate in prop_oneof![KIB..INITIAL, INITIAL..10_000 * KIB]) {
        let [least, most] = [2, 5].map(|round_trips| (rate * round_trips).clamp(INITIAL, WINDOW_BYTES_MAX));
        let size = Receiver::new().read_at(0, rate);
        prop_assert!((least..=most).contains(&size), "{size}");
        prop_assert!(size == INITIAL || rate > INITIAL / 3);
    }

    #[test]
    fn growth_stays_within_the_budget_and_the_allowance_and_is_all_returned(
        allowance in select(vec![0, 1 << 20, 40 << 20, usize::MAX]),
        least in select(vec![0, 1024 * KIB]),
        steps in vec((0..STREAMS as u32, 0..8000 * KIB, select(vec![0, 0, 0, 1, 10, 300]), 0..80usize, 0..30), 0..300),
    ) {
        let mut receiver = Receiver { allowance, least, is_used_up: true, ..Receiver::new() };
        for (stream, bytes, millis, unread_mib, finishes) in steps {
            receiver.unread = unread_mib << 20;
            let before = receiver.growth();
            let size = receiver.read(stream, bytes, Duration::from_millis(millis));
            prop_assert!((INITIAL..=WINDOW_BYTES_MAX).contains(&size));
            prop_assert!(receiver.growth() <= before.max(BUDGET_BYTES.saturating_sub(receiver.unread)));
            let credit: u32 = receiver.outstanding.iter().map(|bytes| bytes.saturating_sub(INITIAL)).sum();
            prop_assert!((credit as usize..=allowance).contains(&receiver.windows.promised()));
            if finishes == 0 {
                receiver.windows.finish(stream);
                receiver.outstanding[stream as usize] = INITIAL;
            }
        }
        (0..STREAMS as u32).for_each(|stream| receiver.windows.finish(stream));
        prop_assert_eq!((receiver.growth(), receiver.windows.promised()), (0, 0));
    }
}
