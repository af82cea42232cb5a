//! A workflow of a program's own functions, for the tests of a host inside that program.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use kailash_core::{Error, NodeResult, RunId, RunStatus, Value, Workflow, WorkflowBuilder, value};
use kailash_host_runs::runs::Filter;
use kailash_test_support::wait::Wait;
use tempfile::TempDir;

use crate::lifecycle::{Host, HostBuilder};

/// The workflow `order`: a first node, and then the function `Charge`, which no host has in its registry.
pub(super) struct Orders {
    pub(super) workflow: Workflow,
    charges: Arc<AtomicUsize>,
}

impl Orders {
    /// Returns the workflow whose first node waits for the signal `approve`.
    pub(super) fn with_approval() -> Self {
        Self::after("SignalWait", value!({"signal_name": "approve"}))
    }

    pub(super) fn after(node_type: &str, config: Value) -> Self {
        let charges = Arc::<AtomicUsize>::default();
        let counted = Arc::clone(&charges);
        let charge = move |amount: u32| -> NodeResult<u32> {
            if amount == 0 {
                return Err(Error::node("test.amount", "nothing to charge").into());
            }
            counted.fetch_add(1, Ordering::SeqCst);
            Ok(amount)
        };
        let mut registry = kailash_nodes::catalog();
        registry.function("Charge", charge).unwrap();

        let mut builder = WorkflowBuilder::new("order");
        builder.add_node(node_type, "first", config);
        builder.add_node("Charge", "charge", ()).after("first");
        Self { workflow: builder.build(&registry).unwrap(), charges }
    }

    pub(super) fn charges(&self) -> usize {
        self.charges.load(Ordering::SeqCst)
    }
}

pub(super) fn host_in(folder: &TempDir, id: &str) -> HostBuilder {
    Host::builder(id).data(folder.path().join(id))
}

/// Waits until the host has a run with `status`, and returns it.
pub(super) async fn run_with(host: &Host, status: RunStatus) -> RunId {
    let filter = Filter { status: Some(status), ..Filter::default() };
    let runs = Wait::new(status.as_str())
        .every_ms(5)
        .value(async || host.runs.list(&filter, 1), |runs| !runs.is_empty());
    runs.await[0].0
}
