//! Raw Unix and TCP connections between two processes.

use std::{
    io,
    net::{TcpListener, TcpStream},
    os::unix::net::{UnixListener, UnixStream},
};

use async_trait::async_trait;
use kailash_runtime::{LinkTransport, PeerConnector};

/// The kinds of socket to compare.
#[derive(Clone, Copy, Debug)]
pub(super) enum SocketKind {
    Unix,
    Tcp,
}

/// The address on which the sender process listens.
#[derive(Clone)]
pub(super) struct SenderAddress {
    pub(super) socket: SocketKind,
    pub(super) address: String,
}

/// One end of a connection.
pub(super) enum RawConnection {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl SenderAddress {
    pub(super) fn connect(&self) -> io::Result<RawConnection> {
        match self.socket {
            SocketKind::Unix => Ok(RawConnection::Unix(UnixStream::connect(&self.address)?)),
            SocketKind::Tcp => RawConnection::tcp(TcpStream::connect(&self.address)?),
        }
    }
}

#[async_trait]
impl PeerConnector for SenderAddress {
    async fn reach(&self, _: &str) -> io::Result<Box<dyn LinkTransport>> {
        self.connect()?.into_transport()
    }
}

impl RawConnection {
    /// Listens, prints the address as one line, and waits for the other process.
    pub(super) fn accept(socket: SocketKind, folder: &str) -> io::Result<Self> {
        match socket {
            SocketKind::Unix => {
                let address = format!("{folder}/socket");
                let listener = UnixListener::bind(&address)?;
                println!("{address}");
                Ok(Self::Unix(listener.accept()?.0))
            }
            SocketKind::Tcp => {
                let listener = TcpListener::bind("127.0.0.1:0")?;
                println!("{}", listener.local_addr()?);
                Self::tcp(listener.accept()?.0)
            }
        }
    }

    fn tcp(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self::Tcp(stream))
    }

    /// Converts the connection into a link transport on the current tokio executor.
    pub(super) fn into_transport(self) -> io::Result<Box<dyn LinkTransport>> {
        match self {
            Self::Unix(stream) => {
                stream.set_nonblocking(true)?;
                Ok(Box::new(tokio::net::UnixStream::from_std(stream)?))
            }
            Self::Tcp(stream) => {
                stream.set_nonblocking(true)?;
                Ok(Box::new(tokio::net::TcpStream::from_std(stream)?))
            }
        }
    }
}
