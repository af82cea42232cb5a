//! A network in memory that carries Raft and the data service, and from which hosts can be cut off.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_cluster::{
    coordination::{
        Coordinator,
        net::{Dial, PeerTransport, serve_connection},
    },
    data::{DataLink, DataPeers, DataService},
    orchestration::ClusterView,
};
use kailash_core::{Error, ErrorKind, Result, Text};
use tokio_util::sync::CancellationToken;

/// The size from which a reply counts as a piece of a large value.
const PIECE_BYTES: usize = 100_000;

#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<NetworkState>>);

#[derive(Default)]
pub(crate) struct NetworkState {
    pub(crate) view: ClusterView,
    pub(crate) coordinators: BTreeMap<Text, Coordinator>,
    pub(crate) services: BTreeMap<Text, DataService>,
    /// For each host, the token that is cancelled while it is cut off from the Raft group.
    pub(crate) raft_cuts: BTreeMap<Text, CancellationToken>,
    /// The hosts whose data links fail.
    pub(crate) data_cuts: BTreeSet<Text>,
    /// The number of pieces of large values that have arrived, and the number at which further ones are lost.
    pub(crate) pieces: usize,
    pub(crate) max_pieces: Option<usize>,
}

impl Network {
    pub(crate) fn state(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock().unwrap()
    }

    /// Returns the dialer of the host `from`. An address is the id of a host with a port.
    pub(crate) fn dial(&self, from: &str) -> Dial {
        let network = self.clone();
        let from = Text::from(from);
        Arc::new(move |address| {
            Box::pin(std::future::ready(network.connect_raft(&from, address.split(':').next().unwrap())))
        })
    }

    fn connect_raft(&self, from: &str, to: &str) -> io::Result<Box<dyn PeerTransport>> {
        let state = self.state();
        let [from_cut, to_cut] = [from, to].map(|host| state.raft_cuts[host].clone());
        if from_cut.is_cancelled() || to_cut.is_cancelled() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (client, server) = tokio::io::duplex(64 << 10);
        let serving = serve_connection(server, Arc::new(state.coordinators[to].clone()));
        tokio::spawn(from_cut.run_until_cancelled_owned(to_cut.run_until_cancelled_owned(serving)));
        Ok(Box::new(client))
    }

    pub(crate) fn peers(&self, host: &str) -> Arc<dyn DataPeers> {
        Arc::new(MemoryPeers { network: self.clone(), host: host.into() })
    }
}

struct MemoryPeers {
    network: Network,
    host: Text,
}

#[async_trait]
impl DataPeers for MemoryPeers {
    async fn connect(&self, host: &str) -> Result<Box<dyn DataLink>> {
        Ok(Box::new(MemoryLink { network: self.network.clone(), from: self.host.clone(), to: host.into() }))
    }

    fn view(&self) -> Arc<ClusterView> {
        Arc::new(self.network.state().view.clone())
    }
}

struct MemoryLink {
    network: Network,
    from: Text,
    to: Text,
}

impl MemoryLink {
    /// Returns the service at the other end, unless a message of `len` bytes is lost.
    fn carry(&self, len: usize) -> Result<DataService> {
        let mut state = self.network.state();
        let is_piece = len >= PIECE_BYTES;
        let is_cut = state.data_cuts.contains(&self.from) || state.data_cuts.contains(&self.to);
        if is_cut || is_piece && state.max_pieces == Some(state.pieces) {
            return Err(Error::new(ErrorKind::Unavailable, "test.cut", "the link is cut"));
        }
        state.pieces += usize::from(is_piece);
        Ok(state.services[&self.to].clone())
    }
}

#[async_trait]
impl DataLink for MemoryLink {
    async fn call(&mut self, request: Bytes) -> Result<Bytes> {
        let reply = self.carry(request.len())?.serve(&self.from, &request).await?;
        self.carry(reply.len()).map(|_| reply)
    }
}
