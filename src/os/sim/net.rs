//! TCP between simulated hosts.
//!
//! Each socket has a task that delivers its packets in order. A lost packet is sent again after a
//! growing timeout and holds back the later ones. Buffers have no limit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, BytesMut};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::process;
use crate::os::clock;
use crate::os::disk::File;

const RETRANSMISSION_MIN: Duration = Duration::from_millis(200);
const RETRANSMISSION_MAX: Duration = Duration::from_secs(3);

thread_local! {
    static NETWORK: RefCell<Network> = RefCell::default();
}

/// The quality of the path from one host to another, in this direction only.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) delay_ms_max: usize,
    pub(crate) loss_percent: usize,
}

impl Link {
    pub(crate) const HEALTHY: Self = Self {
        delay_ms_max: 3,
        loss_percent: 0,
    };
    pub(crate) const CUT: Self = Self {
        loss_percent: 100,
        ..Self::HEALTHY
    };
}

pub(crate) fn set_link(from: IpAddr, to: IpAddr, link: Link) {
    NETWORK.with_borrow_mut(|network| network.links.insert((from, to), link));
}

/// Resets all connections of a host at both ends. Packets on their way are lost.
pub(crate) fn reset_connections(host: IpAddr) {
    NETWORK.with_borrow_mut(|network| {
        for socket in network.sockets.values_mut() {
            if [socket.route.from.ip(), socket.route.to.ip()].contains(&host) {
                socket.receive(Packet::Reset);
            }
        }
    });
}

/// Closes the sockets of a host, as the end of its process does.
pub(super) fn close_all(host: IpAddr) {
    NETWORK.with_borrow_mut(|network| {
        network.listeners.retain(|address, _| address.ip() != host);
        let sockets = &mut network.sockets;
        sockets.retain(|_, socket| socket.route.from.ip() != host);
    });
}

pub(super) fn power_off(host: IpAddr) {
    close_all(host);
    NETWORK.with_borrow_mut(|network| {
        network.powered_off.insert(host);
        *network.power_losses.entry(host).or_default() += 1;
    });
}

/// Returns whether the host was off.
pub(super) fn power_on(host: IpAddr) -> bool {
    NETWORK.with_borrow_mut(|network| network.powered_off.remove(&host))
}

/// Simulated hosts have no names.
pub(in crate::os) fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    let ip = host.parse().map_err(|_| io::ErrorKind::AddrNotAvailable)?;
    Ok(SocketAddr::new(ip, port))
}

/// A listening socket.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(in crate::os) address: SocketAddr,
    backlog: Mutex<UnboundedReceiver<Stream>>,
}

impl Listener {
    pub(in crate::os) fn bind(address: SocketAddr) -> Self {
        let (sender, backlog) = unbounded_channel();
        if process::current().is_alive() {
            NETWORK.with_borrow_mut(|network| network.listeners.insert(address, sender));
        }
        let backlog = Mutex::new(backlog);
        Self { address, backlog }
    }

    pub(in crate::os) async fn accept(&self) -> io::Result<Stream> {
        let stream = self.backlog.lock().await.recv().await;
        stream.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

/// One end of a connection, closed when dropped.
#[derive(Debug)]
pub(crate) struct Stream(Route);

impl Stream {
    pub(in crate::os) async fn connect(to: SocketAddr) -> io::Result<Self> {
        if !process::current().is_alive() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let stream = NETWORK.with_borrow_mut(|network| {
            network.connections += 1;
            let port = 32_768 + u16::try_from(network.connections % 32_768).unwrap();
            let from = SocketAddr::new(process::current().host.ip(), port);
            let socket = 2 * network.connections;
            network.open(Route { socket, from, to }, Packet::Connect)
        });
        let accepted = |cx: &mut Context<'_>| stream.poll_until(cx, |socket| socket.is_accepted);
        std::future::poll_fn(accepted).await;
        let is_open = stream.with_socket(|_| Ok(()));
        is_open.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(stream)
    }

    pub(in crate::os) fn local_addr(&self) -> SocketAddr {
        self.0.from
    }

    pub(in crate::os) fn peer_addr(&self) -> SocketAddr {
        self.0.to
    }

    pub(in crate::os) fn poll_read_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll_until(cx, Socket::is_readable)
    }

    pub(in crate::os) fn try_receive(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.with_socket(|socket| {
            if !socket.is_readable() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let len = socket.received.len().min(buffer.chunk_mut().len());
            buffer.put_slice(&socket.received[..len]);
            socket.received.advance(len);
            Ok(len)
        })
    }

    /// Sends the bytes, or sometimes only the first of them; returns their number.
    pub(in crate::os) fn send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut bytes = BytesMut::new();
        slices.iter().for_each(|slice| bytes.put_slice(slice));
        if super::one_in(32) {
            bytes.truncate(1 + super::below(bytes.len()));
        }
        let len = bytes.len();
        self.with_socket(|socket| socket.send(Packet::Data(bytes)))?;
        Ok(len)
    }

    pub(in crate::os) fn send_file(&self, file: &File, at: u64, len: usize) -> io::Result<usize> {
        let mut bytes = vec![0; len];
        let len = file.read_at(&mut bytes, at)?;
        self.send(&[IoSlice::new(&bytes[..len])])
    }

    pub(in crate::os) fn shut_down(&self, half: Shutdown) -> io::Result<()> {
        self.with_socket(|socket| {
            if half != Shutdown::Write {
                socket.receive(Packet::End);
            }
            if half != Shutdown::Read {
                socket.outgoing = None;
            }
            Ok(())
        })
    }

