//! The fuzz target for the requests of the registry: their paths, parameters and bodies.

use super::routes_test::{Story, with_schemas};
use barnabas_os::fuzz_target;

const REQUESTS_MAX: usize = 12;

#[test]
fn registry_requests() {
    let lines = include_str!("routes_test.rs").lines();
    let lines = lines.map(|it| it.trim_start().trim_start_matches('"'));
    let requests = lines.filter_map(|it| it.split_once(" => ").or_else(|| it.split_once(" ~> ")));
    let requests = Vec::from_iter(requests.map(|it| with_schemas(it.0)));
    let scripts = requests
        .chunks(REQUESTS_MAX)
        .map(|it| it.join("\n").into_bytes());
    let seeds = Vec::from_iter(scripts.filter(|it| play(it)));
    assert!(seeds.len() > 5);
    fuzz_target::run("registry_requests", &seeds, play);
}

/// The input has one request on each line. It counts as accepted if it leaves any records.
fn play(input: &[u8]) -> bool {
    let mut story = Story::default();
    for request in String::from_utf8_lossy(input).lines().take(REQUESTS_MAX) {
        story.call(request);
    }
    story.reloads();
    !story.log.is_empty()
}
