//! `barnabas mirror --source-registry`.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::mirror::{Sites, stop, wait_for_output};
use protocol_tests::registry::{Registry, numbered_schema};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::{LIMIT, poll, wait_until};
use serde_json::{Value, json};

use super::pair::{Pair, SMALL};

const ALL_SCHEMAS: &str = "/schemas?deleted=true";

/// Two nodes, and the registries of the source, which has the topic `t`, and of the target.
fn start(of_target: &[(&str, &str)]) -> (Pair, Registry, Registry) {
    let (source, old) = Registry::start(SMALL);
    let (target, new) = Registry::start(&[SMALL, of_target].concat());
    let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
    let pair = Pair {
        source,
        target,
        sites,
    };
    pair.connect().0.create_topic("t", 1);
    (pair, old, new)
}

fn flags(source: &str, target: &Registry) -> String {
    format!("--source-registry {source} --registry {}", target.url())
}

fn register(registry: &Registry, subject: &str, number: usize) -> i64 {
    let id = registry.register(subject, &numbered_schema(number));
    id.as_i64().unwrap()
}

fn change(registry: &Registry, request: &str, body: &Value) {
    registry.call(request, body).expect_success();
}

#[track_caller]
fn wait_until_equal(source: &Registry, target: &Registry, path: &str) {
    let read = |it: &Registry| it.call(&format!("GET {path}"), &Value::Null).body;
    poll(LIMIT, || (read(source) == read(target)).then_some(()));
    assert_eq!(read(target), read(source));
}

/// Subjects of all formats, with references, a gap in ids and versions, and soft deletions.
fn fill(registry: &Registry) {
    for number in 1..=4 {
        register(registry, "t-value", number);
    }
    register(registry, "same%20schema", 1);
    for (subject, body) in [
        (
            "shop%2Fb.proto",
            json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message B {}"}),
        ),
        (
            "a",
            json!({
                "schemaType": "PROTOBUF",
                "schema": "syntax = \"proto3\"; import \"b.proto\"; message A { B b = 1; }",
                "references": [{"name": "b.proto", "subject": "shop/b.proto", "version": 1}],
            }),
        ),
        (
            "json",
            json!({"schemaType": "JSON", "schema": "{}", "metadata": {"properties": {"a": "b"}}}),
        ),
    ] {
        change(
            registry,
            &format!("POST /subjects/{subject}/versions"),
            &body,
        );
    }
    for path in [
        "t-value/versions/2",
        "t-value/versions/2?permanent=true",
        "t-value/versions/3",
        "a",
        "shop%2Fb.proto",
    ] {
        change(registry, &format!("DELETE /subjects/{path}"), &Value::Null);
    }
    let level = |name| json!({ "compatibility": name });
    change(registry, "PUT /config", &level("FULL"));
    change(registry, "PUT /config/t-value", &level("NONE"));
}

#[test]
fn schemas_follow_the_source_and_a_planned_move_copies_the_last_ones() {
    skip_unless_barnabas!();
    let (pair, old, new) = start(&[]);
    fill(&old);
    let flags = flags(&old.url(), &new);
    let mirror = pair
        .sites
        .start(&format!("--topics t --interval 100ms {flags}"));
    for path in [ALL_SCHEMAS, "/config", "/config/t-value"] {
        wait_until_equal(&old, &new, path);
    }
    register(&old, "t-value", 5);
    change(&old, "DELETE /subjects/json", &Value::Null);
    change(&old, "DELETE /config/t-value", &Value::Null);
    for path in [ALL_SCHEMAS, "/config/t-value"] {
        wait_until_equal(&old, &new, path);
    }
    let own = register(&new, "own", 10);
    stop(&mirror);
    let output = mirror.output();
    assert!(!output.contains("not all schemas"), "{output}");

    let last = register(&old, "t-value", 6);
    assert!(last < own);
    let promote = "promote --all --source-server SOURCE --quiet-time 200ms --execute";
    pair.sites.expect(&format!("{promote} {flags}"), 0, &[]);
    assert_eq!(new.get("/subjects/t-value/versions/latest")["id"], last);
    assert_eq!(register(&new, "t-value", 7), own + 1);
}

