//! The probe of a node: records its calls and injects its failures.

use std::{
    sync::{Arc, Mutex, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use kailash_core::{
    Error, Map, Result, Text, UnitId, Value,
    locks::MutexExt,
    node::{Context, Inputs, Outcome, Outputs, Wake},
};

use super::{
    behavior::NodeBehavior,
    clock::TestClock,
    node_index::{IndexedNode, NodeIndex},
};

/// One call of a body. A body that is suspended and woken continues its call.
#[derive(Clone)]
pub(crate) struct NodeCall {
    pub(crate) unit: UnitId,
    pub(crate) attempt: u32,
    /// The inputs by name. A streamed input is the list of its items.
    pub(crate) inputs: Map,
    /// The outputs by name. A streamed output is the list of its items.
    pub(crate) outputs: Map,
    pub(crate) state: CallState,
    /// The test time at which the call started, and that at which it returned.
    pub(crate) started: Duration,
    pub(crate) finished: Option<Duration>,
}

/// How far a call got.
#[derive(Clone)]
pub(crate) enum CallState {
    Running,
    Suspended(Wake),
    Done,
    Failed(Error),
}

/// The position of a call among those of its node.
#[derive(Clone, Copy)]
pub(crate) struct CallId(usize);

/// Observes one node during a test run.
pub(crate) struct NodeProbe {
    pub(crate) node: Arc<IndexedNode>,
    pub(crate) behavior: NodeBehavior,
    pub(crate) clock: Arc<TestClock>,
    /// The first invalid value that the node's fake returned. It is a mistake in the test, not a failure of the run.
    pub(crate) mistake: OnceLock<Error>,
    /// Whether the real body has opened a stage that keeps state.
    pub(crate) keeps_state: AtomicBool,
    calls: Mutex<Vec<NodeCall>>,
}

impl NodeProbe {
    pub(crate) fn new(node: Arc<IndexedNode>, behavior: NodeBehavior, clock: &Arc<TestClock>) -> Self {
        Self {
            node,
            behavior,
            clock: Arc::clone(clock),
            mistake: OnceLock::new(),
            keeps_state: AtomicBool::new(false),
            calls: Mutex::default(),
        }
    }

    /// Creates a probe for each node of `index`, to which `behaviors` is parallel.
    pub(crate) fn all(
        index: &NodeIndex,
        behaviors: Vec<NodeBehavior>,
        clock: &Arc<TestClock>,
    ) -> Vec<Arc<Self>> {
        let probe = |(node, behavior)| Arc::new(Self::new(node, behavior, clock));
        index.nodes().iter().cloned().zip(behaviors).map(probe).collect()
    }

    /// Records the start of a call.
    pub(crate) fn begin(&self, inputs: &Inputs, cx: &Context) -> CallId {
        if self.behavior.forgets_calls {
            return CallId(0);
        }
        let unit = cx.unit();
        let started = self.clock.elapsed();
        let mut calls = self.calls.locked();
        if inputs.woken().is_some()
            && let Some(position) = calls.iter().rposition(|call| call.unit == unit)
        {
            calls[position].state = CallState::Running;
            return CallId(position);
        }
        let mut named: Map = inputs.extra().map(|(name, value)| (name.clone(), value.clone())).collect();
        let values = self.node.inputs.iter().enumerate();
        named.extend(values.filter_map(|(port, name)| Some((name.clone(), inputs.get(port)?.clone()))));
        let attempt = cx.attempt();
        let outputs = Map::new();
        let state = CallState::Running;
        calls.push(NodeCall { unit, attempt, inputs: named, outputs, state, started, finished: None });
        CallId(calls.len() - 1)
    }

    /// Records the start of a call that receives or emits streams.
    pub(crate) fn begin_stream(&self, inputs: &Inputs, cx: &Context) -> CallId {
        let call = self.begin(inputs, cx);
        for port in &self.node.streamed_inputs {
            self.update(call, |call| {
                call.inputs.insert(self.node.inputs[*port].clone(), Value::list(Vec::new()));
            });
        }
        call
    }

    /// Returns the failure that the test demands for `call`, if there is one.
    pub(crate) fn inject_failure(&self, call: CallId) -> Result<()> {
        match &self.behavior.first_failures {
            Some((times, error)) if call.0 < *times => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Returns the inputs of `call` so far.
    pub(crate) fn inputs(&self, call: CallId) -> Map {
        self.calls.locked()[call.0].inputs.clone()
    }

    /// Records items that arrived at input `port`.
    pub(crate) fn receive(&self, call: CallId, port: usize, items: impl Iterator<Item = Value>) {
        if let Some(name) = self.node.inputs.get(port) {
            self.update(call, |call| append(&mut call.inputs, name, items));
        }
    }

    /// Records items that left output `port`.
    pub(crate) fn emit(&self, call: CallId, port: usize, items: impl Iterator<Item = Value>) {
        if let Some(output) = self.node.ports.outputs.get(port) {
            self.update(call, |call| append(&mut call.outputs, &output.name, items));
        }
    }

    /// Records the outcome of a whole-value call, and passes it on.
    pub(crate) fn settle(&self, call: CallId, outcome: Result<Outcome>) -> Result<Outcome> {
        match self.check(call, outcome)? {
            Outcome::Done(outputs) => self.finish(call, Ok(outputs)).map(Outcome::Done),
            Outcome::Suspend(wake) => {
                self.update(call, |call| call.state = CallState::Suspended(wake.clone()));
                Ok(Outcome::Suspend(wake))
            }
        }
    }

    /// Records the end of a call, and passes its result on.
    pub(crate) fn finish(&self, call: CallId, result: Result<Outputs>) -> Result<Outputs> {
        let outputs = self.check(call, result)?;
        let ports = self.node.ports.outputs.iter().enumerate();
        let named =
            ports.filter_map(|(port, output)| Some((output.name.clone(), outputs.get(port)?.clone())));
        self.update(call, |call| call.outputs.extend(named));
        self.end(call, CallState::Done);
        Ok(outputs)
    }

    /// Records the end of a call if `result` is an error, and passes it on.
    pub(crate) fn check<T>(&self, call: CallId, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| self.end(call, CallState::Failed(error.clone())))
    }

    fn end(&self, call: CallId, state: CallState) {
        self.update(call, |call| {
            call.state = state;
            call.finished = Some(self.clock.elapsed());
        });
    }

    /// Changes the record of `call`, unless the probe forgets calls.
    fn update(&self, call: CallId, change: impl FnOnce(&mut NodeCall)) {
        if let Some(call) = self.calls.locked().get_mut(call.0) {
            change(call);
        }
    }

    /// Returns the calls, ordered by item and iteration. The order in which concurrent items start may vary.
    pub(crate) fn calls(&self) -> Vec<NodeCall> {
        let mut calls = self.calls.locked().clone();
        // A path has no step for the first iteration of an outer cycle.
        let longest = calls.iter().map(|call| call.unit.path.len()).max().unwrap_or_default();
        calls.sort_by_cached_key(|call| {
            let steps = call.unit.path.iter().map(|step| (step.item, step.iteration));
            std::iter::repeat_n((0, 0), longest - steps.len()).chain(steps).collect::<Vec<_>>()
        });
        calls
    }
}

/// Appends `items` to the list at `name`.
fn append(map: &mut Map, name: &Text, items: impl Iterator<Item = Value>) {
    if let Some(Value::List(list)) = map.get_mut(name) {
        Arc::make_mut(list).extend(items);
    } else {
        map.insert(name.clone(), Value::list(items.collect()));
    }
}
