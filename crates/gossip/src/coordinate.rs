//! Network coordinates, which estimate the round-trip time between any two members from the durations of probes. The
//! algorithm is Vivaldi (Dabek, Cox, Kaashoek and Morris, 2004).
//!
//! Source: serf 0.10.1, `coordinate`.
use std::time::Duration;

use fastrand::Rng;
pub use proconsul_members::Coordinate;
use proconsul_members::internal::{CoordinateMath, DIMENSIONS, ERROR_MAX, ZERO};

/// Vivaldi's `c_e`: the largest weight of one probe in the moving average of the error.
const ERROR_SHARE: f64 = 0.25;
/// Vivaldi's `c_c`: the largest fraction of the estimation error by which one probe moves the coordinate.
const MOVE_SHARE: f64 = 0.25;
const ADJUSTMENT_SAMPLES: usize = 20;
/// Number of recent round-trip times for each member. Their median is used, which filters out spikes.
const LATENCY_SAMPLES: usize = 3;
/// Keeps Vivaldi network coordinates from drifting: each update pulls a coordinate towards zero by `(distance / GRAVITY)²` seconds.
const GRAVITY: f64 = 150.0;
/// The maximum round-trip time that is accepted as a sample for the network coordinate.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(10);

/// The latest round-trip times to a member in seconds, oldest first. Slots without a sample are 0.
pub(crate) type Latencies = [f32; LATENCY_SAMPLES];

/// Coordinate and latencies of another member. There is one for each member, so it saves memory with `f32`, which is
/// still accurate to a nanosecond at ten milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct MemberCoordinate {
    vec: [f32; DIMENSIONS],
    error: f32,
    adjustment: f32,
    height: f32,
    latencies: Latencies,
}

impl MemberCoordinate {
    pub(crate) fn new(coordinate: &Coordinate, latencies: Latencies) -> Self {
        let mut vec = [0.0; DIMENSIONS];
        for (to, from) in vec.iter_mut().zip(&coordinate.vec) {
            *to = *from as f32;
        }
        let [error, adjustment, height] =
            [coordinate.error, coordinate.adjustment, coordinate.height].map(|value| value as f32);
        Self { vec, error, adjustment, height, latencies }
    }

    pub(crate) fn latencies(&self) -> Latencies {
        self.latencies
    }

    pub(crate) fn coordinate(&self) -> Coordinate {
        let [error, adjustment, height] = [self.error, self.adjustment, self.height].map(f64::from);
        Coordinate { vec: self.vec.map(f64::from).to_vec(), error, adjustment, height }
    }
}

/// This member's coordinate, and the state for updating it.
#[derive(Debug)]
pub(crate) struct Vivaldi {
    own: Coordinate,
    adjustments: [f64; ADJUSTMENT_SAMPLES],
    next_adjustment: usize,
    resets: u64,
}

impl Vivaldi {
    pub(crate) fn new() -> Self {
        Self { own: Coordinate::origin(), adjustments: [0.0; ADJUSTMENT_SAMPLES], next_adjustment: 0, resets: 0 }
    }

    pub(crate) fn own(&self) -> &Coordinate {
        &self.own
    }

    /// Number of times that the coordinate became invalid and was reset.
    pub(crate) fn resets(&self) -> u64 {
        self.resets
    }

    /// Updates this member's coordinate from a probe of another member, whose earlier round-trip times are `latencies`.
    /// Returns those times with the new one added, or `None` if the member's coordinate or the round-trip time is
    /// invalid.
    pub(crate) fn learn(
        &mut self,
        latencies: Latencies,
        other: &Coordinate,
        round_trip: Duration,
        random: &mut Rng,
    ) -> Option<Latencies> {
        if !other.is_valid() || round_trip > ROUND_TRIP_MAX {
            return None;
        }
        let mut latencies = latencies;
        latencies.rotate_left(1);
        latencies[LATENCY_SAMPLES - 1] = round_trip.as_secs_f32().max(f32::MIN_POSITIVE);
        let seconds = median(latencies);
        self.settle(other, seconds.max(ZERO), random);
        self.adjust(other, seconds);
        let origin = Coordinate::origin();
        let pull = -(origin.distance_seconds(&self.own) / GRAVITY).powi(2);
        self.own.push(pull, &origin, || random.f64());
        if !self.own.is_valid() {
            self.resets += 1;
            self.own = origin;
        }
        Some(latencies)
    }

    fn settle(&mut self, other: &Coordinate, seconds: f64, random: &mut Rng) {
        let distance = self.own.distance_seconds(other);
        let wrongness = (distance - seconds).abs() / seconds;
        let weight = self.own.error / (self.own.error + other.error).max(ZERO);
        let share = ERROR_SHARE * weight;
        self.own.error = (share * wrongness + self.own.error * (1.0 - share)).min(ERROR_MAX);
        self.own.push(MOVE_SHARE * weight * (seconds - distance), other, || random.f64());
    }

