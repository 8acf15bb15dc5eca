//! The usual variables, and what a node says about a container that it cannot use.

use std::process::Command;

use protocol_tests::azurite::{ACCOUNT, Azurite, KEY, KEY_OPTION, SAS_OPTION, container_sas};
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::process::run;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::LIMIT;

use crate::remote_azure::{READY, UNUSABLE, URL};
use crate::tiered::expect_of;

const WRONG_KEY: &str = "hunter22";

#[test]
fn a_wrong_container_key_or_token_is_logged_at_the_start() {
    skip_unless_barnabas!();
    let azurite = Azurite::start();
    let wrong_token = container_sas("rwdl").replace("sig=", "sig=hunter2");
    for (url, (option, secret), cause) in [
        ("az://other", (KEY_OPTION, KEY), "container does not exist"),
        (
            "az://tier",
            (KEY_OPTION, WRONG_KEY),
            "credentials are wrong",
        ),
        (
            "az://tier",
            (SAS_OPTION, &wrong_token),
            "credentials are wrong",
        ),
    ] {
        let mut node = azurite.prepare_broker();
        node.set_option(URL, url);
        node.set_option(option, secret);
        node.restart();
        let line = node.wait_for_log(UNUSABLE);
        for part in ["ERROR", url, &azurite.endpoint(), cause] {
            assert!(line.contains(part), "{part} is not in {line}");
        }
        let output = node.output();
        assert!(
            !output.contains(KEY) && !output.contains("hunter2"),
            "{output}"
        );
    }
    assert!(azurite.objects().is_empty());

    let mut node = azurite.prepare_broker();
    node.set_option(SAS_OPTION, &container_sas("rwl"));
    let refused = ["list: ok", "delete: FAILED", "403"];
    expect_of(&node, "tiered check-store", 1, &refused);
}

#[test]
fn the_check_of_a_file_finds_unusable_credentials() {
    skip_unless_barnabas!();
    let azurite = Azurite::start();
    for (option, secret, cause) in [
        (KEY_OPTION, "", "there are no credentials for the container"),
        (KEY_OPTION, "hunter2!", "the account key is not in Base64"),
        (SAS_OPTION, "hunter2", "the SAS token must have the form"),
    ] {
        let mut node = azurite.prepare_broker();
        node.set_option(option, secret);
        let mut check = Command::new(binary());
        without_kafka_variables(
            check
                .arg("check")
                .arg("--config")
                .arg(node.write_properties()),
        );
        // Even a faulty check must not reach the real metadata service.
        check.env("IDENTITY_ENDPOINT", format!("http://{}", node.bootstrap()));
        let report = run("check", &mut check, b"", LIMIT).all_text();
        assert!(
            report.contains(cause) && !report.contains("hunter2"),
            "{report}"
        );
    }
}

#[test]
fn secrets_come_from_variables_or_a_connection_string() {
    skip_unless_barnabas!();
    let azurite = Azurite::start();
    let token = format!("?{}\n", container_sas("rwdl"));
    let connection = format!("AccountName={ACCOUNT};AccountKey={KEY};");
    for (name, value) in [
        ("AZURE_STORAGE_ACCOUNT_KEY", KEY),
        ("AZURE_STORAGE_SAS_TOKEN", &token),
        ("AZURE_STORAGE_CONNECTION_STRING", &connection),
    ] {
        let mut node = azurite.prepare_broker();
        node.set_option(URL, &format!("abfs://tier/{name}"));
        node.set_env(name, value);
        node.restart();
        node.wait_for_log(READY);
        assert!(
            azurite
                .objects()
                .contains(&format!("{name}/barnabas/owner"))
        );
    }
}
