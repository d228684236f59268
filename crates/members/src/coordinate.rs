//! Network coordinates (the Vivaldi algorithm). The distance between the coordinates of two cluster members estimates the round-trip time
//! between them.
//!
//! Source: serf 0.10.1, `coordinate`.
use std::time::Duration;

/// The number of dimensions of a network coordinate, which is the length of [`vec`](Coordinate::vec).
pub const DIMENSIONS: usize = 8;
/// The maximum [`error`](Coordinate::error) of a network coordinate. A new coordinate starts with it, because its position is unknown.
pub const ERROR_MAX: f64 = 1.5;
/// Distances between network coordinates up to this value, in seconds, are treated as zero.
pub const ZERO: f64 = 1.0e-6;
const HEIGHT_MIN: f64 = 10.0e-6;

/// A cluster member's network coordinate: a position in a space in which distances estimate round-trip times in seconds.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "wire", derive(proconsul_msgpack::Wire))]
pub struct Coordinate {
    /// The member's position in Vivaldi's Euclidean space, in seconds. The distance between two positions is the basis of their round-trip
    /// estimate.
    pub vec: Vec<f64>,
    /// The estimated error of this coordinate, from 0 for full confidence to 1.5 for an unknown position.
    pub error: f64,
    /// An offset in seconds that is added to every distance from this coordinate, to correct the estimate.
    pub adjustment: f64,
    /// The latency of the member's own access link in seconds, which is added to every distance regardless of direction.
    pub height: f64,
}

impl Coordinate {
    /// Returns the initial coordinate of a member that has not measured any round-trip time: the origin, with the maximum error.
    pub fn origin() -> Self {
        Self { vec: vec![0.0; DIMENSIONS], error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN }
    }

    /// Returns the estimated round-trip time to `other`, or `None` if the coordinates have different numbers of dimensions or invalid
    /// values.
    pub fn distance(&self, other: &Self) -> Option<Duration> {
        if self.vec.len() != other.vec.len() {
            return None;
        }
        Duration::try_from_secs_f64(self.distance_seconds(other)).ok()
    }
}

/// The arithmetic on network coordinates that the gossip layer uses to update them from measured round-trip times.
pub trait CoordinateMath {
    /// Returns true if the coordinate has the expected number of dimensions, and only finite values.
    fn is_valid(&self) -> bool;

    /// Returns the Euclidean distance to `other` plus both heights, in seconds. It does not include the `adjustment` of either coordinate.
    fn raw_distance(&self, other: &Self) -> f64;

    /// Returns the estimated round-trip time to `other` in seconds. It includes the `adjustment` of both coordinates, unless the result
    /// would then not be positive.
    fn distance_seconds(&self, other: &Self) -> f64;

    /// Moves this coordinate away from `other` by `force` seconds, or towards it if `force` is negative. `random` returns numbers from 0 to
    /// 1, which choose the direction if both positions are equal.
    fn push(&mut self, force: f64, other: &Self, random: impl FnMut() -> f64);
}

impl CoordinateMath for Coordinate {
    fn is_valid(&self) -> bool {
        let rest = [self.error, self.adjustment, self.height];
        self.vec.len() == DIMENSIONS && self.vec.iter().chain(&rest).all(|value| value.is_finite())
    }

    fn raw_distance(&self, other: &Self) -> f64 {
        length(&difference(&self.vec, &other.vec)) + self.height + other.height
    }

    fn distance_seconds(&self, other: &Self) -> f64 {
        let distance = self.raw_distance(other);
        let adjusted = distance + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { distance }
    }

    fn push(&mut self, force: f64, other: &Self, mut random: impl FnMut() -> f64) {
        let mut direction = difference(&self.vec, &other.vec);
        let distance = length(&direction);
        if distance <= ZERO {
            // The two positions are equal and define no direction, so choose a random one.
            direction.fill_with(|| random() - 0.5);
        }
        let scale = force / length(&direction).max(ZERO);
        for (value, step) in self.vec.iter_mut().zip(&direction) {
            *value += step * scale;
        }
        if distance > ZERO {
            self.height = ((self.height + other.height) * force / distance + self.height).max(HEIGHT_MIN);
        }
    }
}

fn difference(one: &[f64], other: &[f64]) -> Vec<f64> {
    one.iter().zip(other).map(|(one, other)| one - other).collect()
}

fn length(vector: &[f64]) -> f64 {
    vector.iter().map(|value| value * value).sum::<f64>().sqrt()
}
