//! Tokens from Microsoft Entra ID and from the metadata service. The test plays both on the loopback
//! address.

use std::io::{BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::{fs, thread};

use protocol_tests::azurite::{Azurite, access_token};
use protocol_tests::log_dirs::utf8;
use protocol_tests::topics::delete_topic;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::{Value, json};

use crate::remote_azure::{READY, UNUSABLE};
use crate::remote_s3::proxy::read_head;
use crate::remote_s3::topic::SMALL;

#[test]
fn a_workload_identity_is_exchanged_for_a_token() {
    skip_unless_barnabas!();
    let azurite = Azurite::start();
    let token = access_token();
    let (url, requests) = serve(200, json!({"access_token": token, "expires_in": 3600}));
    let mut node = prepare_application(&azurite, &url);
    let file = node.directory().join("token");
    fs::write(&file, "hunter2").unwrap();
    node.set_env("AZURE_FEDERATED_TOKEN_FILE", utf8(&file));
    node.restart();
    let mut client = Connection::open(&node);
    SMALL.create_and_fill(&mut client);
    SMALL.read(&mut client, 0..25);
    delete_topic(&mut client, SMALL.name);
    wait_until("only the owner is left", || azurite.objects().len() == 1);

    let requests = Vec::from_iter(requests.try_iter());
    let [login] = &requests[..] else {
        panic!("{requests:?}");
    };
    assert!(
        login.starts_with("POST /tenant/oauth2/v2.0/token "),
        "{login}"
    );
    assert!(login.contains("client_id=brokers&") && login.contains("client_assertion=hunter2&"));
    assert!(!node.output().contains("hunter2") && !node.output().contains(&token));
}

#[test]
fn a_refused_login_is_logged_with_its_number_alone() {
    skip_unless_barnabas!();
    let azurite = Azurite::start();
    let refusal = json!({"error_description": "AADSTS7000215: hunter2 is invalid"});
    let (url, requests) = serve(401, refusal);
    let mut node = prepare_application(&azurite, &url);
    node.set_env("AZURE_CLIENT_SECRET", "hunter2");
    node.restart();
    let line = node.wait_for_log(UNUSABLE);
    assert!(
        line.contains("gets no token") && line.contains("401 AADSTS7000215"),
        "{line}"
    );
    assert!(requests.recv().unwrap().contains("client_secret=hunter2&"));
    assert!(!node.output().contains("hunter2"));
}

#[test]
fn the_metadata_service_is_asked_only_with_its_option() {
    skip_unless_barnabas!();
    let azurite = Azurite::start();
    let response = json!({"access_token": access_token(), "expires_on": u32::MAX.to_string()});
    let (url, requests) = serve(200, response);
    // Without a secret or a token file, these variables do not suffice for a login.
    let mut node = prepare_application(&azurite, &url);
    node.set_env("IDENTITY_ENDPOINT", &url);
    node.launch();
    let (status, output) = node.wait_for_exit();
    assert_eq!(status.code(), Some(1), "{output}");
    assert!(output.contains("there are no credentials"), "{output}");
    assert_eq!(requests.try_iter().count(), 0);

    node.set_option("remote.log.storage.azure.metadata.service.enable", "true");
    node.restart();
    node.wait_for_log(READY);
    let request = requests.recv().unwrap();
    assert!(
        request.starts_with("GET ") && request.contains("client_id=brokers"),
        "{request}"
    );
}

/// A broker with the variables that AKS sets, except for the token file.
fn prepare_application(azurite: &Azurite, authority: &str) -> Broker {
    let mut node = azurite.prepare_broker();
    node.set_env("AZURE_AUTHORITY_HOST", &format!("{authority}/"));
    node.set_env("AZURE_TENANT_ID", "tenant");
    node.set_env("AZURE_CLIENT_ID", "brokers");
    node
}

/// Returns the URL of a server that always sends this response, and the requests that it gets.
fn serve(status: u16, response: Value) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::channel();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut reader = BufReader::new(&client);
            let (mut request, length) = read_head(&mut reader).unwrap();
            reader
                .take(length as u64)
                .read_to_string(&mut request)
                .unwrap();
            let _ = sender.send(request);
            let body = response.to_string();
            let head = format!("HTTP/1.1 {status} Mock\r\nContent-Length: {}", body.len());
            let _ = write!(client, "{head}\r\nConnection: close\r\n\r\n{body}");
        }
    });
    (url, requests)
}