#[test]
fn after_a_disaster_no_id_is_used_twice_and_the_way_back_sets_a_lost_version_aside() {
    skip_unless_barnabas!();
    let (pair, old, new) = start(&[]);
    register(&old, "t-value", 1);
    let mirror = pair
        .sites
        .start(&format!("--topics t {}", flags(&old.url(), &new)));
    wait_until_equal(&old, &new, ALL_SCHEMAS);
    stop(&mirror);
    let lost = register(&old, "t-value", 2);
    pair.sites
        .expect("promote --all --allow-loss --execute", 0, &[]);
    assert!(register(&new, "t-value", 3) > lost);

    let back = pair.sites.reversed();
    back.expect("reverse --all --source-server SOURCE --execute", 0, &[]);
    let mirror = back.start(&format!("--topics t {}", flags(&new.url(), &old)));
    wait_until_equal(&new, &old, "/subjects/t-value/versions/2");
    wait_for_output(&mirror, "t-value.2-stray");
    let kept = old.get(&format!("/schemas/ids/{lost}"));
    assert!(kept["schema"].as_str().unwrap().contains("f2"), "{kept}");
    assert!(register(&old, "own", 4) > register(&new, "t-value", 5) + 1000);
}

#[test]
fn another_schema_under_an_id_a_wrong_address_and_a_missing_right_are_named() {
    skip_unless_barnabas!();
    let (pair, old, new) = start(&[AUTHORIZER, ALLOW_EVERYONE]);
    register(&old, "t-value", 1);
    register(&new, "t-value", 2);
    let refuses = |source: &str, words| {
        let flags = flags(source, &new);
        let arguments = format!("--source-server SOURCE --topics t {flags}");
        pair.sites.expect(&arguments, 1, &[words]);
    };
    let before = new.get(ALL_SCHEMAS);
    refuses(&new.url(), "are the same");
    let exchanged = format!(
        "--source-server SOURCE --topics t {}",
        flags(&new.url(), &old)
    );
    pair.sites
        .expect(&exchanged, 1, &["names the registry of the source"]);
    refuses(&old.url(), "the id 1 stands for version 1 of \"t-value\"");
    assert_eq!(new.get(ALL_SCHEMAS), before);
    refuses(
        &format!("{}/wrong", old.url()),
        "the source's registry responds",
    );
    let mut target = pair.connect().1;
    acls::create(&mut target, [acl("Allow Read Topic t")]);
    refuses(&old.url(), "WRITE");
    acls::create(&mut target, [acl("Allow Read Topic _schemas")]);
    refuses(&old.url(), "ALTER_CONFIGS");
}

#[test]
fn the_status_shows_that_schemas_are_no_longer_copied() {
    skip_unless_barnabas!();
    let (pair, old, new) = start(&[AUTHORIZER, ALLOW_EVERYONE]);
    let _mirror = pair
        .sites
        .start(&format!("--topics t {}", flags(&old.url(), &new)));
    pair.sites
        .wait_for_status("t", |it| it["state"] == "copying");
    acls::create(&mut pair.connect().1, [acl("Allow Read Topic _schemas")]);
    register(&old, "t-value", 1);
    let status = pair
        .sites
        .wait_for_status("t", |it| it["state"] == "waiting");
    assert!(
        status["problem"].to_string().contains("not all schemas"),
        "{status}"
    );
}

