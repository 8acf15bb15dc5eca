//! TCP between simulated hosts.
//!
//! Each socket has a task that delivers its packets in order. A lost packet is sent again after a
//! growing timeout and holds back the later ones. A socket accepts only as many bytes as its send
//! buffer has room for; receive buffers have no limit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, BytesMut};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, oneshot};

use crate::clock;
use crate::disk::File;
use barnabas_base::Backoff;

const RETRANSMISSION_MIN: Duration = Duration::from_millis(200);
const RETRANSMISSION_MAX: Duration = Duration::from_secs(3);
/// Connections that share a slow link take turns after this many bytes.
const PACKET_BYTES_MAX: usize = 8 << 10;
const DEFAULT_SEND_BUFFER_BYTES: usize = 64 << 10;

thread_local! {
    static NETWORK: RefCell<Network> = RefCell::default();
}

/// The quality of the path from one host to another, in this direction only.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub delay_ms_max: usize,
    pub loss_percent: usize,
    /// The bandwidth, which all connections of the link share.
    pub bytes_per_second: Option<usize>,
}

impl Link {
    pub const HEALTHY: Self = Self {
        delay_ms_max: 3,
        loss_percent: 0,
        bytes_per_second: None,
    };
    pub const CUT: Self = Self {
        loss_percent: 100,
        ..Self::HEALTHY
    };
}

/// What happens to a new connection instead of reaching its address.
#[derive(Clone, Copy, Debug)]
pub enum Detour {
    /// A firewall or a proxy refuses it.
    Refused,
    /// It reaches the same port of another host, as with a stale DNS entry.
    To(IpAddr),
    /// It passes a proxy, so the listener sees another port than the client has.
    Proxy,
}

pub fn set_link(from: IpAddr, to: IpAddr, link: Link) {
    NETWORK.with_borrow_mut(|network| network.links.insert((from, to), link));
}

/// Sets or removes the detour of the connections that a host opens to an address from now on.
pub fn set_detour(from: IpAddr, to: SocketAddr, detour: Option<Detour>) {
    NETWORK.with_borrow_mut(|network| match detour {
        Some(detour) => network.detours.insert((from, to), detour),
        None => network.detours.remove(&(from, to)),
    });
}

/// Sets the size of all send buffers.
pub fn set_send_buffers(bytes: usize) {
    NETWORK.with_borrow_mut(|network| network.send_buffer_bytes = Some(bytes));
}

/// Delays what a host sends on its present connections to an address. New connections work.
pub fn stall_connections(from: IpAddr, to: SocketAddr, duration: Duration) {
    NETWORK.with_borrow_mut(|network| {
        let routes = network.sockets.values().map(|socket| socket.route);
        for route in routes.filter(|route| route.from.ip() == from && route.to == to) {
            network.stalls.insert(route.socket, clock::now() + duration);
        }
    });
}

/// Waits until the next data of one host has arrived at another.
pub async fn next_data(from: IpAddr, to: IpAddr) {
    let (sender, arrived) = oneshot::channel();
    NETWORK.with_borrow_mut(|network| network.watchers.insert((from, to), sender));
    arrived.await.expect("a link has one watcher at a time");
}

/// Ends the connections that a host has opened to an address, at both ends. A proxy closes them in
/// order, so that each end takes that for an act of the other. Other connections are reset.
pub fn end_connections_to(from: IpAddr, to: SocketAddr) {
    let is_outgoing = |near: SocketAddr, far| near.ip() == from && far == to;
    NETWORK.with_borrow_mut(|network| {
        for socket in network.sockets.values_mut() {
            let route = socket.route;
            if is_outgoing(route.from, route.to) || is_outgoing(route.to, route.from) {
                if network.proxied.contains(&(route.socket / 2)) {
                    socket.outgoing = None;
                    socket.receive(Packet::End);
                } else {
                    socket.receive(Packet::Reset)
                }
            }
        }
    });
}

