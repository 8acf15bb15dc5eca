//! A member of a streams group (KIP-1071) of raw requests.

use crate::wire::Connection;

/// The API key of StreamsGroupHeartbeat.
pub const HEARTBEAT_KEY: i16 = 88;
const DESCRIBE_KEY: i16 = 89;

/// In a flexible version: null, an empty array, and the end of a structure without tagged fields.
const NULL: u8 = 0;
const EMPTY: u8 = 1;
const END: u8 = 0;

/// Joins a group with a topology that only reads one topic, and returns the error code.
#[track_caller]
pub fn join(coordinator: &mut Connection, group: &str, topic: &str) -> i16 {
    join_with_readers(coordinator, group, topic, 1)
}

/// The same with up to 126 subtopologies, which all read the topic.
#[track_caller]
pub fn join_with_readers(coordinator: &mut Connection, group: &str, topic: &str, count: u8) -> i16 {
    join_with(coordinator, group, topic, count, &[])
}

/// The same as [`join`] for an application with these changelogs.
#[track_caller]
pub fn join_with_changelogs(
    coordinator: &mut Connection,
    group: &str,
    topic: &str,
    changelogs: &[&str],
) -> i16 {
    join_with(coordinator, group, topic, 1, changelogs)
}

#[track_caller]
fn join_with(
    coordinator: &mut Connection,
    group: &str,
    topic: &str,
    count: u8,
    changelogs: &[&str],
) -> i16 {
    // The broker chooses the numbers of partitions and replicas.
    let changelog = |name: &&str| [&short_string(name)[..], &[0; 6], &[EMPTY, END]].concat();
    let changelog_count = u8::try_from(changelogs.len() + 1).expect("the list is short");
    let is_present = 1;
    let is_absent = 0xff;
    let one_element = 2;
    let subtopology = |id: u8| {
        [
            &short_string(&id.to_string())[..],
            &[one_element],
            &short_string(topic),
            // No patterns.
            &[EMPTY, changelog_count],
            &Vec::from_iter(changelogs.iter().flat_map(changelog)),
            // Both kinds of repartition topics, and copartitioned topics.
            &[EMPTY; 3],
            &[END],
        ]
        .concat()
    };
    let topology = [
        &[is_present, 0, 0, 0, 0, count + 1][..],
        &Vec::from_iter((0..count).flat_map(subtopology)),
        &[END],
    ];
    let request = [
        &short_string(group)[..],
        &short_string("member"),
        // The epochs of the member and of the endpoints, the instance id and the rack.
        &[0; 8],
        &[NULL; 2],
        &60_000_i32.to_be_bytes(),
        &topology.concat(),
        // The tasks of each role.
        &[EMPTY; 3],
        &short_string("process"),
        // The endpoint, the tags, both lists of offsets, and the wish for a shutdown.
        &[is_absent, NULL, NULL, NULL, 0, END],
    ];
    heartbeat(coordinator, &request.concat())
}

/// Removes the member that has joined, and returns the error code.
#[track_caller]
pub fn leave(coordinator: &mut Connection, group: &str) -> i16 {
    let is_absent = 0xff;
    let request = [
        &short_string(group)[..],
        &short_string("member"),
        &(-1_i32).to_be_bytes(),
        // The fields of a join follow, without their values.
        &[0, 0, 0, 0, NULL, NULL],
        &(-1_i32).to_be_bytes(),
        &[is_absent, NULL, NULL, NULL, NULL],
        &[is_absent, NULL, NULL, NULL, 0, END],
    ];
    heartbeat(coordinator, &request.concat())
}

#[track_caller]
fn heartbeat(coordinator: &mut Connection, request: &[u8]) -> i16 {
    let response = coordinator.call_flexible(HEARTBEAT_KEY, 0, request);
    let response = response.expect("the coordinator responds");
    i16::from_be_bytes([response[4], response[5]])
}

/// Returns the body of the response to StreamsGroupDescribe: epochs, topology, members and tasks.
#[track_caller]
pub fn describe(coordinator: &mut Connection, group: &str) -> Vec<u8> {
    let one_element = 2;
    let without_operations = 0;
    let request = [
        &[one_element][..],
        &short_string(group),
        &[without_operations, END],
    ];
    let response = coordinator.call_flexible(DESCRIBE_KEY, 0, &request.concat());
    response.expect("the coordinator responds")
}

/// A compact string whose length fits one byte.
fn short_string(text: &str) -> Vec<u8> {
    let length = i8::try_from(text.len() + 1).expect("the text is short");
    [&length.to_be_bytes(), text.as_bytes()].concat()
}
