//! The service through which the readers and writers of one machine share a connection. Many machines accept only one.
//!
//! An answer must reach its reader even if the writer starts first. So a reader declares itself when it is built, and
//! the first node that uses the machine opens a queue for it. The reader claims that queue when it starts.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kailash_core::{Result, RunId, Services, locks::MutexExt, node::Context};
use kailash_nodes_kit::policy::MachineAddress;
use tokio::{
    sync::OwnedMutexGuard,
    task::JoinHandle,
    time::{Instant, sleep_until},
};

use super::{
    framing::Framing,
    receiver::{FrameReceiver, Inbox, StreamKind, StreamReceiver},
    shared_connection::{ConnectionState, SharedConnection},
};
use crate::{
    connection::{ByteStream, Peer, machine_key},
    serial_port::PortUse,
};

/// How long a queue waits for its reader, which may belong to a workflow that is not running.
const CLAIM_TIME: Duration = Duration::from_secs(5);

/// A node that reads a machine.
pub(super) struct DeclaredReader {
    pub(super) peer: Peer,
    pub(super) kind: StreamKind,
    pub(super) framing: Framing,
    pub(super) max_bytes: usize,
}

impl DeclaredReader {
    fn queue(&self) -> (StreamReceiver, Inbox) {
        let is_tcp = self.kind != StreamKind::Serial;
        let (receiver, inbox) = FrameReceiver::new(self.framing.clone(), self.max_bytes, is_tcp);
        (StreamReceiver::new(receiver, self.peer.address.to_string().into(), self.kind), inbox)
    }
}

/// A queue that was opened ahead of its reader.
struct UnclaimedQueue {
    reader: Arc<DeclaredReader>,
    /// The run that has opened it, or `None` for a flow. A run must not get the answers of an earlier one.
    run: Option<RunId>,
    expires_at: Instant,
    inbox: Inbox,
    connection: Arc<SharedConnection>,
}

/// Keeps a connection open for a reader that has started.
pub(super) struct Subscription {
    connections: FrameConnections,
    connection: Arc<SharedConnection>,
    run: Option<RunId>,
    _presence: Arc<()>,
}

impl Drop for Subscription {
    /// A reader that starts after this one has ended waits for another answer, not for the same one.
    fn drop(&mut self) {
        let is_stale = |queue: &UnclaimedQueue| {
            queue.run == self.run && Arc::ptr_eq(&queue.connection, &self.connection)
        };
        self.connections.0.locked().unclaimed.retain(|queue| !is_stale(queue));
    }
}

/// The latest connection to one machine. Its lock is held while a connection is opened or closed.
#[derive(Default)]
struct MachineSlot {
    connection: Weak<SharedConnection>,
    task: Option<JoinHandle<()>>,
    /// Each subscription to the connection holds a clone.
    presence: Arc<()>,
}

impl MachineSlot {
    async fn open_connection(&self) -> Option<Arc<SharedConnection>> {
        let connection = self.connection.upgrade()?;
        if connection.state().await == ConnectionState::Open { Some(connection) } else { None }
    }

    async fn connect(&mut self, peer: &Peer, readers: Vec<StreamReceiver>) -> Result<Arc<SharedConnection>> {
        // The task of a connection that was just dropped still has the port or the socket.
        if let Some(task) = self.task.take()
            && self.connection.strong_count() == 0
        {
            drop(task.await);
        }

        let (connection, task) = SharedConnection::open(peer, readers).await?;
        let connection = Arc::new(connection);
        *self = Self { connection: Arc::downgrade(&connection), task: Some(task), presence: Arc::default() };
        Ok(connection)
    }

    fn has_reader(&self) -> bool {
        Arc::strong_count(&self.presence) > 1
    }

