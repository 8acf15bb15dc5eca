//! A proxy between clients and a broker, which records each request, its response and their times.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, ResponseHeader};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};

use crate::load::frames::{i16_at, i32_at};
use crate::wait::pause;

/// A request that passed the proxy, with its response once there is one.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// The number of the client connection, counted from 0.
    pub connection: usize,
    pub api_key: i16,
    pub version: i16,
    correlation_id: i32,
    pub sent_at: Instant,
    pub answered_at: Option<Instant>,
    /// The response frame without its size field.
    response_frame: Bytes,
}

impl Exchange {
    /// Returns the decoded response if the request was of API `R` and has been answered.
    pub fn response<R: Request>(&self) -> Option<R::Response> {
        self.answered_at.filter(|_| self.api_key == R::KEY)?;
        let mut bytes = self.response_frame.clone();
        let header = R::Response::header_version(self.version);
        ResponseHeader::decode(&mut bytes, header).expect("a response header");
        Some(R::Response::decode(&mut bytes, self.version).expect("a response of this version"))
    }

    pub fn api_name(&self) -> String {
        ApiKey::try_from(self.api_key)
            .map_or_else(|()| self.api_key.to_string(), |key| format!("{key:?}"))
    }
}

/// A recording proxy. Clients only use it if `advertised.listeners` of the broker has its port.
pub struct RecordingProxy {
    port: u16,
    exchanges: Exchanges,
    stopped: Arc<AtomicBool>,
}

type Exchanges = Arc<Mutex<Vec<Exchange>>>;

/// How long the requests of some APIs are held back.
type Delays = &'static [(ApiKey, Duration)];

impl RecordingProxy {
    pub fn start(port: u16, broker_port: u16) -> io::Result<Self> {
        Self::start_with_delays(port, broker_port, &[])
    }

    pub fn start_with_delays(port: u16, broker_port: u16, delays: Delays) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        let proxy = Self {
            port,
            exchanges: Exchanges::default(),
            stopped: Arc::new(AtomicBool::new(false)),
        };
        let exchanges = proxy.exchanges.clone();
        let stopped = proxy.stopped.clone();
        thread::spawn(move || {
            for (number, client) in listener.incoming().enumerate() {
                if stopped.load(Ordering::Acquire) {
                    return;
                }
                // A client that cannot be served sees its connection close.
                if let Ok(client) = client {
                    let _ = forward_connection(number, client, broker_port, delays, &exchanges);
                }
            }
        });
        Ok(proxy)
    }

    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn exchanges(&self) -> Vec<Exchange> {
        lock(&self.exchanges).clone()
    }
}

impl Drop for RecordingProxy {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Release);
        // One more connection wakes the listener thread, which then ends.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn lock(exchanges: &Exchanges) -> MutexGuard<'_, Vec<Exchange>> {
    exchanges.lock().unwrap_or_else(PoisonError::into_inner)
}

fn forward_connection(
    connection: usize,
    client: TcpStream,
    broker_port: u16,
    delays: Delays,
    exchanges: &Exchanges,
) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", broker_port))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let from = client.try_clone()?;
    let to = server.try_clone()?;
    let recorded = exchanges.clone();
    thread::spawn(move || {
        forward_frames(from, to, |frame| {
            lock(&recorded).push(Exchange {
                connection,
                api_key: i16_at(frame, 4),
                version: i16_at(frame, 6),
                correlation_id: i32_at(frame, 8),
                sent_at: Instant::now(),
                answered_at: None,
                response_frame: Bytes::new(),
            });
            for (api, delay) in delays {
                if *api as i16 == i16_at(frame, 4) {
                    pause(*delay);
                }
            }
        });
    });
    let recorded = exchanges.clone();
    thread::spawn(move || {
        forward_frames(server, client, |frame| {
            let id = (connection, i32_at(frame, 4));
            let mut exchanges = lock(&recorded);
            let mut exchanges = exchanges.iter_mut().rev();
            if let Some(found) = exchanges.find(|it| (it.connection, it.correlation_id) == id) {
                found.answered_at = Some(Instant::now());
                found.response_frame = Bytes::copy_from_slice(&frame[4..]);
            }
        });
    });
    Ok(())
}

fn forward_frames(mut from: TcpStream, mut to: TcpStream, mut record: impl FnMut(&[u8])) {
    while let Ok(frame) = read_frame(&mut from) {
        // The shortest request header has an API key, a version and a correlation id.
        if frame.len() >= 12 {
            record(&frame);
        }
        if to.write_all(&frame).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

fn read_frame(from: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    from.read_exact(&mut frame)?;
    let size = u32::from_be_bytes(frame[..4].try_into().expect("four bytes"));
    frame.resize(4 + size as usize, 0);
    from.read_exact(&mut frame[4..])?;
    Ok(frame)
}
