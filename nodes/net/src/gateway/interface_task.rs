//! The task that runs one interface of a gateway, concurrently with the flow.
//!
//! ```text
//! process ──batch──> [batch] ──> setup, on_item, on_item, ...
//!    waits while it is full      run
//! ```

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Text, node::Item};
use tokio::{
    sync::mpsc::{self, Receiver, Sender},
    task::coop::consume_budget,
    time::timeout,
};

use super::{interface::Interface, task::OwnedTask};

/// The timeout for the setup of an interface, and for each item.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Items that arrived together.
pub(super) struct StreamBatch {
    /// The name of the input, or the topic.
    pub(super) stream: Text,
    pub(super) items: Vec<Item>,
}

/// A handle to the task of an interface.
pub(super) struct InterfaceTask {
    batches: Sender<Arc<StreamBatch>>,
    task: OwnedTask,
}

impl InterfaceTask {
    /// Spawns the task of `interface`. `node` and `name` identify it in the log.
    pub(super) fn spawn(node: Text, name: Text, interface: Box<dyn Interface>) -> Self {
        let (batches, receiver) = mpsc::channel(1);
        let task = OwnedTask::spawn(async move {
            let result = AssertUnwindSafe(run_interface(interface, receiver)).catch_unwind().await;
            let result = result.unwrap_or_else(|panic| Err(Error::panicked(&*panic)));
            if let Err(error) = &result {
                tracing::warn!(
                    target: "kailash_nodes::gateway::interface_task",
                    %node,
                    interface = %name,
                    %error,
                    "gateway interface failed and is disabled"
                );
            }
            result.is_ok()
        });
        Self { batches, task }
    }

    /// Sends a batch to the interface. Waits until the interface has received the previous batch.
    pub(super) async fn send(&self, batch: Arc<StreamBatch>) {
        // A disabled interface has closed its channel, so the batch is discarded.
        drop(self.batches.send(batch).await);
    }

    /// Waits until the interface has processed all batches. Returns whether it succeeded.
    pub(super) async fn finish(self) -> bool {
        drop(self.batches);
        self.task.join().await
    }
}

/// Passes each received item to the interface until the channel closes.
async fn run_interface(
    mut interface: Box<dyn Interface>,
    mut receiver: Receiver<Arc<StreamBatch>>,
) -> Result<()> {
    with_timeout(interface.setup()).await?;
    let items = async {
        while let Some(batch) = receiver.recv().await {
            for item in &batch.items {
                // Yield regularly, so that a large batch does not starve the clients of the interface.
                consume_budget().await;
                with_timeout(interface.on_item(&batch.stream, item)).await?;
            }
        }
        Ok::<_, Error>(())
    };
    tokio::select! {
        result = items => result,
        // If `run` returns `Ok`, the interface continues to receive items.
        Err(error) = interface.run() => Err(error),
    }
}

async fn with_timeout(future: impl Future<Output = Result<()>>) -> Result<()> {
    let timed_out = || {
        Error::new(
            ErrorKind::Timeout,
            "gateway.slow",
            format!("the interface took longer than {CALL_TIMEOUT:?}"),
        )
        .with_fixed_limit("move slow work into a node")
    };
    timeout(CALL_TIMEOUT, future).await.unwrap_or_else(|_| Err(timed_out()))
}
