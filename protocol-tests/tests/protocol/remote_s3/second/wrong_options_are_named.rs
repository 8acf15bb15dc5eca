//! The sources of keys, and what a start says about a bucket that it cannot use.

use std::fs;

use protocol_tests::Broker;
use protocol_tests::log_dirs::utf8;
use protocol_tests::minio::{
    KEY, KEY_OPTION, SECRET, SECRET_OPTION, URL, prepare_broker, set_bucket, start_broker,
};
use protocol_tests::ports::free_port;
use protocol_tests::topics::{BROKER, describe_request};
use protocol_tests::wire::Connection;

use crate::remote_s3::topic::SMALL;

const READY: &str = "tiered storage is ready";
const UNUSABLE: &str = "remote storage cannot be used yet";

#[test]
fn a_wrong_bucket_key_secret_or_endpoint_is_logged_at_the_start() {
    let minio = start_minio!();
    let right = minio.address();
    let closed = format!("127.0.0.1:{}", free_port());
    for (address, option, cause) in [
        (&right, (URL, "s3://other/x"), "the bucket does not exist"),
        (
            &right,
            (KEY_OPTION, "hunter2"),
            "does not know the access key",
        ),
        (
            &right,
            (SECRET_OPTION, "hunter2"),
            "the secret access key is wrong",
        ),
        (&closed, (KEY_OPTION, KEY), "Connection refused"),
    ] {
        let mut broker = prepare_broker(address);
        broker.set_option(option.0, option.1);
        broker.restart();
        let line = broker.wait_for_log(UNUSABLE);
        for part in ["ERROR", "store=s3://", address, cause] {
            assert!(line.contains(part), "{part} is not in {line}");
        }
        stop_and_check_secrecy(&mut broker);
        assert!(!broker.output().contains(READY));
    }
    assert!(minio.objects().is_empty());
}

#[test]
fn keys_come_from_options_variables_or_a_file() {
    let minio = start_minio!();
    let sources: [fn(&mut Broker, &str); 4] = [
        |broker, _| {
            broker.set_option(KEY_OPTION, KEY);
            broker.set_option(SECRET_OPTION, SECRET);
            broker.set_env("AWS_ACCESS_KEY_ID", "hunter2");
            broker.set_env("AWS_SECRET_ACCESS_KEY", "hunter2");
        },
        |broker, _| {
            broker.set_env("AWS_ACCESS_KEY_ID", KEY);
            broker.set_env("AWS_SECRET_ACCESS_KEY", SECRET);
        },
        |broker, file| {
            write_keys(file, "default", "other");
            broker.set_option("remote.log.storage.s3.credentials.file", file);
        },
        |broker, file| {
            write_keys(file, "brokers", "default");
            broker.set_env("AWS_SHARED_CREDENTIALS_FILE", file);
            broker.set_env("AWS_PROFILE", "brokers");
        },
    ];
    for (number, give_keys) in sources.into_iter().enumerate() {
        let mut broker = Broker::prepare(&[]);
        set_bucket(&mut broker, &minio.address());
        broker.set_option(URL, &format!("s3://tier/{number}"));
        let file = broker.directory().join("credentials");
        give_keys(&mut broker, utf8(&file));
        broker.restart();
        broker.wait_for_log(READY);
        stop_and_check_secrecy(&mut broker);
        let owner = format!("{number}/barnabas/owner");
        assert!(minio.objects().contains(&owner), "{owner}");
    }
}

#[test]
fn a_start_without_keys_is_refused() {
    protocol_tests::skip_unless_barnabas!();
    for (options, cause) in [
        (&[][..], "there are no keys for the bucket"),
        (&[(KEY_OPTION, KEY)][..], "has an id, but no secret"),
        (&[(SECRET_OPTION, SECRET)][..], "has a secret, but no id"),
    ] {
        let mut broker = Broker::prepare(options);
        set_bucket(&mut broker, &format!("127.0.0.1:{}", free_port()));
        expect_refusal(&mut broker, cause);
    }
}

#[test]
fn a_second_cluster_on_the_same_prefix_is_refused() {
    let minio = start_minio!();
    let first = start_broker(&minio.address());
    let mut client = Connection::open(&first);
    SMALL.create_and_fill(&mut client);
    let objects = minio.objects();

    let mut second = prepare_broker(&minio.address());
    expect_refusal(&mut second, "it belongs to the cluster");
    assert_eq!(minio.objects(), objects);

    second.set_option(URL, "s3://tier/one/cluster-2");
    second.restart();
    second.wait_for_log(READY);
    SMALL.read(&mut client, 0..25);
}

fn write_keys(file: &str, right_profile: &str, wrong_profile: &str) {
    let text = format!(
        "[{right_profile}]\naws_access_key_id = {KEY}\naws_secret_access_key = {SECRET}\n\n\
         [{wrong_profile}]\naws_access_key_id = hunter2\naws_secret_access_key = hunter2\n"
    );
    fs::write(file, text).unwrap();
}

#[track_caller]
fn expect_refusal(broker: &mut Broker, cause: &str) {
    broker.launch();
    let (status, output) = broker.wait_for_exit();
    assert_eq!(status.code(), Some(1), "{output}");
    assert!(output.contains(cause), "{output}");
    assert!(!output.contains("Kafka Server started"), "{output}");
    check_secrecy(&output);
}

#[track_caller]
fn stop_and_check_secrecy(broker: &mut Broker) {
    let request = describe_request((BROKER, "1")).with_include_synonyms(true);
    let described = format!("{:?}", Connection::open(broker).call(4, &request));
    assert!(
        described.contains("s3://"),
        "the options of the store are described"
    );
    check_secrecy(&described);
    broker.stop();
    check_secrecy(&broker.output());
}

#[track_caller]
fn check_secrecy(text: &str) {
    for secret in [KEY, SECRET, "hunter2"] {
        assert!(!text.contains(secret), "{secret} is in {text}");
    }
}
