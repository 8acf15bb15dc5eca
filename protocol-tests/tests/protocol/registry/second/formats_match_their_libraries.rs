//! Avro against Java's library, and Protobuf against `protoc` and Wire.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use protocol_tests::installation::tools_dir;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::run;
use protocol_tests::random::SeededRandom;
use protocol_tests::registry::{Registry, schema_file};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::tools::{run_java_source_without_broker, start_python_script};
use protocol_tests::wait::LIMIT;

fn compare_avro_pairs(count: usize) {
    skip_unless_barnabas!();
    let seed = SeededRandom::with_printed_seed("avro").next_u64() >> 1;
    let pairs =
        run_java_source_without_broker("AvroPairs.java", &[&seed.to_string(), &count.to_string()]);
    let (_broker, registry) = Registry::start(&[]);
    let mut session = registry.connect().unwrap();
    let mut verdicts = [0; 3];
    for (number, line) in pairs.lines().enumerate() {
        let pair: Value = serde_json::from_str(line).unwrap();
        let mut register = |side: &str| {
            let body = json!({"schema": pair[side]});
            session
                .try_call(&format!("POST /subjects/s{number}/versions"), &body)
                .unwrap()
                .body
        };
        assert_eq!(register("old")["schema"], pair["oldText"], "{pair}");
        let new = register("new");
        let (verdict, code) = match pair["isCompatible"].as_bool() {
            Some(true) => (0, Value::Null),
            Some(false) => (1, json!(409)),
            None => (2, json!(42201)),
        };
        assert_eq!(new["error_code"], code, "{pair} {new}");
        verdicts[verdict] += 1;
    }
    println!("compatible, incompatible and invalid: {verdicts:?}");
    assert!(verdicts.iter().sum::<usize>() == count && verdicts.iter().all(|it| *it > count / 100));
}

#[test]
fn five_hundred_pairs_of_avro_get_the_text_and_the_verdict_of_java() {
    compare_avro_pairs(500);
}

/// The set with the descriptor of a file with this text.
fn compile(text: &str) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("a.proto"), text).unwrap();
    let mut protoc = Command::new("protoc");
    protoc
        .current_dir(directory.path())
        .args(["--descriptor_set_out=/dev/stdout", "a.proto"]);
    run(text, &mut protoc, b"", LIMIT).expect_success().stdout
}

#[test]
fn printed_protobuf_has_the_descriptor_of_its_source() {
    skip_unless_barnabas!();
    let (_broker, registry) = Registry::start(&[]);
    let of_protoc = ["api", "descriptor", "struct", "type"]
        .map(|it| Path::new("/usr/include/google/protobuf").join(format!("{it}.proto")));
    let own = ["everything-2.proto", "everything-3.proto"].map(schema_file);
    for (number, file) in own.iter().chain(&of_protoc).enumerate() {
        let source = fs::read_to_string(file).unwrap();
        let descriptor = compile(&source);
        // The file follows the tag and the length of its field in the set.
        let start = 2 + descriptor[1..].iter().take_while(|it| **it >= 0x80).count();
        let encoded = run(
            "base64",
            Command::new("base64").arg("-w0"),
            &descriptor[start..],
            LIMIT,
        )
        .text();
        for (form, schema) in [("text", source), ("base64", encoded)] {
            let body = json!({"schemaType": "PROTOBUF", "schema": schema});
            let stored = registry
                .call(&format!("POST /subjects/{form}{number}/versions"), &body)
                .expect_success();
            let printed = stored["schema"].as_str().unwrap();
            assert!(
                compile(printed) == descriptor,
                "{} as {form}:\n{printed}",
                file.display()
            );
        }
    }
}

fn look_up_public_files(pattern: &str) {
    skip_unless_barnabas!();
    let (broker, registry) = Registry::start(&[]);
    let script = start_python_script(
        "public_protos.py",
        &broker,
        &[&registry.url(), utf8(&tools_dir()), pattern],
    );
    assert!(
        script.wait_for_exit(20 * LIMIT).success(),
        "{}",
        script.output()
    );
    println!("{}", script.output());
}

#[test]
fn a_hundred_public_files_are_found_in_all_their_forms() {
    look_up_public_files(
        "google/(api/[^/]*$|rpc|type|lo|geo|apps)|opentelemetry|envoy/type/(v3|matcher/v3|tracing/v3)",
    );
}

mod release {
    use super::*;

    #[test]
    fn ten_thousand_pairs_of_avro_do() {
        compare_avro_pairs(10_000);
    }
}

mod long {
    use super::*;

    #[test]
    fn all_public_files_are() {
        look_up_public_files("");
    }
}
