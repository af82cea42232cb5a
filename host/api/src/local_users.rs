//! Decides whether a connection on loopback comes from a user whom a host without API keys trusts.

use std::{
    fs::File,
    io::{self, BufRead, BufReader},
    net::SocketAddr,
    sync::Arc,
};

use kailash_runtime::task;
use procfs_core::{
    ExplicitSystemInfo, FromBufReadSI,
    net::{TcpNetEntries, TcpNetEntry},
};
use rustix::process::geteuid;
use uzers::os::unix::GroupExt;

use crate::connections::{ClientConnection, TcpEnds};

/// The kernel's tables of TCP sockets. A client may reach an IPv4 address with an IPv6 socket, so both count.
const SOCKET_TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// Only the byte order matters for those tables.
const SYSTEM: ExplicitSystemInfo = ExplicitSystemInfo {
    boot_time_secs: 0,
    ticks_per_second: 0,
    page_size: 0,
    is_little_endian: cfg!(target_endian = "little"),
};

/// The host's user, root, and the members of some groups.
#[derive(Clone)]
pub(crate) struct TrustedUsers {
    groups: Arc<[String]>,
}

impl TrustedUsers {
    pub(crate) fn new(groups: &[String]) -> Self {
        Self { groups: groups.into() }
    }

    /// Returns whether one of these users has opened `connection`. An owner who cannot be found is not trusted.
    pub(crate) async fn own(&self, connection: &ClientConnection) -> bool {
        if connection.is_trusted() {
            return true;
        }
        let Some(ends) = connection.ends() else { return false };

        let users = self.clone();
        let look_up = move || Ok(client_user(ends).is_some_and(|user| users.contains(user)));
        let is_trusted = task::blocking(look_up).await.unwrap_or(false);
        if is_trusted {
            connection.set_trusted();
        }
        is_trusted
    }

    /// Blocks.
    fn contains(&self, user: u32) -> bool {
        is_own_user_or_root(user) || self.groups.iter().any(|group| is_member(user, group))
    }
}

/// Returns whether `user` can read the data folder, and so create an API key.
pub(crate) fn is_own_user_or_root(user: u32) -> bool {
    user == 0 || user == geteuid().as_raw()
}

/// Asks the system's database of users, so a new member need not log in again. Blocks.
fn is_member(user: u32, group: &str) -> bool {
    let Some(user) = uzers::get_user_by_uid(user) else { return false };
    let Some(group) = uzers::get_group_by_name(group) else { return false };
    user.primary_group_id() == group.gid() || group.members().iter().any(|member| member == user.name())
}

/// Returns the id of the user whose process holds the client's end of a connection. Blocks.
fn client_user(ends: TcpEnds) -> Option<u32> {
    for table in SOCKET_TABLES {
        match find_client_socket(table, ends) {
            // A socket that its process has closed has no inode, and the kernel may list it as root's.
            Ok(Some(socket)) => return (socket.inode != 0).then_some(socket.uid),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(target: "kailash::http::guard", table, %error, "cannot find the user of a connection");
            }
        }
    }
    None
}

fn find_client_socket(table: &str, ends: TcpEnds) -> io::Result<Option<TcpNetEntry>> {
    let port = format!(":{:04X} ", ends.client.port());
    for line in BufReader::new(File::open(table)?).lines() {
        // The table may have tens of thousands of closed connections, so only the lines with this port are parsed.
        let line = line?;
        if !line.contains(&port) {
            continue;
        }

        let below_heading = format!("\n{line}");
        let TcpNetEntries(mut sockets) =
            TcpNetEntries::from_buf_read(below_heading.as_bytes(), &SYSTEM).map_err(io::Error::other)?;
        if let Some(socket) = sockets.pop()
            && is_same_address(socket.local_address, ends.client)
            && is_same_address(socket.remote_address, ends.server)
        {
            return Ok(Some(socket));
        }
    }
    Ok(None)
}

fn is_same_address(a: SocketAddr, b: SocketAddr) -> bool {
    a.ip().to_canonical() == b.ip().to_canonical() && a.port() == b.port()
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read,
        net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    };

    use super::*;

    /// Returns the client's socket, the server's, and their addresses.
    fn connect() -> (TcpStream, TcpStream, TcpEnds) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, peer) = listener.accept().unwrap();
        (client, server, TcpEnds { client: peer, server: listener.local_addr().unwrap() })
    }

    #[test]
    fn client_that_has_sent_all_still_has_its_user() {
        let (client, mut server, ends) = connect();
        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(server.read(&mut [0]).unwrap(), 0);

        assert_eq!(client_user(ends), Some(geteuid().as_raw()));
    }

    #[test]
    fn client_that_has_closed_its_socket_does_not_count_as_root() {
        let (client, mut server, ends) = connect();
        drop(client);
        assert_eq!(server.read(&mut [0]).unwrap(), 0);

        assert_eq!(client_user(ends), None);
    }

    #[test]
    fn client_with_an_ipv6_socket_is_found_at_an_ipv4_listener() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let _client = TcpStream::connect((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), address.port())).unwrap();
        let (_server, peer) = listener.accept().unwrap();

        assert_eq!(client_user(TcpEnds { client: peer, server: address }), Some(geteuid().as_raw()));
    }
}
