//! Random numbers that are the same for the same seed.

use std::time::{SystemTime, UNIX_EPOCH};

/// A random number generator (SplitMix64) with a fixed seed.
pub struct SeededRandom(u64);

impl SeededRandom {
    pub fn from_seed(seed: u64) -> Self {
        Self(seed)
    }

    /// Takes the seed from `PROTOCOL_TESTS_SEED`, and prints it to repeat the run. Without it the seed
    /// is fixed, so that an old fault does not fail a new change; the long scripts draw one.
    pub fn with_printed_seed(test: &str) -> Self {
        let seed = match std::env::var("PROTOCOL_TESTS_SEED") {
            Ok(given) => given.parse().expect("PROTOCOL_TESTS_SEED is a number"),
            Err(_) => 1,
        };
        println!("{test}: PROTOCOL_TESTS_SEED={seed}");
        Self(seed)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn number_below(&mut self, end: usize) -> usize {
        usize::try_from(self.next_u64() % end as u64).expect("it is below a usize")
    }

    pub fn number_between(&mut self, from: usize, end: usize) -> usize {
        from + self.number_below(end - from)
    }

    pub fn one_of<'a, T: ?Sized>(&mut self, choices: &[&'a T]) -> &'a T {
        choices[self.number_below(choices.len())]
    }
}

/// The part of the current time below a second, which differs from run to run.
pub(crate) fn clock_nanos() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::from(now.expect("the clock is past 1970").subsec_nanos())
}