    fn is_idle(&self) -> bool {
        self.task.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

#[derive(Default)]
struct State {
    readers: Vec<Weak<DeclaredReader>>,
    unclaimed: Vec<UnclaimedQueue>,
    slots: HashMap<MachineAddress, Arc<tokio::sync::Mutex<MachineSlot>>>,
}

#[derive(Clone, Default)]
pub(crate) struct FrameConnections(Arc<Mutex<State>>);

impl FrameConnections {
    /// Returns the service. Without it, a node has a connection of its own.
    pub(super) fn of(services: &Services) -> Self {
        services.get::<Self>().cloned().unwrap_or_default()
    }

    /// Declares `reader` for as long as it exists.
    pub(super) fn declare(&self, reader: &Arc<DeclaredReader>) {
        let mut state = self.0.locked();
        state.readers.retain(|reader| reader.strong_count() > 0);
        state.readers.push(Arc::downgrade(reader));
    }

    /// Starts `reader`, and connects if no other node has.
    pub(super) async fn subscribe(
        &self,
        reader: &Arc<DeclaredReader>,
        cx: &Context,
    ) -> Result<(Inbox, Subscription)> {
        let run = run_of(cx);
        let mut slot = self.lock(&reader.peer.address).await;

        let (inbox, connection) = if let Some(queue) = self.claim(reader, run) {
            (queue.inbox, queue.connection)
        } else {
            // A reader that has started has the first right to choose the speed of a port.
            let machine = machine_key(&reader.peer.address);
            self.0.locked().unclaimed.retain(|queue| {
                let peer = &queue.connection.peer;
                peer.serial == reader.peer.serial || machine_key(&peer.address) != machine
            });

            let (receiver, inbox) = reader.queue();
            (inbox, self.attach(&mut slot, &reader.peer, Some((reader, receiver)), run).await?)
        };

        // A claimed queue may be of a connection that has ended since.
        let is_latest = slot.connection.ptr_eq(&Arc::downgrade(&connection));
        let presence = if is_latest { Arc::clone(&slot.presence) } else { Arc::default() };
        Ok((inbox, Subscription { connections: self.clone(), connection, run, _presence: presence }))
    }

    /// Returns the TCP connection to `peer` for a writer, and connects if no other node has.
    pub(super) async fn socket(&self, peer: &Peer, cx: &Context) -> Result<Arc<SharedConnection>> {
        let mut slot = self.lock(&peer.address).await;
        self.attach(&mut slot, peer, None, run_of(cx)).await
    }

    /// Closes `connection` in an orderly way, unless another node uses it.
    pub(super) async fn release(&self, connection: Arc<SharedConnection>) {
        let _slot = self.lock(&connection.peer.address).await;
        if let Some(connection) = Arc::into_inner(connection) {
            connection.close().await;
        }
    }

    /// Opens a serial port for a writer. This briefly locks the port, so no reader may open it at the same time.
    pub(super) async fn port(&self, peer: &Peer) -> Result<Box<dyn ByteStream>> {
        let _slot = self.lock(&peer.address).await;
        peer.connect(PortUse::WriteOnly).await
    }

    /// Waits until the readers of a serial port would get an answer. A port without any is not read.
    pub(super) async fn listen_for_answer(&self, writer: &Peer, cx: &Context) {
        // Of several readers, the one with the settings of the writer is most likely its partner.
        let readers = self.readers_of(&writer.address);
        let Some(partner) = readers.iter().max_by_key(|reader| reader.peer.serial == writer.serial) else {
            return;
        };

        let mut slot = self.lock(&writer.address).await;
        let serial =
            slot.open_connection().await.map_or(partner.peer.serial, |connection| connection.peer.serial);
        let connection = self.attach(&mut slot, &Peer { serial, ..writer.clone() }, None, run_of(cx)).await;
        drop(slot);

        // A reader that cannot open the port reports that itself.
        if let Ok(connection) = connection {
            connection.wait_for_readers().await;
        }
    }

    /// Returns the connection to `peer`, with the `starting` reader and a queue for each reader that may start soon.
    async fn attach(
        &self,
        slot: &mut MachineSlot,
        peer: &Peer,
        starting: Option<(&Arc<DeclaredReader>, StreamReceiver)>,
        run: Option<RunId>,
    ) -> Result<Arc<SharedConnection>> {
        let existing = slot.open_connection().await;
        if existing.as_ref().is_some_and(|connection| connection.peer.serial != peer.serial) {
            let error = peer.unreachable(&"another node is reading it with other settings");
            return Err(error.with_hint("give all readers of a port the same `serial`"));
        }

        // A full queue holds up the connection, so none is opened on a guess while a reader is at work.
        let mut expected = Vec::new();
        if existing.is_none() || !slot.has_reader() {
            expected = self.readers_of(&peer.address);
            expected.retain(|reader| reader.peer.serial == peer.serial);
        }
        if let Some(connection) = &existing {
            expected.retain(|reader| !self.has_queue(reader, connection, run));
        }
        if let Some((starting, _)) = &starting {
            expected.retain(|reader| !Arc::ptr_eq(reader, starting));
        }

        let (mut receivers, inboxes): (Vec<_>, Vec<_>) = expected.iter().map(|reader| reader.queue()).unzip();
        receivers.extend(starting.map(|(_, receiver)| receiver));
        let connection = match existing {
            Some(connection) => {
                for receiver in receivers {
                    connection.admit(receiver);
                }
                connection
            }
            None => slot.connect(peer, receivers).await?,
        };

        let expires_at = Instant::now() + CLAIM_TIME;
        for (reader, inbox) in expected.into_iter().zip(inboxes) {
            self.offer(UnclaimedQueue {
                reader,
                run,
                expires_at,
                inbox,
                connection: Arc::clone(&connection),
            });
        }
        Ok(connection)
    }

    /// Keeps `queue` until its reader claims it or it expires.
    fn offer(&self, queue: UnclaimedQueue) {
        let expires_at = queue.expires_at;
        self.0.locked().unclaimed.push(queue);

        let state = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            sleep_until(expires_at).await;
            if let Some(state) = state.upgrade() {
                state.locked().unclaimed.retain(|queue| queue.expires_at > expires_at);
            }
        });
    }

