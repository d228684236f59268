//! Network coordinates, whose distances estimate round-trip times.
//!
//! Source: serf 0.10.1, `coordinate`.
use std::time::Duration;

/// Length of [`vec`](Coordinate::vec).
pub const DIMENSIONS: usize = 8;
/// The [`error`](Coordinate::error) of an unknown place.
pub const ERROR_MAX: f64 = 1.5;
/// Values below this count as zero, in seconds.
pub const ZERO: f64 = 1.0e-6;
const HEIGHT_MIN: f64 = 10.0e-6;

/// Place of a member in a space whose distances are round-trip times in seconds.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "wire", derive(proconsul_msgpack::Wire))]
pub struct Coordinate {
    /// Position in the Euclidean part of the space.
    pub vec: Vec<f64>,
    /// Confidence: 0 is sure, 1.5 is unknown.
    pub error: f64,
    /// Correction of all distances, in seconds.
    pub adjustment: f64,
    /// Part of each distance that does not depend on the direction, in seconds.
    pub height: f64,
}

impl Coordinate {
    /// Coordinate of a member that knows nothing yet.
    pub fn origin() -> Self {
        Self { vec: vec![0.0; DIMENSIONS], error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN }
    }

    /// Estimated round-trip time to `other`. `None`: they have different numbers of dimensions, or invalid values.
    pub fn distance(&self, other: &Self) -> Option<Duration> {
        if self.vec.len() != other.vec.len() {
            return None;
        }
        Duration::try_from_secs_f64(self.distance_seconds(other)).ok()
    }
}

/// The arithmetic by which gossip updates a coordinate.
pub trait CoordinateMath {
    /// Returns whether it has the right number of dimensions, and only finite values.
    fn is_valid(&self) -> bool;

    /// Distance to `other` in seconds, without the adjustments.
    fn raw_distance(&self, other: &Self) -> f64;

    /// Distance to `other` in seconds.
    fn distance_seconds(&self, other: &Self) -> f64;

    /// Moves away from `other` by `force`, or towards it if that is negative. `random` gives numbers from 0 to 1.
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
            // Two members at the same place part in a random direction.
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
