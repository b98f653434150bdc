//! In-memory connections that behave like TCP: ordered, with a window, and with exponential back-off for
//! retransmissions of lost packets.

mod links;
mod rules;
mod socket;

pub(crate) use links::Links;
pub(crate) use rules::{Effect, LookupFault, ProcessSet, Route, Rules};

use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, conditions};
use bytes::Bytes;
use dtkv_host::network::{Duplex, Incoming};
use rand::RngExt;
use rand::rngs::SmallRng;
use socket::Socket;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::io;
use std::mem::ManuallyDrop;
use std::net::{IpAddr, SocketAddr};
use std::task::Waker;
use tokio::sync::mpsc;

/// The initial retransmission timeout of Linux. It doubles with each attempt.
const RESEND_AFTER_MIN: Ms = 200;
const RESEND_AFTER_MAX: Ms = 120_000;
const SYN_RESEND_AFTER_MIN: Ms = 1_000;
/// Where large packets are lost, these still pass.
const SMALL_PACKET_BYTES_MAX: usize = 1_400;

thread_local! {
    static NETWORK: ManuallyDrop<RefCell<Network>> = ManuallyDrop::default();
}

pub(crate) fn with<T>(work: impl FnOnce(&mut Network) -> T) -> T {
    NETWORK.with(|network| work(&mut network.borrow_mut()))
}

/// A port of the machine of a process.
pub(crate) fn address(process: ProcessId, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, process as u8], port))
}

type Backlog = mpsc::UnboundedSender<(Box<dyn Duplex>, SocketAddr)>;

#[derive(Default)]
pub(crate) struct Network {
    pub rules: Rules,
    /// A packet takes up to this long without any fault, and at least until the next tick.
    pub latency_max: Ms,
    pub links: Links,
    budgets: links::Budgets,
    /// The round-robin queue of the connection sides that have packets for a narrow link.
    send_queue: VecDeque<(u64, usize)>,
    /// How many connections each process has opened to each other one.
    dialled: BTreeMap<[ProcessId; 2], u64>,
    listeners: BTreeMap<SocketAddr, Backlog>,
    connections: BTreeMap<u64, Connection>,
    opened: u64,
    /// When to try to deliver the first packet that a side of a connection has sent, as (time, connection, side).
    due: BinaryHeap<Reverse<(Ms, u64, usize)>>,
}

/// A connection. Side 0 has dialled, and side 1 has accepted.
struct Connection {
    processes: [ProcessId; 2],
    sides: [Side; 2],
}

#[derive(Default)]
struct Side {
    /// Packets that wait for bandwidth on a narrow link, each with its latency once it is sent.
    queued: VecDeque<(Ms, Packet)>,
    is_scheduled: bool,
    /// Packets on their way to the other side, each with its earliest arrival.
    sent: VecDeque<(Ms, Packet)>,
    is_due: bool,
    resend_after: Ms,
    /// When a narrow link is free again, in microseconds.
    free_at_us: u64,
    /// The bytes that the other side has not read yet.
    unread_bytes: usize,
    received: VecDeque<Bytes>,
    has_received_end: bool,
    is_reset: bool,
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

enum Packet {
    Data(Bytes),
    End,
    Reset,
}

impl Packet {
    fn bytes(&self) -> usize {
        if let Packet::Data(bytes) = self { bytes.len() } else { 0 }
    }
}

impl Side {
    fn forget_packets(&mut self) {
        self.queued.clear();
        self.sent.clear();
    }

    fn wake(&mut self) {
        [self.reader.take(), self.writer.take()].into_iter().flatten().for_each(Waker::wake);
    }

    fn receive(&mut self, packet: Packet) {
        match packet {
            Packet::Data(bytes) => self.received.push_back(bytes),
            Packet::End => self.has_received_end = true,
            Packet::Reset => self.is_reset = true,
        }
        if self.is_reset { self.wake() } else { self.reader.take().into_iter().for_each(Waker::wake) }
    }
}

pub(crate) async fn connect(from: ProcessId, to: SocketAddr) -> io::Result<Box<dyn Duplex>> {
    let IpAddr::V4(host) = to.ip() else { return Err(io::ErrorKind::NetworkUnreachable.into()) };
    let processes = [from, host.octets()[3].into()];
    let mut resend_after = SYN_RESEND_AFTER_MIN;
    loop {
        let [there, back] =
            [0, 1].map(|side| with(|network| network.rules.conditions(None, processes, side)));
        if !there.is_lost && !back.is_lost {
            let distance = with(|network| network.links.delay_between(processes));
            time::sleep(1 + there.delay + back.delay + 2 * distance).await;
            let listener = with(|network| network.listeners.get(&to).cloned());
            let listener = listener.filter(|listener| !listener.is_closed() && !there.is_refused);
            let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
            let id = with(|network| network.open(processes));
            let _ = listener.send((Box::new(Socket { id, side: 1 }), address(from, 0)));
            return Ok(Box::new(Socket { id, side: 0 }));
        }
        time::sleep(resend_after).await;
        resend_after *= 2;
    }
}

impl Network {
    pub(super) fn listen(&mut self, address: SocketAddr) -> Incoming {
        let (listener, incoming) = mpsc::unbounded_channel();
        self.listeners.insert(address, listener);
        incoming
    }

    fn open(&mut self, processes: [ProcessId; 2]) -> u64 {
        self.opened += 1;
        *self.dialled.entry(processes).or_default() += 1;
        self.connections.insert(self.opened, Connection { processes, sides: Default::default() });
        self.opened
    }

    /// How many connections one process has opened to another.
    pub fn dialled(&self, from: ProcessId, to: ProcessId) -> u64 {
        self.dialled.get(&[from, to]).copied().unwrap_or(0)
    }