/// Resets all connections of a host at both ends. Packets on their way are lost.
pub fn reset_connections(host: IpAddr) {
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
pub(crate) fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    let ip = host.parse().map_err(|_| io::ErrorKind::AddrNotAvailable)?;
    Ok(SocketAddr::new(ip, port))
}

/// A listening socket.
#[derive(Debug)]
pub struct Listener {
    pub(crate) address: SocketAddr,
    backlog: Mutex<UnboundedReceiver<Stream>>,
}

impl Listener {
    /// The listener of a process that has ended gets no connections.
    pub(super) fn bind(address: SocketAddr, is_alive: bool) -> Self {
        let (sender, backlog) = unbounded_channel();
        if is_alive {
            NETWORK.with_borrow_mut(|network| network.listeners.insert(address, sender));
        }
        let backlog = Mutex::new(backlog);
        Self { address, backlog }
    }

    pub(crate) async fn accept(&self) -> io::Result<Stream> {
        let stream = self.backlog.lock().await.recv().await;
        stream.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

/// One end of a connection, closed when dropped.
#[derive(Debug)]
pub struct Stream(Route);

impl Stream {
    pub(super) async fn connect(host: IpAddr, mut to: SocketAddr) -> io::Result<Self> {
        let stream = NETWORK.with_borrow_mut(|network| {
            network.connections += 1;
            let port = 32_768 + u16::try_from(network.connections % 32_768).unwrap();
            let from = SocketAddr::new(host, port);
            match network.detours.get(&(from.ip(), to)) {
                Some(Detour::To(other)) => to.set_ip(*other),
                Some(Detour::Proxy) => drop(network.proxied.insert(network.connections)),
                Some(Detour::Refused) | None => {}
            }
            let socket = 2 * network.connections;
            network.open(Route { socket, from, to }, Packet::Connect)
        });
        let accepted = |cx: &mut Context<'_>| stream.poll_until(cx, |socket| socket.is_accepted);
        std::future::poll_fn(accepted).await;
        let is_open = stream.with_socket(|_| Ok(()));
        is_open.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(stream)
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.0.from
    }

    pub(crate) fn peer_addr(&self) -> SocketAddr {
        self.0.to
    }

    pub(crate) fn poll_read_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll_until(cx, Socket::is_readable)
    }

    pub(crate) fn try_receive(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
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

    /// Sends as many bytes as the buffer has room for, or sometimes fewer; returns their number.
    pub(crate) fn try_send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let room = self.room()?;
        let mut bytes = BytesMut::new();
        for slice in slices {
            bytes.put_slice(&slice[..slice.len().min(room - bytes.len())]);
        }
        if super::one_in(32) {
            bytes.truncate(1 + super::below(bytes.len()));
        }
        let len = bytes.len();
        self.with_socket(|socket| socket.send(bytes))?;
        Ok(len)
    }

    pub(crate) fn poll_send(
        &self,
        cx: &Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_write_ready(cx));
        Poll::Ready(self.try_send(slices))
    }

