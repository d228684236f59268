//! Seeds for the thread's generator of `fastrand`, from which clients take the seeds of their balancers and backoffs.
use std::{cell::Cell, env, thread};

thread_local! {
    static IS_SEEDED: Cell<bool> = const { Cell::new(false) };
}

/// Seeds this thread's generator, for a test that chooses its own seeds.
pub fn seed(seed: u64) {
    fastrand::seed(seed);
    IS_SEEDED.set(true);
}

/// Seeds this thread's generator from the test's name and `PROCONSUL_SEED`, unless it has a seed. Fixtures call it.
///
/// Tests get different seeds because `tempfile` takes its names from the same generator.
pub fn ensure_seeded() {
    if !IS_SEEDED.get() {
        let text = env::var("PROCONSUL_SEED").unwrap_or_default() + thread::current().name().unwrap_or_default();
        seed(text.bytes().fold(0, |hash: u64, byte| hash.wrapping_mul(31).wrapping_add(byte.into())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_repeat_and_a_second_fixture_continues_the_sequence() {
        let draw = |()| {
            ensure_seeded();
            fastrand::u64(..)
        };
        let [first, second] = [(); 2].map(|()| thread::spawn(move || [(); 2].map(draw)).join().unwrap());
        assert!(first == second && first[0] != first[1]);
        seed(7);
        assert_eq!(draw(()), fastrand::Rng::with_seed(7).u64(..));
    }
}
