//! Idle connections, and connections that wait for records in a long poll.

use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use protocol_tests::load::connect;
use protocol_tests::load::frames::{FetchFrame, TopicIdPartition};
use protocol_tests::load::produce::first_frame;
use protocol_tests::load::stream::LoadStream;
use protocol_tests::wire::{api_versions, frame};
use rustls::ClientConfig;

/// Opens this number of connections. Each sends one ApiVersions request, as clients do.
pub fn open_connections(port: u16, count: usize) -> io::Result<Vec<TcpStream>> {
    let request = frame(3, 1, &api_versions());
    (0..count)
        .map(|_| {
            let mut stream = connect(port)?;
            stream.write_all(&request)?;
            skip_response(&mut stream)?;
            Ok(stream)
        })
        .collect()
}

/// Like [`open_connections`], with TLS.
pub fn open_tls_connections(
    port: u16,
    tls: &Arc<ClientConfig>,
    count: usize,
) -> io::Result<Vec<LoadStream>> {
    let request = frame(3, 1, &api_versions());
    (0..count)
        .map(|_| {
            let mut stream = LoadStream::open(port, Some(tls))?;
            stream.write_all(&request)?;
            skip_response(&mut stream)?;
            Ok(stream)
        })
        .collect()
}

/// Sends a Fetch for the end of an empty partition on each connection, which the broker holds.
pub fn start_long_polls(
    streams: &mut [TcpStream],
    targets: &[TopicIdPartition],
    max_wait: Duration,
) -> io::Result<()> {
    for (stream, target) in streams.iter_mut().zip(targets.iter().cycle()) {
        stream.write_all(FetchFrame::new(*target, max_wait, 1 << 20).with_offset(2, 0))?;
    }
    Ok(())
}

fn skip_response(stream: &mut impl io::Read) -> io::Result<()> {
    let mut bytes = Vec::new();
    let mut piece = [0; 4096];
    while first_frame(&bytes)?.is_none() {
        match stream.read(&mut piece)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => bytes.extend(&piece[..read]),
        }
    }
    Ok(())
}