    fn send(&mut self, id: u64, side: usize, packet: Packet) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let distance = self.links.delay_between(connection.processes);
        if distance > 0 {
            trace::count(conditions::PACKET_BETWEEN_REGIONS);
        }
        let delay = self.rules.conditions(Some(id), connection.processes, side).delay
            + distance
            + rand::random_range(0..=self.latency_max);
        if self.links.bytes_per_second.is_none() {
            return self.launch(id, side, time::now() + delay, packet);
        }
        let sender = &mut connection.sides[side];
        sender.queued.push_back((delay, packet));
        if !std::mem::replace(&mut sender.is_scheduled, true) {
            self.send_queue.push_back((id, side));
        }
    }

    /// Transmits queued packets over narrow links, round-robin among connections, with the bandwidth of one tick of
    /// length `tick`.
    pub fn transmit(&mut self, tick: Ms) {
        let Some(rate) = self.links.bytes_per_second else { return };
        self.budgets.refill(rate * tick / 1_000);
        // Connections that find no budget left go first in the next tick.
        let mut waiting = VecDeque::new();
        while let Some((id, side)) = self.send_queue.pop_front() {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            let from = connection.processes[side];
            let to = connection.processes[1 - side];
            if !self.budgets.has_budget(from, to) {
                waiting.push_back((id, side));
                continue;
            }
            let sender = &mut connection.sides[side];
            let mut packets = Vec::new();
            let mut bytes = 0;
            while Some(bytes) < self.links.quantum_bytes()
                && let Some((delay, packet)) = sender.queued.pop_front()
            {
                bytes += packet.bytes();
                packets.push((time::tick() - tick + delay, packet));
            }
            sender.is_scheduled = !sender.queued.is_empty();
            self.send_queue.extend(sender.is_scheduled.then_some((id, side)));
            self.budgets.spend(from, to, bytes);
            packets.into_iter().for_each(|(arrival, packet)| self.launch(id, side, arrival, packet));
        }
        if !waiting.is_empty() {
            trace::count(conditions::LINK_SATURATED);
        }
        self.send_queue = waiting;
    }

    fn launch(&mut self, id: u64, side: usize, arrival: Ms, packet: Packet) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let sender = &mut connection.sides[side];
        sender.sent.push_back((arrival, packet));
        if !std::mem::replace(&mut sender.is_due, true) {
            self.due.push(Reverse((arrival, id, side)));
        }
    }

    /// Delivers the packets that have arrived by the beginning of this tick.
    pub fn deliver(&mut self) {
        while let Some(&Reverse((due_at, id, side))) = self.due.peek()
            && due_at <= time::tick()
        {
            self.due.pop();
            if let Some(again) = self.deliver_from(id, side) {
                self.due.push(Reverse((again, id, side)));
            }
        }
    }

    /// Delivers the packets of one side that are due, and returns when to try again.
    fn deliver_from(&mut self, id: u64, side: usize) -> Option<Ms> {
        let now = time::tick();
        let connection = self.connections.get_mut(&id)?;
        let conditions = self.rules.conditions(Some(id), connection.processes, side);
        let [sender, receiver] = connection.sides.get_disjoint_mut([side, 1 - side]).ok()?;
        let mut is_unwanted = false;
        let again = loop {
            let Some((arrival, packet)) = sender.sent.front() else { break None };
            let bytes = packet.bytes();
            let arrival = (*arrival).max(sender.free_at_us / 1_000);
            if arrival > now {
                break Some(arrival);
            }
            if conditions.is_lost || (conditions.loses_large && bytes > SMALL_PACKET_BYTES_MAX) {
                sender.resend_after = (2 * sender.resend_after).clamp(RESEND_AFTER_MIN, RESEND_AFTER_MAX);
                break Some(now + sender.resend_after);
            }
            sender.resend_after = 0;
            if let Some(rate) = conditions.bytes_per_second {
                sender.free_at_us = sender.free_at_us.max(now * 1_000) + bytes as u64 * 1_000_000 / rate;
            }
            trace::mix([now, id, bytes as u64]);
            is_unwanted |= receiver.is_closed && bytes > 0;
            receiver.receive(sender.sent.pop_front()?.1);
        };
        sender.is_due = again.is_some();
        if is_unwanted {
            self.send(id, 1 - side, Packet::Reset);
        }
        again
    }

    /// A random open connection of a process, with its (dialling, accepting) processes. Prefers the newest.
    pub fn pick(&self, process: ProcessId, rng: &mut SmallRng) -> Option<(u64, [ProcessId; 2])> {
        let open = self.connections.iter().rev().filter(|(_, connection)| {
            connection.processes.contains(&process) && connection.sides.iter().all(|side| !side.is_closed)
        });
        let open: Vec<_> = open.map(|(id, connection)| (*id, connection.processes)).collect();
        let among = if rng.random_bool(0.5) { 1 } else { open.len().max(1) };
        open.get(rng.random_range(0..among)).copied()
    }

    /// Breaks the connections that some processes have opened to others.
    pub fn reset_dialled(&mut self, from: ProcessSet, to: ProcessSet) {
        let is_struck = |[dialler, other]: [ProcessId; 2]| from.contains(dialler) && to.contains(other);
        let struck = self.connections.iter().filter(|(_, connection)| is_struck(connection.processes));
        struck.map(|(id, _)| *id).collect::<Vec<_>>().into_iter().for_each(|id| self.reset(id));
    }

    /// Breaks a connection, as a router does that has forgotten it.
    pub fn reset(&mut self, id: u64) {
        for side in self.connections.get_mut(&id).into_iter().flat_map(|connection| &mut connection.sides) {
            side.forget_packets();
            side.receive(Packet::Reset);
        }
    }
}
