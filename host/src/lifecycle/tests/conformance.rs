//! Runs the conformance suite of the runtimes on a host with its journal.

use std::{
    sync::{LazyLock, mpsc},
    time::Duration,
};

use kailash_core::{Registry, Result, RunId, Services};
use kailash_runtime::Settings;
use tokio::runtime::Runtime;

use crate::lifecycle::Host;

/// Returns a factory of hosts, whose data is deleted with it.
fn hosts() -> impl Fn(Services, Settings) -> Result<Host> {
    // A check calls the factory from its own executor, and cannot await it.
    static EXECUTOR: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

    let folder = tempfile::tempdir().unwrap();
    move |services, settings| {
        let data = folder.path().join(RunId::generate().to_string());
        let builder = Host::builder("check").data(data).node_types(Registry::new());
        let starting = builder.services(&services).settings(settings).start();

        let (sender, receiver) = mpsc::channel();
        EXECUTOR.spawn(async move { sender.send(starting.await).is_ok() });
        receiver.recv_timeout(Duration::from_secs(60)).unwrap()
    }
}

kailash_runtime::runtime_conformance!(hosts());
