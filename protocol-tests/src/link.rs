//! A TCP proxy on loopback whose faults a test controls: it resets, refuses, delays, slows down and
//! redirects connections. [`Cluster::use_links`](crate::cluster::Cluster::use_links) puts one
//! between each node and each controller.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use nix::libc::linger;
use nix::sys::socket::{self, Backlog, sockopt};

use crate::broker::free_port;
use crate::wait::pause;

/// The most bytes that are forwarded in one step.
const CHUNK_BYTES: usize = 64 << 10;

/// A proxy to one address. It closes its port and its connections when it is dropped.
pub struct Link {
    address: String,
    shared: Arc<Shared>,
}

struct Shared {
    listener: TcpListener,
    state: Mutex<State>,
    mode_changed: Condvar,
}

#[derive(Default)]
struct State {
    target: String,
    mode: Mode,
    delay: Duration,
    bytes_per_second: Option<u32>,
    /// The bytes that may still pass towards the target before the link is cut.
    bytes_left: Option<usize>,
    forwarded_bytes: usize,
    returned_bytes: usize,
    accepted: usize,
    open: BTreeMap<usize, OpenConnection>,
}

/// What happens to a new connection.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Forward,
    Refuse,
    Reset,
    Dropped,
}

struct OpenConnection {
    sockets: [Arc<TcpStream>; 2],
    /// The delay of the next bytes towards the target.
    stall: Duration,
}