    pub(crate) async fn send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        std::future::poll_fn(|cx| self.poll_send(cx, slices)).await
    }

    pub(crate) fn try_send_file(&self, file: &File, at: u64, len: usize) -> io::Result<usize> {
        let mut bytes = vec![0; len.min(self.room()?)];
        let len = file.read_at(&mut bytes, at)?;
        self.try_send(&[IoSlice::new(&bytes[..len])])
    }

    pub(crate) async fn send_file(&self, file: &File, at: u64, len: usize) -> io::Result<usize> {
        self.writable().await;
        self.try_send_file(file, at, len)
    }

    pub(crate) async fn writable(&self) {
        std::future::poll_fn(|cx| self.poll_write_ready(cx)).await;
    }

    fn poll_write_ready(&self, cx: &Context<'_>) -> Poll<()> {
        let polled = self.with_socket(|socket| {
            if socket.room > 0 {
                return Ok(Poll::Ready(()));
            }
            socket.writer = Some(cx.waker().clone());
            Ok(Poll::Pending)
        });
        polled.unwrap_or(Poll::Ready(()))
    }

    /// The free bytes of the send buffer; fails if there are none.
    fn room(&self) -> io::Result<usize> {
        self.with_socket(|socket| match socket.room {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            room => Ok(room),
        })
    }

    pub(crate) fn shut_down(&self, half: Shutdown) -> io::Result<()> {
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
    /// When each link with a limited bandwidth has sent the packets that it has begun.
    busy_until: BTreeMap<(IpAddr, IpAddr), Instant>,
    watchers: BTreeMap<(IpAddr, IpAddr), oneshot::Sender<()>>,
    detours: BTreeMap<(IpAddr, SocketAddr), Detour>,
    /// The numbers of the connections that pass a proxy.
    proxied: BTreeSet<u64>,
    /// The sockets whose packets are held back, and until when.
    stalls: BTreeMap<u64, Instant>,
    send_buffer_bytes: Option<usize>,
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
    /// The free bytes of the send buffer, which holds data until it has arrived.
    room: usize,
    writer: Option<Waker>,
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
            room: self.send_buffer_bytes.unwrap_or(DEFAULT_SEND_BUFFER_BYTES),
            writer: None,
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

    /// The time at which a stall and the bandwidth let a packet pass, unless it passes at once.
    fn reserve_link(&mut self, route: Route, packet: &Packet) -> Option<Instant> {
        if let Some(until) = self.stalls.remove(&route.socket) {
            return Some(until);
        }
        let (Packet::Data(bytes), Some(rate)) = (packet, self.link(route).bytes_per_second) else {
            return None;
        };
        let link = (route.from.ip(), route.to.ip());
        let until = self.busy_until.entry(link).or_insert_with(clock::now);
        let micros = bytes.len() as u64 * 1_000_000 / rate as u64;
        *until = clock::now().max(*until) + Duration::from_micros(micros);
        Some(*until)
    }

    fn deliver(&mut self, route: Route, packet: Packet) {
        super::trace((route.socket, &packet));
        if let Packet::Data(bytes) = &packet {
            if let Some(sender) = self.sockets.get_mut(&route.socket) {
                sender.room += bytes.len();
                sender.wake_writer();
            }
            if let Some(watcher) = self.watchers.remove(&(route.from.ip(), route.to.ip())) {
                // The watcher may have given up.
                let _ = watcher.send(());
            }
        }
        let mut back = Route {
            socket: route.socket ^ 1,
            from: route.to,
            to: route.from,
        };
        if let Some(socket) = self.sockets.get_mut(&back.socket) {
            return socket.receive(packet);
        }
        let detour = self.detours.get(&(route.from.ip(), route.to));
        let is_refused = matches!(detour, Some(Detour::Refused));
        match (packet, self.listeners.get(&route.to).cloned()) {
            (Packet::Connect, Some(backlog)) if !backlog.is_closed() && !is_refused => {
                if self.proxied.contains(&(route.socket / 2)) {
                    back.to.set_port(route.from.port() - 16_384);
                }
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

    fn send(&mut self, mut bytes: BytesMut) -> io::Result<()> {
        let outgoing = self.outgoing.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        self.room -= bytes.len();
        while !bytes.is_empty() {
            let packet = Packet::Data(bytes.split_to(bytes.len().min(PACKET_BYTES_MAX)));
            // At the end of a run, the delivering task may be dropped before that of a connection.
            let sent = outgoing.send((clock::now(), packet));
            sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        Ok(())
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    fn receive(&mut self, packet: Packet) {
        match packet {
            Packet::Connect | Packet::Accept => self.is_accepted = true,
            Packet::Data(bytes) => self.received.unsplit(bytes),
            Packet::End => self.has_ended = true,
            Packet::Reset => {
                self.is_reset = true;
                self.wake_writer();
            }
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
        if let Some(turn) = NETWORK.with_borrow_mut(|network| network.reserve_link(route, &packet))
        {
            clock::sleep_until(turn).await;
        }
        let mut timeouts = Backoff::doubling(RETRANSMISSION_MIN);
        while super::below(100) < link().loss_percent {
            clock::sleep(timeouts.next_delay(RETRANSMISSION_MAX)).await;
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