    fn adjust(&mut self, other: &Coordinate, seconds: f64) {
        self.adjustments[self.next_adjustment] = seconds - self.own.raw_distance(other);
        self.next_adjustment = (self.next_adjustment + 1) % ADJUSTMENT_SAMPLES;
        self.own.adjustment = self.adjustments.iter().sum::<f64>() / (2.0 * ADJUSTMENT_SAMPLES as f64);
    }
}

fn median(latencies: Latencies) -> f64 {
    let mut sorted = latencies;
    sorted.sort_by(f32::total_cmp);
    let missing = sorted.iter().filter(|latency| **latency == 0.0).count();
    sorted[missing + (LATENCY_SAMPLES - missing) / 2].into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Members on a line, 10 ms apart: their estimates approach the true times.
    #[test]
    fn distances_approach_the_round_trip_times() {
        let mut random = Rng::with_seed(7);
        let mut members: Vec<Vivaldi> = (0..10).map(|_| Vivaldi::new()).collect();
        let mut latencies = [[Latencies::default(); 10]; 10];
        let truth = |one: usize, other: usize| Duration::from_millis(10) * one.abs_diff(other) as u32;
        for _ in 0..2000 {
            for one in 0..members.len() {
                let other = (one + random.usize(1..members.len())) % members.len();
                let there = members[other].own().clone();
                let known = &mut latencies[one][other];
                *known = members[one].learn(*known, &there, truth(one, other), &mut random).unwrap();
            }
        }
        for (one, other) in [(0, 9), (2, 5), (4, 3)] {
            let estimate = members[one].own().distance(members[other].own()).unwrap().as_secs_f64();
            let error = (estimate / truth(one, other).as_secs_f64() - 1.0).abs();
            assert!(error < 0.1, "{one} to {other}: {estimate}");
        }
    }

    /// The coordinates match Serf's, except for rounding: latencies are stored here in single precision.
    #[test]
    fn a_member_learns_from_its_probes_as_serfs_members_do() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/router.jsonl");
        let text = std::fs::read_to_string(path).expect("the recordings are part of the repository");
        let facts = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("a fact a line"));
        let coordinate = |from: &serde_json::Value| {
            let number = |name: &str| from[name].as_f64().expect("a number");
            let vec = from["vec"].as_array().expect("a list").iter().map(|value| value.as_f64().expect("a number"));
            let (error, adjustment, height) = (number("error"), number("adjustment"), number("height"));
            Coordinate { vec: vec.collect(), error, adjustment, height }
        };
        let mut steps = 0;
        for fact in facts.filter(|fact| fact["kind"] == "vivaldi") {
            let (mut vivaldi, mut latencies, mut random) = (Vivaldi::new(), BTreeMap::new(), Rng::with_seed(7));
            for step in fact["steps"].as_array().expect("steps") {
                let known = latencies.entry(step["peer"].as_str().expect("a name")).or_insert([0.0; LATENCY_SAMPLES]);
                let round_trip = Duration::from_secs_f64(step["rtt_seconds"].as_f64().expect("a number"));
                *known =
                    vivaldi.learn(*known, &coordinate(&step["other"]), round_trip, &mut random).expect("it is valid");
                let (ours, recorded) = (vivaldi.own(), coordinate(&step["coordinate"]));
                let values = |at: &Coordinate| [&at.vec[..], &[at.error, at.adjustment, at.height]].concat();
                for (ours, recorded) in values(ours).iter().zip(values(&recorded)) {
                    assert!((ours - recorded).abs() < 1e-6, "{ours} in place of {recorded}: {step}");
                }
                steps += 1;
            }
        }
        assert!(steps > 100, "{steps}");
    }

    #[test]
    fn the_median_of_the_last_latencies_counts() {
        for (latencies, expected) in [([0.0, 0.0, 3.0], 3.0), ([0.0, 3.0, 1.0], 3.0), ([3.0, 1.0, 2.0], 2.0)] {
            assert_eq!(median(latencies), expected, "{latencies:?}");
        }
    }

    #[test]
    fn a_coordinate_is_kept_in_single_precision() {
        let coordinate = Coordinate { vec: vec![0.25; DIMENSIONS], error: 0.5, adjustment: -0.125, height: 0.01 };
        let kept = MemberCoordinate::new(&coordinate, [0.0; 3]).coordinate();
        assert!((kept.height - coordinate.height).abs() < 1e-9);
        assert_eq!(Coordinate { height: coordinate.height, ..kept }, coordinate);
    }

    #[test]
    fn invalid_coordinates_change_nothing() {
        let mut random = Rng::with_seed(7);
        let mut vivaldi = Vivaldi::new();
        let invalid = [
            Coordinate::default(),
            Coordinate { error: f64::NAN, ..Coordinate::origin() },
            Coordinate { vec: vec![f64::INFINITY; DIMENSIONS], ..Coordinate::origin() },
        ];
        for other in invalid {
            assert_eq!(vivaldi.learn([0.0; 3], &other, Duration::from_millis(1), &mut random), None);
        }
        assert_eq!(vivaldi.learn([0.0; 3], &Coordinate::origin(), Duration::from_secs(11), &mut random), None);
        assert_eq!(*vivaldi.own(), Coordinate::origin());
        assert_eq!(Coordinate::origin().distance(&Coordinate::default()), None);
    }
}
