//! Actions that log their calls, and that a test can hold in flight.

use std::{collections::HashSet, time::Duration};

use kailash::{RunError, RunHandle, Saga, SagaAction, Unfinished};
use tokio::sync::watch;

/// Longer than any test.
pub(super) const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default)]
struct DeskState {
    calls: Vec<String>,
    held: HashSet<String>,
}

/// The outside world of a saga. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Desk(watch::Sender<DeskState>);

impl Desk {
    /// Returns a desk at which the calls called `name` do not return until they are released.
    pub(super) fn holding(name: &str) -> Self {
        let desk = Self::default();
        desk.0.send_modify(|state| state.held.extend([name.to_owned()]));
        desk
    }

    pub(super) fn release(&self) {
        self.0.send_modify(|state| state.held.clear());
    }

    pub(super) async fn call(&self, name: &str) {
        self.0.send_modify(|state| state.calls.push(name.to_owned()));
        self.wait_until(|state| !state.held.contains(name)).await;
    }

    pub(super) async fn wait_for_call(&self, name: &str) {
        self.wait_until(|state| state.calls.iter().any(|call| call == name)).await;
    }

    async fn wait_until(&self, condition: impl FnMut(&DeskState) -> bool) {
        drop(self.0.subscribe().wait_for(condition).await.expect("the desk exists"));
    }

    pub(super) fn calls(&self) -> Vec<String> {
        self.0.borrow().calls.clone()
    }

    /// Returns an action that makes the call `name`, fails if its context says so, and may be repeated after a crash.
    pub(super) fn action(&self, name: &str) -> SagaAction {
        let desk = self.clone();
        let name = name.to_owned();
        let call = async move |_: NoInputs, cx: kailash::node::Context| {
            desk.call(&name).await;
            cx.check()
        };
        SagaAction::function_with(call, |options| options.idempotent())
    }

    /// Adds a step for each of `names`. The compensation of `a` makes the call `undo a`.
    pub(super) fn steps(&self, mut saga: Saga, names: &[&str]) -> Saga {
        for name in names {
            saga = saga.step(name, self.action(name), self.action(&format!("undo {name}")));
        }
        saga
    }

    pub(super) fn saga(&self, names: &[&str]) -> Saga {
        self.steps(Saga::new("trip"), names)
    }
}

#[kailash::data]
struct NoInputs {}

/// Awaits a run that must start and must not complete.
pub(super) async fn unfinished(run: RunHandle) -> Unfinished {
    match run.await {
        Err(RunError::Unfinished(unfinished)) => *unfinished,
        other => panic!("the run must fail or be cancelled: {other:?}"),
    }
}
