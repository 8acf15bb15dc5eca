//! Keys from a web identity and from a metadata service. The test plays both on the loopback address.

use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::{fs, thread};

use protocol_tests::Broker;
use protocol_tests::log_dirs::utf8;
use protocol_tests::minio::{KEY, OWNER, SECRET, set_bucket};

use crate::remote_s3::proxy::read_head;

const EXPIRY: &str = "2999-01-01T00:00:00Z";

/// Returns the URL of a server that responds by the first line of a request, and these lines.
fn serve(respond: fn(&str) -> String) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (head, _) = read_head(&mut BufReader::new(&client)).unwrap();
            let line = head.lines().next().unwrap();
            let body = respond(line);
            let _ = sender.send(line.to_owned());
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}", body.len());
            write!(client, "{head}\r\nConnection: close\r\n\r\n{body}").unwrap();
        }
    });
    (url, lines)
}

#[test]
fn a_web_identity_is_exchanged_for_keys() {
    let minio = start_minio!();
    let (url, requests) = serve(|_| {
        format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>{KEY}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>\
             <SessionToken></SessionToken><Expiration>{EXPIRY}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        )
    });
    let mut broker = Broker::prepare(&[]);
    set_bucket(&mut broker, &minio.address());
    let token = broker.directory().join("token");
    fs::write(&token, "hunter2").unwrap();
    broker.set_env("AWS_WEB_IDENTITY_TOKEN_FILE", utf8(&token));
    broker.set_env("AWS_ROLE_ARN", "arn:aws:iam::1:role/brokers");
    broker.set_env("AWS_ENDPOINT_URL_STS", &url);
    broker.restart();
    broker.wait_for_log("tiered storage is ready");
    assert!(minio.objects().contains(OWNER));
    let requests = Vec::from_iter(requests.try_iter());
    assert!(matches!(&requests[..], [one] if one.contains("WebIdentityToken=hunter2")));
    assert!(!broker.output().contains("hunter2"));
}

#[test]
fn a_metadata_service_is_asked_only_with_its_option() {
    let minio = start_minio!();
    let (url, requests) = serve(|line| {
        if line.contains("credentials/brokers ") {
            format!(
                r#"{{"AccessKeyId":"{KEY}","SecretAccessKey":"{SECRET}","Token":"","Expiration":"{EXPIRY}"}}"#
            )
        } else {
            "brokers".to_owned()
        }
    });
    let mut broker = Broker::prepare(&[]);
    set_bucket(&mut broker, &minio.address());
    broker.set_env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url);
    broker.launch();
    let (_, output) = broker.wait_for_exit();
    assert!(output.contains("there are no keys"), "{output}");
    assert_eq!(requests.try_iter().count(), 0);

    broker.set_option("remote.log.storage.s3.metadata.service.enable", "true");
    broker.set_env("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url);
    broker.restart();
    broker.wait_for_log("FULL_URI is ignored without");
    broker.wait_for_log("tiered storage is ready");
    assert!(minio.objects().contains(OWNER));
}
