//! Chromium uses the consoles of two nodes behind one nginx. The steps are in `node/console-shop.js`.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use protocol_tests::broker::free_port;
use protocol_tests::browser::start_browser;
use protocol_tests::installation::tools_dir;
use protocol_tests::process::RunningProgram;
use protocol_tests::shop::{Opening, Shop};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::wait_until;

use crate::monitoring::second::console_page::expect_success;

/// Each gets a port. The first is that of the manual, with a login of the proxy.
const LOCATIONS: [&str; 5] = [
    "/kafka { proxy_pass https://both; proxy_set_header Host $http_host; auth_basic shop; auth_basic_user_file users; }",
    "/ { proxy_pass https://ONE; }",
    "/ { proxy_pass https://both; proxy_set_header Host $host; }",
    "/kafka { proxy_pass https://ONE/; }",
    "/elsewhere { proxy_pass https://ONE/; }",
];

#[test]
fn for_an_administrator_and_a_restricted_user() {
    skip_unless_barnabas!();
    let options = "console.base.path=/kafka\nconsole.allowed.hosts=tools.example.test\n";
    let Some(mut shop) = Shop::open(Opening {
        options,
        ..Opening::default()
    }) else {
        return;
    };
    let machines = &shop.machines;
    let ports = LOCATIONS.map(|_| free_port().to_string());
    let [one, two] = [1, 2].map(|id| machines.address(id, 8080));
    let mut http = format!("access_log off; upstream both {{ server {one}; server {two}; }}");
    http.extend(
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path {it};")),
    );
    for (port, location) in ports.iter().zip(LOCATIONS) {
        http += &format!(
            "server {{ listen 127.0.0.1:{port}; root none; location {} }}",
            location.replace("ONE", &one)
        );
    }
    let directory = tempfile::tempdir().unwrap();
    let config = format!("daemon off; master_process off; pid pid; events {{}} http {{ {http} }}");
    fs::write(directory.path().join("config"), config).unwrap();
    fs::write(directory.path().join("users"), "staff:{PLAIN}secret").unwrap();
    let mut nginx = Command::new(tools_dir().join("nginx/usr/sbin/nginx"));
    let _nginx = RunningProgram::start(
        "nginx",
        nginx
            .args(["-e", "stderr", "-c", "config", "-p"])
            .arg(directory.path()),
    );
    wait_until("nginx listens", || {
        TcpStream::connect(format!("127.0.0.1:{}", ports[4])).is_ok()
    });

    expect_success(&start_browser(
        "console-shop.js",
        machines.cluster.node(1),
        &[&machines.administrator(), &ports.join(",")],
    ));
    for (command, expected) in [
        ("topics --describe --topic payments", "PartitionCount: 3"),
        ("acls --list --principal User:clerk", "operation=READ"),
        (
            "configs --describe --broker 3",
            "log.cleaner.backoff.ms=1500",
        ),
        ("get-offsets --topic retries", "retries:0:1"),
    ] {
        let output = machines.ask(&format!("barnabas {command}"));
        assert!(output.contains(expected), "{output}");
    }
    let report = shop.check();
    assert!(report.faults.is_empty(), "{report}");
}
