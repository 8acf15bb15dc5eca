//! Asks the HTTP server of a node.

use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::header::{CONNECTION, HOST};
use hyper_util::rt::TokioIo;

use barnabas_config::listeners::HttpAddress;
use barnabas_http::{Answer, Question};
use barnabas_os::{clock, net};

/// The time limit of a request, which is below that of the image's health check.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The same for the check that waits for other nodes.
const CAN_STOP_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_MAX_BYTES: usize = 1 << 20;

type Failure = Box<dyn Error + Send + Sync>;

/// Sends a health question to a node's HTTP server. If the node does not respond, the answer is no,
/// with the cause.
pub(crate) async fn ask(address: &HttpAddress, question: Question, query: Option<&str>) -> Answer {
    let mut address = address.clone();
    let is_unspecified = |ip: IpAddr| ip.is_unspecified();
    if address.host.is_empty() || address.host.parse().is_ok_and(is_unspecified) {
        address.host = "localhost".to_owned();
    }
    let mut path = question.path().to_owned();
    if let Some(query) = query {
        path += &format!("?{query}");
    }
    let limit = match question {
        Question::Live | Question::Ready | Question::CanShrink => TIMEOUT,
        Question::CanStop => CAN_STOP_TIMEOUT,
    };
    let cause = match clock::timeout(limit, get(&address, &path)).await {
        Ok(Ok(body)) => match Answer::parse(question, &String::from_utf8_lossy(&body)) {
            Some(answer) => return answer,
            None => "the response is no answer of a node".to_owned(),
        },
        Ok(Err(error)) if error.is::<hyper::Error>() => {
            format!("{error}; the port may belong to a listener of Kafka, not to http.address")
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("the time limit of {} s has passed", limit.as_secs()),
    };
    let reason = format!("no answer: http://{address}{path}: {cause}");
    Answer::unless(question, vec![reason])
}

/// Returns the body of the response, whatever its status is.
async fn get(address: &HttpAddress, path: &str) -> Result<Bytes, Failure> {
    let request = Request::get(path)
        .header(HOST, address.to_string())
        .header(CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;
    let stream = TokioIo::new(net::connect(&address.host, address.port).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let body = async move {
        let body = sender.send_request(request).await?.into_body();
        Limited::new(body, RESPONSE_MAX_BYTES).collect().await
    };
    // A failure of the connection also fails the response.
    let (body, _) = tokio::join!(body, connection);
    Ok(body?.to_bytes())
}
