//! Lets an open source outlive the version of the flow that has opened it, so that it keeps its connection.

use std::sync::{Arc, Mutex, Weak};

use kailash_core::{
    Error, MemoryBudget, Result, RunId, Text, UnitId,
    event::EventKind,
    exec::Clock,
    locks::MutexExt,
    node::{RunScope, UnitKey},
};
use tokio::runtime::Handle;

use super::scope::FlowScope;

/// What the contexts of a source refer to. It passes each call on to the version that runs the source at that moment.
pub(in crate::flow) struct SourceScope {
    clock: Arc<dyn Clock>,
    tokio: Handle,
    /// The budget that the source uses while no version runs it.
    first_memory: MemoryBudget,
    /// The id that the source has while no version runs it.
    first_unit: UnitId,
    flow_name: Text,
    binding: Mutex<Binding>,
}

struct Binding {
    /// It is weak, because the flow holds the source between two versions.
    flow: Weak<FlowScope>,
    /// The number of the source in the keys of that flow.
    node: u32,
    /// What the source has last said about its connection. It says so only when that changes.
    connection: Option<Result<()>>,
}

impl SourceScope {
    /// Creates the scope of the source that `unit` names in `flow`.
    pub(in crate::flow) fn new(flow: &Arc<FlowScope>, unit: UnitKey) -> Self {
        Self {
            clock: Arc::clone(&flow.clock),
            tokio: flow.tokio.clone(),
            first_memory: flow.memory.clone(),
            first_unit: flow.unit_id(unit),
            flow_name: flow.plan.name.clone(),
            binding: Mutex::new(Binding { flow: Arc::downgrade(flow), node: unit.node, connection: None }),
        }
    }

    /// Detaches the source from its flow, whose cancellation then no longer concerns it.
    pub(in crate::flow) fn detach(&self) {
        self.binding.locked().flow = Weak::new();
    }

    /// Makes the source that of `unit` in `flow`, and tells that flow about its connection.
    pub(in crate::flow) fn attach(&self, flow: &Arc<FlowScope>, unit: UnitKey) {
        let mut binding = self.binding.locked();
        binding.flow = Arc::downgrade(flow);
        binding.node = unit.node;

        if let Some(connection) = &binding.connection {
            flow.report_connection(unit, connection.as_ref().copied());
        }
    }

    /// Returns the present flow, with the key that `unit` has there.
    fn resolve(&self, unit: UnitKey) -> Option<(Arc<FlowScope>, UnitKey)> {
        let binding = self.binding.locked();
        Some((binding.flow.upgrade()?, UnitKey { node: binding.node, ..unit }))
    }

    fn flow(&self) -> Option<Arc<FlowScope>> {
        self.binding.locked().flow.upgrade()
    }
}

impl RunScope for SourceScope {
    fn unit_id(&self, unit: UnitKey) -> UnitId {
        match self.resolve(unit) {
            Some((flow, unit)) => flow.unit_id(unit),
            None => self.first_unit.clone(),
        }
    }

    fn is_cancelled(&self) -> bool {
        self.flow().is_some_and(|flow| flow.is_cancelled())
    }

    fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn max_value_bytes(&self) -> u64 {
        self.first_memory.limit()
    }

    fn memory_budget(&self) -> MemoryBudget {
        match self.flow() {
            Some(flow) => flow.memory.clone(),
            None => self.first_memory.clone(),
        }
    }

    fn flow_start(&self) -> Option<RunId> {
        match self.flow() {
            Some(flow) => Some(flow.id),
            None => Some(self.first_unit.run),
        }
    }

    fn flow_name(&self) -> Option<Text> {
        Some(self.flow_name.clone())
    }

    fn leads_to(&self, unit: UnitKey, type_name: &str) -> Option<bool> {
        let (flow, unit) = self.resolve(unit)?;
        flow.leads_to(unit, type_name)
    }

    fn is_unread(&self, unit: UnitKey, output: &str) -> bool {
        self.resolve(unit).is_some_and(|(flow, unit)| flow.is_unread(unit, output))
    }

    fn emit(&self, unit: UnitKey, attempt: u32, kind: EventKind) {
        if let Some((flow, unit)) = self.resolve(unit) {
            flow.emit(unit, attempt, kind);
        }
    }

    fn warn(&self, unit: UnitKey, code: &str, count: u64, example: Box<dyn FnOnce() -> Error + '_>) {
        match self.resolve(unit) {
            Some((flow, unit)) => flow.warn(unit, code, count, example),
            None => {
                tracing::warn!(code, count, error = %example(), "a source warns during a change of its flow");
            }
        }
    }

    fn report_connection(&self, unit: UnitKey, state: Result<(), &Error>) {
        let mut binding = self.binding.locked();
        binding.connection = Some(state.map_err(Error::clone));

        if let Some(flow) = binding.flow.upgrade() {
            flow.report_connection(UnitKey { node: binding.node, ..unit }, state);
        }
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(self.tokio.spawn_blocking(job));
    }
}
