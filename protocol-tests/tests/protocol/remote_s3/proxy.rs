//! An HTTP proxy in front of MinIO that delays, refuses or damages chosen requests.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use protocol_tests::minio::Minio;
use protocol_tests::ports::free_port;
use protocol_tests::wait::{pause, wait_until};

#[derive(Clone, Copy)]
pub(super) enum Trouble {
    Delay(Duration),
    /// Responds with this status and this error code of S3.
    Refuse(u16, &'static str),
    /// Responds with the status 404 and no error code, as a gateway that has lost its backend.
    NoBackend,
    /// Closes the connection in the middle of the body of the response.
    BreakOff,
    /// Changes the byte in the middle of the body of the response.
    FlipByte,
    /// Lets the request take effect, and closes the connection without a response.
    LoseResponse,
    /// Holds the request for as long as the trouble lasts, and then closes the connection.
    Hang,
    /// Holds the request for as long as the trouble lasts, and then lets it take effect.
    Postpone,
    /// Responds to a write that has a condition with this status. Backblaze B2 is reported to send 501.
    RefuseConditions(u16),
    /// Refuses If-Match, but accepts If-None-Match.
    RefuseIfMatch,
    /// Refuses a request that lacks this header, as Amazon does without a checksum under Object Lock.
    DemandHeader(&'static str),
    /// Removes the quotes of the ETag in the body of the response.
    UnquoteTag,
    /// Keeps one object itself, and lets each write replace it. The first writes are slow, so that all
    /// starting brokers find no object, and each reads its own back.
    IgnoreConditions,
}

/// Chooses requests by their first line.
pub(super) type Filter = fn(&str) -> bool;

pub(super) const ALL: Filter = |_| true;
pub(super) const READS_OF_RECORDS: Filter = |it| it.starts_with("GET ") && it.contains(".log ");
pub(super) const SECOND_PARTS: Filter = |it| it.contains("partNumber=2");

#[derive(Default)]
struct State {
    trouble: Option<(Filter, Trouble)>,
    /// The number of requests that the current trouble has hit.
    hits: usize,
    requests: Vec<String>,
    /// The object of [`Trouble::IgnoreConditions`], and the number of its writes.
    object: Option<Vec<u8>>,
    writes: u64,
}

/// Its threads end with the process of the test.
#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) address: String,
    shared: Arc<(Mutex<State>, Condvar)>,
}

impl Proxy {
    pub(super) fn to(minio: &Minio) -> Self {
        let proxy = Self {
            address: format!("127.0.0.1:{}", free_port()),
            shared: Arc::default(),
        };
        let listener = TcpListener::bind(&proxy.address).unwrap();
        let this = proxy.clone();
        let target = minio.address();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let this = this.clone();
                let target = target.clone();
                // A killed broker leaves broken connections.
                thread::spawn(move || this.serve(&client, &target).ok());
            }
        });
        proxy
    }

    pub(super) fn begin(&self, filter: Filter, trouble: Trouble) {
        let mut state = self.shared.0.lock().unwrap();
        state.trouble = Some((filter, trouble));
        state.hits = 0;
    }

    /// Lets the held requests go on, and begins another trouble before any other request arrives.
    pub(super) fn replace(&self, filter: Filter, trouble: Trouble) {
        self.begin(filter, trouble);
        self.shared.1.notify_all();
    }

    pub(super) fn mend(&self) {
        self.shared.0.lock().unwrap().trouble = None;
        self.shared.1.notify_all();
    }

    pub(super) fn hits(&self) -> usize {
        self.shared.0.lock().unwrap().hits
    }

    pub(super) fn wait_for_hit(&self) {
        wait_until("the trouble hits a request", || self.hits() > 0);
    }

    /// The first lines of the requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.shared.0.lock().unwrap().requests)
    }

    fn trouble_for(&self, line: &str) -> Option<Trouble> {
        let mut state = self.shared.0.lock().unwrap();
        state.requests.push(line.to_owned());
        let (_, trouble) = state.trouble.filter(|(filter, _)| filter(line))?;
        state.hits += 1;
        Some(trouble)
    }

    fn serve_own_object(&self, written: Option<Vec<u8>>) -> String {
        let state = || self.shared.0.lock().unwrap();
        let respond = |status: &str, body: &str| {
            let length = body.len();
            format!(
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
            )
        };
        if written.is_some() {
            let earlier = state().writes;
            state().writes += 1;
            if earlier < 3 {
                pause(Duration::from_millis(1000 + 300 * earlier));
            }
            state().object = written;
            return respond("200 OK\r\nETag: \"1\"", "");
        }
        let Some(object) = state().object.clone() else {
            return respond("404 Not Found", "");
        };
        let range = format!(
            "Content-Range: bytes 0-{}/{}",
            object.len() - 1,
            object.len()
        );
        respond(
            &format!("206 Partial Content\r\n{range}"),
            &String::from_utf8_lossy(&object),
        )
    }

    /// Serves one request for each connection, so that a response ends where its stream does.
    fn serve(&self, mut client: &TcpStream, target: &str) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut request = BufReader::new(client);
        let (head, length) = read_head(&mut request)?;
        let mut body = vec![0; length];
        request.read_exact(&mut body)?;
        let trouble = self.trouble_for(head.lines().next().unwrap_or_default());
        match trouble {
            Some(Trouble::Delay(delay)) => pause(delay),
            Some(Trouble::Refuse(status, code)) => return refuse(client, status, code),
            Some(Trouble::NoBackend) => {
                return write!(
                    client,
                    "HTTP/1.1 404 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                );
            }
            Some(Trouble::DemandHeader(header)) if !head.contains(header) => {
                return refuse(client, 400, "InvalidRequest");
            }
            Some(held @ (Trouble::Hang | Trouble::Postpone)) => {
                let (state, mended) = &*self.shared;
                let is_holding = |it: &mut State| {
                    matches!(it.trouble, Some((_, Trouble::Hang | Trouble::Postpone)))
                };
                drop(mended.wait_while(state.lock().unwrap(), is_holding));
                if matches!(held, Trouble::Hang) {
                    return Ok(());
                }
            }
            Some(Trouble::RefuseConditions(status)) if head.to_lowercase().contains("\nif-") => {
                let head = format!("HTTP/1.1 {status} No\r\nContent-Length: 0");
                return write!(client, "{head}\r\nConnection: close\r\n\r\n");
            }
            Some(Trouble::RefuseIfMatch) if head.to_lowercase().contains("\nif-match") => {
                return write!(
                    client,
                    "HTTP/1.1 400 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                );
            }
            Some(Trouble::IgnoreConditions) => {
                let response = self.serve_own_object(head.starts_with("PUT ").then_some(body));
                return client.write_all(response.as_bytes());
            }
            _ => {}
        }
        let mut server = TcpStream::connect(target)?;
        server.set_nodelay(true)?;
        server.write_all(format!("{head}Connection: close\r\n\r\n").as_bytes())?;
        server.write_all(&body)?;
        let Some(
            damage @ (Trouble::BreakOff
            | Trouble::FlipByte
            | Trouble::LoseResponse
            | Trouble::UnquoteTag),
        ) = trouble
        else {
            let mut response = BufReader::with_capacity(1 << 18, server);
            return io::copy(&mut response, &mut client).map(drop);
        };
        let mut response = BufReader::new(server);
        let (head, _) = read_head(&mut response)?;
        let mut body = Vec::new();
        response.read_to_end(&mut body)?;
        let middle = body.len() / 2;
        match damage {
            Trouble::BreakOff => body.truncate(middle),
            Trouble::FlipByte => body[middle] ^= 1,
            Trouble::UnquoteTag => {
                let length = body.len();
                body = String::from_utf8_lossy(&body).replace("&#34;", "").into();
                body.resize(length, b' ');
            }
            _ => return Ok(()),
        }
        client.write_all(format!("{head}\r\n").as_bytes())?;
        client.write_all(&body)
    }
}

fn refuse(mut client: &TcpStream, status: u16, code: &str) -> io::Result<()> {
    let xml = format!("<Error><Code>{code}</Code></Error>");
    let head = format!("HTTP/1.1 {status} No\r\nContent-Length: {}", xml.len());
    write!(client, "{head}\r\nConnection: close\r\n\r\n{xml}")
}

/// Returns the lines before the empty one, and the value of `Content-Length`.
pub(crate) fn read_head(stream: &mut impl BufRead) -> io::Result<(String, usize)> {
    let mut head = String::new();
    let mut length = 0;
    for line in stream.lines() {
        let line = line?;
        if line.is_empty() {
            return Ok((head, length));
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        head += &line;
        head += "\r\n";
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
