//! Connects the processes of one machine through a folder of Unix sockets.

use std::{
    io,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use kailash_core::{Error, Result, exec::BlobRef};
use tokio::net::{UnixListener, UnixStream};

use super::{
    transport::{LinkTransport, PeerConnector},
    unix_transport::UnixTransport,
};

/// A folder with a Unix socket for each node of a flow, for processes on one machine. Any user with access to the
/// folder can read the links, so restrict its permissions.
#[derive(Clone, Debug)]
pub struct SocketFolder(PathBuf);

impl SocketFolder {
    /// Uses the sockets in `folder`, whose path must not exceed 80 bytes.
    #[must_use]
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self(folder.into())
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Listens for the processes downstream of `node`. Replaces a socket that an earlier process left.
    ///
    /// # Errors
    /// Kind `Unavailable` if the folder does not exist or its path is too long.
    pub fn listen(&self, node: &str) -> Result<UnixListener> {
        let path = self.path(node);
        let removed = match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        };
        removed.and_then(|()| UnixListener::bind(&path)).map_err(|error| Error::io(&path, error))
    }

    /// Accepts the next connection at `listener`, for [`FlowControl::serve`](crate::FlowControl::serve). A plain `UnixStream`
    /// works there too, but wakes this process once more for each item that it sends.
    ///
    /// # Errors
    /// Any error of accepting a connection.
    pub async fn accept(listener: &UnixListener) -> io::Result<Box<dyn LinkTransport>> {
        Ok(Box::new(UnixTransport::new(listener.accept().await?.0)?))
    }

    fn path(&self, node: &str) -> PathBuf {
        self.0.join(&BlobRef::of(node.as_bytes(), "").hash[..16])
    }
}

#[async_trait]
impl PeerConnector for SocketFolder {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        Ok(Box::new(UnixTransport::new(UnixStream::connect(self.path(node)).await?)?))
    }
}