#[test]
fn a_registry_without_a_list_of_schemas_is_copied_and_gets_few_requests() {
    skip_unless_barnabas!();
    let (pair, old, new) = start(&[]);
    fill(&old);
    let (url, requests) = start_imitation(&old, answer_plainly);
    let mirror = pair.sites.start(&format!(
        "--topics t --interval 100ms {}",
        flags(&url, &new)
    ));
    wait_until_equal(&old, &new, ALL_SCHEMAS);
    // Each round begins with two such requests.
    wait_until("a round asks only for new ids", || {
        let requests = requests.lock().unwrap();
        let latest = requests.iter().rev();
        latest.take_while(|it| it.contains("/schemas/ids/")).count() >= 4
    });
    register(&old, "t-value", 5);
    wait_until_equal(&old, &new, ALL_SCHEMAS);
    stop(&mirror);
    let requests = requests.lock().unwrap();
    assert!(requests.iter().all(|it| it.starts_with("GET ")));
}

#[test]
fn the_habits_of_other_registries_lose_no_deleted_version_and_change_no_level() {
    skip_unless_barnabas!();
    let (pair, old, new) = start(&[]);
    fill(&old);
    stop(&pair.sites.start("--topics t"));
    let (url, _) = start_imitation(&old, answer_with_habits);
    let promote = format!(
        "promote --all --source-server SOURCE --quiet-time 100ms {}",
        flags(&url, &new)
    );
    let words = ["Note: the target lacks 7 versions of schemas"];
    pair.sites.expect(&promote, 0, &words);
    pair.sites.expect(&format!("{promote} --execute"), 0, &[]);
    for path in [
        ALL_SCHEMAS,
        "/config/t-value",
        "/config/json?defaultToGlobal=true",
    ] {
        assert_eq!(new.get(path), old.get(path));
    }
}

/// The status and the body for a request, which is the nth that the imitation gets.
type Answer = fn(&Registry, &str, usize) -> std::io::Result<(u16, Value)>;

/// A registry without `GET /schemas`, `maxId` and the mark `deleted`.
fn answer_plainly(registry: &Registry, request: &str, _: usize) -> std::io::Result<(u16, Value)> {
    let mut reply = registry.try_call(&request.replace("/schemas?", "/absent?"), &Value::Null)?;
    if let Some(members) = reply.body.as_object_mut() {
        members.retain(|name, _| name != "maxId" && name != "deleted");
    }
    Ok((reply.status, reply.body))
}

/// A registry that throttles, inverts `deleted` in `GET /schemas` as Karapace does, and has the level
/// NONE for a subject without one, as Apicurio does.
fn answer_with_habits(
    registry: &Registry,
    request: &str,
    nth: usize,
) -> std::io::Result<(u16, Value)> {
    if nth == 5 {
        return Ok((429, Value::Null));
    }
    let request = if request.contains("/schemas?deleted=true") {
        request.replace("deleted=true", "deleted=false")
    } else {
        request.replace("/schemas?deleted=false", "/schemas?deleted=true")
    };
    let reply = registry.try_call(&request, &Value::Null)?;
    if reply.status == 404 && request.starts_with("GET /config/") {
        return Ok((200, json!({"compatibilityLevel": "NONE"})));
    }
    Ok((reply.status, reply.body))
}

/// Serves the schemas of `registry` as another product would. Returns the URL, and the requests that
/// it gets.
fn start_imitation(registry: &Registry, answer: Answer) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let log = requests.clone();
    let registry = registry.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let _ = respond(&stream, &registry, answer, &log);
        }
    });
    (url, requests)
}

fn respond(
    mut stream: &TcpStream,
    registry: &Registry,
    answer: Answer,
    log: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
    let Some(request) = head.first().and_then(|it| it.strip_suffix(" HTTP/1.1")) else {
        return Ok(());
    };
    log.lock().unwrap().push(request.to_owned());
    let nth = log.lock().unwrap().len();
    let (status, body) = answer(registry, request, nth)?;
    let body = body.to_string();
    let head = format!("HTTP/1.1 {status} \r\nConnection: close");
    let response = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes())
}