    /// Waits for a condition or for the reset of the connection.
    fn poll_until(&self, cx: &Context<'_>, condition: fn(&Socket) -> bool) -> Poll<()> {
        let polled = self.with_socket(|socket| {
            if condition(socket) {
                return Ok(Poll::Ready(()));
            }
            socket.reader = Some(cx.waker().clone());
            Ok(Poll::Pending)
        });
        polled.unwrap_or(Poll::Ready(()))
    }

    fn with_socket<T>(&self, work: impl FnOnce(&mut Socket) -> io::Result<T>) -> io::Result<T> {
        NETWORK.with_borrow_mut(|network| match network.sockets.get_mut(&self.0.socket) {
            Some(socket) if !socket.is_reset => work(socket),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        NETWORK.with_borrow_mut(|network| network.sockets.remove(&self.0.socket));
    }
}

#[derive(Default)]
struct Network {
    listeners: BTreeMap<SocketAddr, UnboundedSender<Stream>>,
    sockets: BTreeMap<u64, Socket>,
    connections: u64,
    links: BTreeMap<(IpAddr, IpAddr), Link>,
    powered_off: BTreeSet<IpAddr>,
    power_losses: BTreeMap<IpAddr, u32>,
}

/// One direction of a connection.
#[derive(Clone, Copy, Debug)]
struct Route {
    /// The id of the sending socket. That of the receiving socket differs in the lowest bit.
    socket: u64,
    from: SocketAddr,
    to: SocketAddr,
}

struct Socket {
    route: Route,
    /// Packets with the times at which they were sent. Closing the channel sends [`Packet::End`].
    outgoing: Option<UnboundedSender<(Instant, Packet)>>,
    received: BytesMut,
    reader: Option<Waker>,
    is_accepted: bool,
    has_ended: bool,
    is_reset: bool,
}

#[derive(Hash)]
enum Packet {
    Connect,
    Accept,
    Data(BytesMut),
    End,
    Reset,
}

impl Network {
    /// Creates a socket that sends `first`.
    fn open(&mut self, route: Route, first: Packet) -> Stream {
        let socket = Socket {
            route,
            outgoing: Some(self.start_sending(route, first)),
            received: BytesMut::new(),
            reader: None,
            is_accepted: false,
            has_ended: false,
            is_reset: false,
        };
        self.sockets.insert(route.socket, socket);
        Stream(route)
    }

    fn start_sending(&self, route: Route, first: Packet) -> UnboundedSender<(Instant, Packet)> {
        let (sender, packets) = unbounded_channel();
        sender.send((clock::now(), first)).unwrap();
        let power_losses = self.power_losses_of_sender(route);
        tokio::task::spawn_local(transmit(route, packets, power_losses));
        sender
    }

    fn power_losses_of_sender(&self, route: Route) -> u32 {
        *self.power_losses.get(&route.from.ip()).unwrap_or(&0)
    }

    fn link(&self, route: Route) -> Link {
        if self.powered_off.contains(&route.to.ip()) {
            return Link::CUT;
        }
        let link = self.links.get(&(route.from.ip(), route.to.ip()));
        link.copied().unwrap_or(Link::HEALTHY)
    }

    fn deliver(&mut self, route: Route, packet: Packet) {
        super::trace((route.socket, &packet));
        let back = Route {
            socket: route.socket ^ 1,
            from: route.to,
            to: route.from,
        };
        if let Some(socket) = self.sockets.get_mut(&back.socket) {
            return socket.receive(packet);
        }
        match (packet, self.listeners.get(&route.to).cloned()) {
            (Packet::Connect, Some(backlog)) if !backlog.is_closed() => {
                backlog.send(self.open(back, Packet::Accept)).unwrap();
            }
            (Packet::End | Packet::Reset, _) => {}
            _ => drop(self.start_sending(back, Packet::Reset)),
        }
    }
}

impl Socket {
    fn is_readable(&self) -> bool {
        self.has_ended || !self.received.is_empty()
    }

    fn send(&self, packet: Packet) -> io::Result<()> {
        let outgoing = self.outgoing.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        outgoing.send((clock::now(), packet)).unwrap();
        Ok(())
    }

    fn receive(&mut self, packet: Packet) {
        match packet {
            Packet::Connect | Packet::Accept => self.is_accepted = true,
            Packet::Data(bytes) => self.received.unsplit(bytes),
            Packet::End => self.has_ended = true,
            Packet::Reset => self.is_reset = true,
        }
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

/// Delivers the packets of a socket, also after its process has ended, until its host loses power.
async fn transmit(
    route: Route,
    mut packets: UnboundedReceiver<(Instant, Packet)>,
    power_losses: u32,
) {
    let link = || NETWORK.with_borrow(|network| network.link(route));
    loop {
        let next = packets.recv().await;
        let (sent, packet) = next.unwrap_or_else(|| (clock::now(), Packet::End));
        clock::sleep_until(sent + super::millis(0..=link().delay_ms_max)).await;
        let mut timeout = RETRANSMISSION_MIN;
        while super::below(100) < link().loss_percent {
            clock::sleep(timeout).await;
            timeout = (2 * timeout).min(RETRANSMISSION_MAX);
        }
        if NETWORK.with_borrow(|network| network.power_losses_of_sender(route)) != power_losses {
            return;
        }
        let is_last = matches!(packet, Packet::End | Packet::Reset);
        NETWORK.with_borrow_mut(|network| network.deliver(route, packet));
        if is_last {
            return;
        }
    }
}
