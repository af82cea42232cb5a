//! Ports for servers that a test starts later, starts again, or expects to be absent.

use std::{
    hash::{BuildHasher, RandomState},
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    ops::Range,
};

/// Below the ports of `bind(0)` and of outgoing connections, which the kernel hands out again once they are closed.
const PORTS: Range<u16> = 20_000..28_000;

/// Returns a free TCP address on loopback that no other test gets while this process lives.
///
/// The UDP port of the same number is its lock.
///
/// # Panics
///
/// If no port is free.
pub fn reserve_address() -> SocketAddr {
    // A random start avoids the port of a test that has just ended, whose clients may still connect.
    let start = RandomState::new().hash_one(()) as usize % PORTS.len();
    for port in PORTS.cycle().skip(start).take(PORTS.len()) {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if let Ok(lock) = UdpSocket::bind(address)
            && TcpListener::bind(address).is_ok()
        {
            std::mem::forget(lock);
            return address;
        }
    }
    panic!("no loopback port in {PORTS:?} is free");
}
