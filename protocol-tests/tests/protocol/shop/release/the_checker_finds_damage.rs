//! An administrator damages a running shop, and the checker names each damage.

use protocol_tests::shop::{Opening, REGISTRY, Shop};
use protocol_tests::skip_unless_barnabas;
use serde_json::{Value, json};

#[test]
fn a_doubled_record_a_removed_one_and_a_changed_schema_are_found() {
    skip_unless_barnabas!();
    let Some(mut shop) = Shop::open(Opening::default()) else {
        return;
    };

    shop.machines
        .ask("echo 0 | barnabas console-producer --sync --topic jobs");
    assert_finds(&mut shop, "doubled: jobs 0");

    let first = json!({"partitions": [{"topic": "orders", "partition": 0, "offset": 1}]});
    shop.machines.ask(&format!(
        "echo '{first}' > first.json; barnabas delete-records --offset-json-file first.json"
    ));
    assert_finds(&mut shop, "missing: orders ");

    // Only an import can give the id of a removed schema to another one.
    let version = "DELETE /subjects/orders-value/versions/1";
    call_registry(&shop, version, &json!({}));
    call_registry(&shop, &format!("{version}?permanent=true"), &json!({}));
    call_registry(&shop, "PUT /mode/orders-key", &json!({"mode": "IMPORT"}));
    let other = json!({"id": 1, "version": 1, "schema": "\"long\""});
    call_registry(&shop, "POST /subjects/orders-key/versions", &other);
    assert_finds(&mut shop, "changed: schema 1 is \"long\"");
    assert_finds(&mut shop, "unreadable: ('orders', ");
}

#[track_caller]
fn assert_finds(shop: &mut Shop, fault: &str) {
    let report = shop.check();
    println!("{report}");
    assert!(report.faults.iter().any(|it| it.starts_with(fault)));
}

#[track_caller]
fn call_registry(shop: &Shop, request: &str, body: &Value) {
    let (method, path) = request.split_once(' ').unwrap();
    shop.machines.ask(&format!(
        "curl --disable --silent --fail-with-body --noproxy '*' --cacert secrets/ca.pem \
         --user {} --request {method} --json '{body}' 'https://host1:{}{path}'",
        shop.machines.administrator(),
        shop.machines.port_in(REGISTRY)
    ));
}
