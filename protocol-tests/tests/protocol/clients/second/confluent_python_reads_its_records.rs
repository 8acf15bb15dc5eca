//! All properties of records that librdkafka 2.16 writes and reads with its Python client.

use protocol_tests::Broker;
use protocol_tests::tools::run_python_script;

#[test]
fn librdkafka_records_are_unchanged_in_each_codec_and_after_a_kill() {
    let mut broker = Broker::start();
    run_python_script("properties.py", &broker, &["write"]);
    run_python_script("properties.py", &broker, &["read"]);
    broker.kill();
    broker.restart();
    run_python_script("properties.py", &broker, &["read"]);
}
