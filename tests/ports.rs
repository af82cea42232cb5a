//! Ports for servers that a test starts later, or kills and starts again.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// Returns a loopback address that no other test gets while this process lives.
///
/// The kernel hands a port from `bind(0)` out again once it is closed. These ports are below that range, and the UDP
/// port of the same number is their lock.
pub(crate) fn reserve_address() -> SocketAddr {
    loop {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, rand::random_range(20_000..32_000)));
        if let Ok(lock) = UdpSocket::bind(address)
            && TcpListener::bind(address).is_ok()
        {
            std::mem::forget(lock);
            return address;
        }
    }
}
