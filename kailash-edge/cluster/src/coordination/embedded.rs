//! The `Coordination` handle, which starts a host's coordinator on first use.

use std::{future::Future, pin::Pin, sync::Arc, thread};

use kailash_core::{
    Error, Result, Text,
    exec::SystemClock,
    log::{Disk, Folder},
};
use tokio::sync::{OnceCell, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Coordinator, Settings, net::plain_dial};

type OpenFuture = Pin<Box<dyn Future<Output = Result<Coordinator>> + Send>>;

/// Gives the nodes and services of a host access to its coordinator. Clones share the coordinator.
#[derive(Clone)]
pub struct Coordination(Arc<Inner>);

struct Inner {
    open: Box<dyn Fn() -> OpenFuture + Send + Sync>,
    coordinator: OnceCell<Coordinator>,
    /// Stops a temporary coordinator when the last handle is dropped.
    _stop: Option<DropGuard>,
}

impl Coordination {
    /// Creates a handle that calls `open` on first use.
    pub fn lazy<F>(open: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Coordinator>> + Send + 'static,
    {
        Self::new(move || Box::pin(open()), None)
    }

    /// Creates a handle to a single-member cluster in a temporary folder, for hosts without a configured cluster or
    /// data folder. The cluster lives as long as the handle. It runs on a dedicated thread, independent of the caller's
    /// executor.
    #[must_use]
    pub fn temporary() -> Self {
        let stop = CancellationToken::new();
        let token = stop.clone();
        Self::new(move || Box::pin(start_temporary(token.clone())), Some(stop.drop_guard()))
    }

    fn new(open: impl Fn() -> OpenFuture + Send + Sync + 'static, stop: Option<DropGuard>) -> Self {
        Self(Arc::new(Inner { open: Box::new(open), coordinator: OnceCell::new(), _stop: stop }))
    }

    /// Creates a handle to a coordinator that is already running.
    #[must_use]
    pub fn of(coordinator: Coordinator) -> Self {
        Self::lazy(move || std::future::ready(Ok(coordinator.clone())))
    }

    /// Returns the coordinator, and starts it on first use.
    ///
    /// # Errors
    /// The error of a failed start. The next call tries again.
    pub async fn coordinator(&self) -> Result<&Coordinator> {
        self.0.coordinator.get_or_try_init(|| (self.0.open)()).await
    }

    /// Returns the coordinator if it has been started.
    #[must_use]
    pub fn if_started(&self) -> Option<&Coordinator> {
        self.0.coordinator.get()
    }
}

/// Starts a single-member cluster in a temporary folder, on a dedicated thread.
async fn start_temporary(stop: CancellationToken) -> Result<Coordinator> {
    let folder = tempfile::tempdir().map_err(|error| Error::io(&std::env::temp_dir(), error))?;
    let disk: Arc<dyn Disk> = Arc::new(Folder::open(folder.path())?);
    tracing::info!(target: "kailash_edge::coordinate::embedded", "this process has no host, so it coordinates only with itself");
    let (sender, receiver) = oneshot::channel();
    let run = move || {
        let executor = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(executor) => executor,
            Err(error) => {
                return drop(
                    sender.send(Err(Error::internal(format!("cannot create an executor: {error}")))),
                );
            }
        };
        executor.block_on(async {
            let opened = Coordinator::open(
                disk,
                Settings::alone("localhost"),
                plain_dial(),
                Arc::new(SystemClock::default()),
            );
            let (coordinator, service) = match opened.await {
                Ok(opened) => opened,
                Err(error) => return drop(sender.send(Err(error))),
            };
            let founded = coordinator.found().await.map(|_| coordinator);
            // The caller may have been cancelled. The next caller then gets the running coordinator or starts a new
            // one.
            drop(sender.send(founded));
            service.run(stop).await;
        });
        drop(folder);
    };
    let spawned = thread::Builder::new().name("kailash-cluster".into()).spawn(run);
    spawned.map_err(|error| Error::internal(format!("cannot spawn the cluster thread: {error}")))?;
    receiver.await.unwrap_or_else(|_| Err(Error::internal("the cluster thread has exited")))
}

impl Settings {
    /// Returns the settings of a standalone host named `host`.
    #[must_use]
    pub fn alone(host: impl Into<Text>) -> Self {
        Self { host: host.into(), ..Self::default() }
    }
}
