//! Ports for servers of tests that start later, stop, or start again.
//!
//! Port 0 suits only a listener that stays open: once it is closed, the system may give its port to any other socket.

use anyhow::{Context, Result};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use tokio::net::TcpSocket;

/// Below the ephemeral ports, which the system hands out by itself.
const PORTS: Range<u16> = 20_000..30_000;
/// Number of ports that a program reserves at a time.
const BLOCK: u16 = 50;

/// TCP ports that this program has reserved.
struct Block {
    unused: Range<u16>,
    /// The UDP port with the block's first number. The system releases it when the program exits, even after a crash.
    _lock: UdpSocket,
}

impl Block {
    fn reserve(first: u16) -> Option<Block> {
        let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
        Some(Block { unused: first..first + BLOCK, _lock: lock })
    }

    fn reserve_any() -> Result<Block> {
        let firsts = PORTS.step_by(BLOCK.into());
        let count = firsts.len();
        let block = firsts.cycle().skip(rand::random_range(0..count)).take(count).find_map(Block::reserve);
        block.with_context(|| format!("other test programs have reserved all ports in {PORTS:?}"))
    }
}

/// Finds free ports on loopback. Never returns a port twice, because its server may be down or not listening yet.
///
/// # Errors
/// When there are not enough.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let mut ports = Vec::new();
    while ports.len() < count {
        match blocks.last_mut().and_then(|block| block.unused.next()) {
            Some(port) if is_free(port)? => ports.push(port),
            Some(_) => {}
            None => blocks.push(Block::reserve_any()?),
        }
    }
    Ok(ports)
}

/// An address on loopback with one of the [`free_ports`].
///
/// # Panics
/// When there is none.
#[must_use]
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_ports(1).expect("a free port")[0]).into()
}

/// Whether a port can be bound. Does not listen, because a child process that another thread is just forking would keep
/// the socket open for a moment.
fn is_free(port: u16) -> Result<bool> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    Ok(socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn nobody_else_gets_a_port_that_is_not_in_use_yet() {
        let ports: BTreeSet<u16> =
            [70, 70].into_iter().flat_map(|count| free_ports(count).unwrap()).collect();
        assert_eq!(ports.len(), 140);
        assert!(
            ports.iter().all(|port| PORTS.contains(port) && Block::reserve(port - port % BLOCK).is_none())
        );
    }

    #[test]
    fn the_port_of_a_server_is_not_free() {
        let address = free_address();
        let _server = std::net::TcpListener::bind(address).unwrap();
        assert!(!is_free(address.port()).unwrap());
    }
}
