//! The sockets of processes on one machine.

use std::{
    io,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use kailash_core::{Error, Result, exec::BlobRef};
use tokio::net::{UnixListener, UnixStream};

use super::{
    peers::{Peers, Wire},
    unix::UnixWire,
};

/// A folder in which each node of a flow has a Unix socket: processes of one machine. Whoever may enter the folder gets what the links
/// hold, so nobody else should.
#[derive(Clone, Debug)]
pub struct SocketFolder(PathBuf);

impl SocketFolder {
    /// The sockets in `folder`, whose path has 80 bytes at most.
    #[must_use]
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self(folder.into())
    }

    /// The folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Listens for the processes behind `node`. The socket of a process that is gone is taken over.
    ///
    /// # Errors
    /// Kind `Unavailable`: a folder that is not there, or whose path is too long.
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
    /// What accepting can fail with.
    pub async fn accept(listener: &UnixListener) -> io::Result<Box<dyn Wire>> {
        Ok(Box::new(UnixWire::new(listener.accept().await?.0)?))
    }

    fn path(&self, node: &str) -> PathBuf {
        self.0.join(&BlobRef::of(node.as_bytes(), "").hash[..16])
    }
}

#[async_trait]
impl Peers for SocketFolder {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn Wire>> {
        Ok(Box::new(UnixWire::new(UnixStream::connect(self.path(node)).await?)?))
    }
}