impl Link {
    /// Starts a proxy to `target`, which is `host:port`.
    pub fn to(target: &str) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let shared = Arc::new(Shared {
            listener: TcpListener::bind(&address).expect("the port is free"),
            state: Mutex::new(State {
                target: target.to_owned(),
                ..State::default()
            }),
            mode_changed: Condvar::new(),
        });
        let accepting = shared.clone();
        thread::spawn(move || accepting.accept_connections());
        Self { address, shared }
    }

    /// The address of the proxy, as `host:port`.
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// Leads new connections to another address. Open ones stay until [`Self::reset`].
    pub fn redirect(&self, target: &str) {
        target.clone_into(&mut self.shared.state().target);
    }

    /// Resets the open connections. New ones work at once.
    pub fn reset(&self) {
        self.shared.state().reset_connections();
    }

    /// Resets the open connections and refuses new ones, as a proxy does whose process has ended.
    pub fn cut(&self) {
        self.shared.set_mode(Mode::Refuse);
    }

    /// Refuses new connections and closes the open ones in order, as a proxy does that stops.
    pub fn close(&self) {
        let open = std::mem::take(&mut self.shared.state().open);
        self.cut();
        for socket in open.values().flat_map(|connection| &connection.sockets) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Resets the open connections, and each new one after accepting it, as a proxy does that
    /// cannot reach its target.
    pub fn reject(&self) {
        self.shared.set_mode(Mode::Reset);
    }

    /// Cuts the link in place of forwarding more than `bytes` further bytes towards the target.
    pub fn cut_after(&self, bytes: usize) {
        self.shared.state().bytes_left = Some(bytes);
    }

    /// Whether new connections fail.
    pub fn is_cut(&self) -> bool {
        self.shared.state().mode != Mode::Forward
    }

    /// Forwards new connections again, without a limit of bytes.
    pub fn restore(&self) {
        self.shared.state().bytes_left = None;
        self.shared.set_mode(Mode::Forward);
    }

    /// Delays the bytes of each direction. A new connection costs a round trip.
    pub fn set_delay(&self, one_way: Duration) {
        self.shared.state().delay = one_way;
    }

    /// Limits the rate of each connection in each direction.
    pub fn set_rate(&self, bytes_per_second: Option<u32>) {
        self.shared.state().bytes_per_second = bytes_per_second;
    }

    /// Delays the next request on each open connection, as lost packets do.
    pub fn stall(&self, delay: Duration) {
        for connection in self.shared.state().open.values_mut() {
            connection.stall = delay;
        }
    }

    /// The number of connections that were accepted so far.
    pub fn accepted_connections(&self) -> usize {
        self.shared.state().accepted
    }

    /// The number of bytes that were forwarded towards the target so far.
    pub fn forwarded_bytes(&self) -> usize {
        self.shared.state().forwarded_bytes
    }

    /// The number of bytes that were forwarded from the target so far.
    pub fn returned_bytes(&self) -> usize {
        self.shared.state().returned_bytes
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.set_mode(Mode::Dropped);
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_mode(&self, mode: Mode) {
        let mut state = self.state();
        let was_listening = std::mem::replace(&mut state.mode, mode) != Mode::Refuse;
        if !matches!(mode, Mode::Refuse | Mode::Dropped) {
            socket::listen(&self.listener, Backlog::MAXCONN).expect("the port is still bound");
        } else if was_listening {
            // The socket stops listening, but keeps its port. Connections that it accepts later would
            // inherit a second shutdown.
            let _ = socket::shutdown(self.listener.as_raw_fd(), socket::Shutdown::Read);
        }
        if mode != Mode::Forward {
            state.reset_connections();
        }
        self.mode_changed.notify_all();
    }

    fn accept_connections(self: Arc<Self>) {
        loop {
            if let Ok((client, _)) = self.listener.accept() {
                let shared = self.clone();
                // A client that cannot be served sees its connection close.
                thread::spawn(move || shared.serve(client));
            }
            let is_closed = |state: &mut State| state.mode == Mode::Refuse;
            let state = self.mode_changed.wait_while(self.state(), is_closed);
            if state.unwrap_or_else(PoisonError::into_inner).mode == Mode::Dropped {
                return;
            }
        }
    }

    fn serve(&self, client: TcpStream) -> io::Result<()> {
        let (number, target, delay, mode) = {
            let mut state = self.state();
            state.accepted += 1;
            let target = state.target.clone();
            (state.accepted, target, state.delay, state.mode)
        };
        if mode != Mode::Forward {
            reset(&client);
            return Ok(());
        }
        pause(2 * delay);
        let server = TcpStream::connect(target).inspect_err(|_| reset(&client))?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let client = Arc::new(client);
        let server = Arc::new(server);
        {
            let mut state = self.state();
            let connection = OpenConnection {
                sockets: [client.clone(), server.clone()],
                stall: Duration::ZERO,
            };
            state.open.insert(number, connection);
            if state.mode != Mode::Forward {
                state.reset_connections();
            }
        }
        thread::scope(|scope| {
            scope.spawn(|| self.forward(number, &server, &client, false));
            self.forward(number, &client, &server, true);
        });
        self.state().open.remove(&number);
        Ok(())
    }

    fn forward(&self, number: usize, mut from: &TcpStream, mut to: &TcpStream, is_inward: bool) {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(len @ 1..) = from.read(&mut chunk) {
            let delay = self.state().take_delay(number, len, is_inward);
            pause(delay);
            if !self.state().open.contains_key(&number) {
                break;
            }
            if is_inward && !self.state().count_forwarded(len) {
                return self.set_mode(Mode::Refuse);
            }
            if !is_inward {
                self.state().returned_bytes += len;
            }
            if to.write_all(&chunk[..len]).is_err() {
                break;
            }
        }
        // After a reset, an orderly end must not reach the other side first.
        if self.state().open.contains_key(&number) {
            let _ = to.shutdown(Shutdown::Write);
        }
    }
}

impl State {
    fn reset_connections(&mut self) {
        for connection in std::mem::take(&mut self.open).into_values() {
            connection.sockets.iter().for_each(|socket| reset(socket));
        }
    }

    /// How long `len` bytes of a connection are held back.
    fn take_delay(&mut self, number: usize, len: usize, is_inward: bool) -> Duration {
        let connection = self.open.get_mut(&number).filter(|_| is_inward);
        let stall = connection.map_or(Duration::ZERO, |it| std::mem::take(&mut it.stall));
        let transfer = |rate| Duration::from_secs(len as u64) / rate;
        self.delay + stall + self.bytes_per_second.map_or(Duration::ZERO, transfer)
    }

    /// Counts bytes towards the target; returns false if they exceed the limit.
    fn count_forwarded(&mut self, len: usize) -> bool {
        if self.bytes_left.is_some_and(|left| left < len) {
            return false;
        }
        self.bytes_left = self.bytes_left.map(|left| left - len);
        self.forwarded_bytes += len;
        true
    }
}

/// Wakes the reader of a socket, and makes closing the socket send a reset.
fn reset(stream: &TcpStream) {
    let at_once = linger {
        l_onoff: 1,
        l_linger: 0,
    };
    // Both calls fail only if the connection has already ended.
    let _ = socket::setsockopt(stream, sockopt::Linger, &at_once);
    let _ = stream.shutdown(Shutdown::Read);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a server that responds to each byte with `reply`, and returns its address.
    fn server(reply: u8) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                thread::spawn(move || {
                    while stream.read_exact(&mut [0]).is_ok() && stream.write_all(&[reply]).is_ok()
                    {
                    }
                });
            }
        });
        address
    }

    fn ask(mut stream: &TcpStream) -> io::Result<u8> {
        let mut reply = [0];
        stream.write_all(&[0])?;
        stream.read_exact(&mut reply).map(|()| reply[0])
    }

    #[test]
    fn a_link_forwards_refuses_and_redirects() {
        let link = Link::to(&server(1));
        let connect = || TcpStream::connect(link.address());
        let first = connect().unwrap();
        assert_eq!(ask(&first).unwrap(), 1);

        link.cut();
        assert!(ask(&first).is_err());
        assert_eq!(
            connect().unwrap_err().kind(),
            io::ErrorKind::ConnectionRefused
        );
        link.reject();
        assert!(connect().and_then(|stream| ask(&stream)).is_err());

        link.redirect(&server(2));
        link.restore();
        link.cut_after(1);
        let second = connect().unwrap();
        assert_eq!(ask(&second).unwrap(), 2);
        assert!(ask(&second).is_err());
        assert!(link.is_cut());
        assert_eq!(link.forwarded_bytes(), 2);
    }
}
