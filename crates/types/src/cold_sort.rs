//! Stable sorts that share one copy of the algorithm.
//!
//! The standard library compiles its sort again for every element type and every closure, about 7 KB of optimized code each time.
//! These sorts order a list of indexes through a trait object and then swap the elements into place. That costs two allocations
//! and an indirect call for each comparison, so frequent calls should use the standard sorts.
use std::cmp::Ordering;

/// Sorts for code that runs rarely. Each has the result of the standard stable sort with the same suffix.
pub trait ColdSort<T> {
    /// Sorts as [`slice::sort`] does.
    fn cold_sort(&mut self)
    where
        T: Ord;

    /// Sorts as [`slice::sort_by`] does.
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts as [`slice::sort_by_key`] does.
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }

    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let mut places = sorted_places(self.len(), &mut |left, right| compare(&self[left], &self[right]));
        permute(&mut places, &mut |left, right| self.swap(left, right));
    }

    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.cold_sort_by(|left, right| key(left).cmp(&key(right)));
    }
}

/// Returns, for the index of each element, the index that the element has after sorting.
#[inline(never)]
fn sorted_places(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|left, right| compare(*left, *right));
    let mut places = vec![0; len];
    for (place, index) in order.into_iter().enumerate() {
        places[index] = place;
    }
    places
}

/// Moves every element to its place. Each swap puts one element there for good, so there are fewer swaps than elements.
#[inline(never)]
fn permute(places: &mut [usize], swap: &mut dyn FnMut(usize, usize)) {
    for index in 0..places.len() {
        while places[index] != index {
            let place = places[index];
            swap(index, place);
            places.swap(index, place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_sorted_as_by_the_standard_stable_sort() {
        for len in 0..=6 {
            for digits in 0..4_u32.pow(len) {
                let mut ours: Vec<_> = (0..len).map(|at| (digits / 4_u32.pow(at) % 4, at)).collect();
                let mut expected = ours.clone();
                ours.cold_sort_by_key(|(key, _)| *key);
                expected.sort_by_key(|(key, _)| *key);
                assert_eq!(ours, expected);
                ours.reverse();
                ours.cold_sort();
                assert_eq!(ours, expected);
            }
        }
    }
}
