//! The loop and the byte mutations of the fuzz tests of parsers that read a client's bytes before
//! its login.
//!
//! A fuzz test has `fuzz` in its name. It runs a fixed number of cases from a fixed seed, unless
//! `scripts/fuzz` sets `BARNABAS_FUZZ_SECONDS` and `BARNABAS_FUZZ_SEED`.

use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;
use std::{env, thread};

use barnabas_os::clock;
use barnabas_os::random::TestRng;

const DEFAULT_SEED: u64 = 1;

/// The time that one case may take. Only a case that exceeds it in every attempt fails, since a busy
/// machine can delay any single one.
const CASE_TIME_MAX: Duration = Duration::from_secs(1);
const SLOW_CASE_ATTEMPTS: usize = 5;

/// Calls `case` `default_cases` times, or for `BARNABAS_FUZZ_SECONDS`. A case must depend only on
/// its generator, so that its seed repeats it. It fails if it panics or takes too long.
pub fn run(default_cases: u64, mut case: impl FnMut(&mut TestRng)) {
    let test = thread::current().name().unwrap_or("fuzz").to_owned();
    let first_seed = variable("BARNABAS_FUZZ_SEED").unwrap_or(DEFAULT_SEED);
    let seconds = variable("BARNABAS_FUZZ_SECONDS");
    let end = seconds.map(|seconds| clock::now() + Duration::from_secs(seconds));
    println!("{test}: seed {first_seed}");
    let mut cases = 0;
    while end.map_or(cases < default_cases, |end| clock::now() < end) {
        let seed = first_seed.wrapping_add(cases);
        let repeat = || format!("`BARNABAS_FUZZ_SEED={seed} scripts/fuzz 1` repeats it");
        let is_in_time = |_| {
            let start = clock::now();
            let result = panic::catch_unwind(AssertUnwindSafe(|| case(&mut TestRng(seed))));
            assert!(result.is_ok(), "case {cases} has failed: {}", repeat());
            clock::now() - start <= CASE_TIME_MAX
        };
        let is_bounded = (0..SLOW_CASE_ATTEMPTS).any(is_in_time);
        assert!(is_bounded, "case {cases} takes too long: {}", repeat());
        cases += 1;
    }
    println!("{test}: {cases} cases");
}

fn variable(name: &str) -> Option<u64> {
    let number = env::var(name).ok()?.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} is not a number")))
}

/// One of the items, which must not be empty.
pub fn pick<'a, T>(rng: &mut TestRng, items: &'a [T]) -> &'a T {
    &items[rng.next_below(items.len())]
}

/// A copy of `bytes` with one to four mutations. `words` are inserted or written over other bytes:
/// the separators and keywords of the format, which random bytes would seldom hit.
pub fn mutate(rng: &mut TestRng, bytes: &[u8], words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    loop_up_to(rng, 4, |rng| mutate_once(rng, &mut bytes, words));
    bytes
}

/// Mutates a text like a string of bytes. Bytes that are no longer UTF-8 become replacement
/// characters.
pub fn mutate_text(rng: &mut TestRng, text: &str, words: &[&str]) -> String {
    String::from_utf8_lossy(&mutate(rng, text.as_bytes(), words)).into_owned()
}

/// Calls `step` at least once and at most `times` times. Fewer calls are more likely, since an
/// input with a single fault gets furthest into a parser.
pub fn loop_up_to(rng: &mut TestRng, times: usize, mut step: impl FnMut(&mut TestRng)) {
    for _ in 0..times {
        step(rng);
        if rng.chance_one_in(2) {
            return;
        }
    }
}

fn mutate_once(rng: &mut TestRng, bytes: &mut Vec<u8>, words: &[impl AsRef<[u8]>]) {
    const EXTREMES: [u8; 8] = [0, 1, b'\n', 0x1b, 0x7f, 0x80, 0xfe, 0xff];
    let at = rng.next_below(bytes.len() + 1);
    let next = bytes.len().min(at + 1);
    let end = bytes.len().min(at + 1 + rng.next_below(32));
    let (replaced, new) = match rng.next_below(10) {
        0 => {
            let bit = 1 << rng.next_below(8);
            (at..next, vec![bytes.get(at).unwrap_or(&0) ^ bit])
        }
        1 => (at..next, vec![*pick(rng, &EXTREMES)]),
        2 => (at..end, Vec::new()),
        3 => (at..bytes.len(), Vec::new()),
        4 => {
            let to = rng.next_below(bytes.len() + 1);
            (to..to, bytes[at..end].to_vec())
        }
        // A long repetition shows work that grows faster than the input.
        5 if rng.chance_one_in(8) => (at..at, bytes[at..end].repeat(rng.next_below(256))),
        6 | 7 if !words.is_empty() => (at..at, pick(rng, words).as_ref().to_vec()),
        8 if !words.is_empty() => (at..end, pick(rng, words).as_ref().to_vec()),
        9 => {
            let random = rng.next_u64().to_le_bytes();
            (at..at, random[..=rng.next_below(8)].to_vec())
        }
        _ => (at..next, vec![rng.next_u64().to_le_bytes()[0]]),
    };
    bytes.splice(replaced, new);
}