    fn claim(&self, reader: &Arc<DeclaredReader>, run: Option<RunId>) -> Option<UnclaimedQueue> {
        let mut state = self.0.locked();
        state.unclaimed.retain(|queue| queue.expires_at > Instant::now());

        let is_own = |queue: &UnclaimedQueue| {
            Arc::ptr_eq(&queue.reader, reader) && (run.is_none() || queue.run == run)
        };
        let position = state.unclaimed.iter().position(is_own)?;
        Some(state.unclaimed.remove(position))
    }

    fn has_queue(
        &self,
        reader: &Arc<DeclaredReader>,
        connection: &Arc<SharedConnection>,
        run: Option<RunId>,
    ) -> bool {
        self.0.locked().unclaimed.iter().any(|queue| {
            Arc::ptr_eq(&queue.reader, reader)
                && Arc::ptr_eq(&queue.connection, connection)
                && queue.run == run
        })
    }

    fn readers_of(&self, address: &MachineAddress) -> Vec<Arc<DeclaredReader>> {
        let machine = machine_key(address);
        let mut readers: Vec<_> = self.0.locked().readers.iter().filter_map(Weak::upgrade).collect();
        readers.retain(|reader| machine_key(&reader.peer.address) == machine);
        readers
    }

    async fn lock(&self, address: &MachineAddress) -> OwnedMutexGuard<MachineSlot> {
        let machine = machine_key(address);
        let slot = {
            let mut state = self.0.locked();
            state.slots.retain(|_, slot| {
                Arc::strong_count(slot) > 1 || !slot.try_lock().is_ok_and(|slot| slot.is_idle())
            });
            Arc::clone(state.slots.entry(machine).or_default())
        };
        slot.lock_owned().await
    }
}

fn run_of(cx: &Context) -> Option<RunId> {
    if cx.flow_start().is_some() { None } else { Some(cx.unit().run) }
}
