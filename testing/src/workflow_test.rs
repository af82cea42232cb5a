//! [`WorkflowTest`]: describes one test run of a workflow.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, Map, Result, Services, Text, Value, Workflow, exec::Timestamp, validate::Issues, workflow::Params,
};

use super::{
    TestRun,
    behavior::{Fake, NodeRule, resolve},
    environment::{ScheduledSignal, TestEnvironment},
    node_index::NodeIndex,
};

/// 2025-01-01T00:00:00Z.
const DEFAULT_START_MILLIS: i64 = 1_735_689_600_000;

const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(60);

/// A test of a workflow, with faked nodes and a clock that jumps over waits.
///
/// Methods select a node by its id. A node in a nested workflow has a path such as `each/fetch`; its id alone suffices
/// if it is unique. `type:HTTPRequest` selects all nodes of a type. Nodes without a fake run their real code, and the
/// clock stops while they work.
#[derive(Clone)]
#[must_use = "a test does nothing until `run` is called"]
pub struct WorkflowTest {
    workflow: Workflow,
    params: Params,
    services: Option<Services>,
    rules: Vec<(Text, NodeRule)>,
    signals: Vec<ScheduledSignal>,
    /// `None` for the default.
    pub(crate) start: Option<Timestamp>,
    pub(crate) time_limit: Duration,
}

impl WorkflowTest {
    /// Creates a test in which every node is real.
    pub fn new(workflow: &Workflow) -> Self {
        Self {
            workflow: workflow.clone(),
            params: Params::new(),
            services: None,
            rules: Vec::new(),
            signals: Vec::new(),
            start: None,
            time_limit: DEFAULT_TIME_LIMIT,
        }
    }

    /// Sets a run parameter: `node.input`, a declared input of the workflow, or the name of an input of several nodes.
    pub fn param(mut self, name: impl Into<Text>, value: impl Into<Value>) -> Self {
        let name: Text = name.into();
        let name = name.as_str();
        let workflow = &self.workflow;
        // Ids may contain dots, so the longest one wins. Without one, the error names the first segment.
        let mut splits = name.rmatch_indices('.').map(|(at, _)| (&name[..at], &name[at + 1..]));
        let target =
            splits.find(|(node, _)| workflow.position(node).is_some()).or_else(|| name.split_once('.'));
        let params = match target.filter(|_| workflow.input(name).is_none()) {
            Some((node, input)) => {
                workflow.translate_params(&Params::new().with(node, input, value)).into_owned()
            }
            None => workflow.params([(Text::from(name), value.into())].into_iter().collect()),
        };
        self.params = self.params.overlaid(params);
        self
    }

    /// Replaces `node` with a fake that returns `outputs`, a map by output name. An output that is left out is a branch
    /// that is not taken.
    ///
    /// The real node is never built, so it needs no services. Its retries, timeout and failure policy still apply.
    pub fn fake(self, node: impl Into<Text>, outputs: impl Into<Value>) -> Self {
        self.rule(node.into(), NodeRule::Fake(Fake::Outputs(outputs.into())))
    }

    /// Replaces `node` with a function from its inputs by name to a map of its outputs.
    ///
    /// In a pipeline, an input that is declared as a list receives all items in one call, and a streamed output is the
    /// list of its items. For any other streamed input, the function is called with each item.
    pub fn fake_with(
        self,
        node: impl Into<Text>,
        function: impl Fn(Map) -> Result<Value> + Send + Sync + 'static,
    ) -> Self {
        self.rule(node.into(), NodeRule::Fake(Fake::Function(Arc::new(function))))
    }

    /// Replaces `node` with a fake that always fails. The [retry advice](Error::retry) of `error` decides on retries.
    pub fn fail(self, node: impl Into<Text>, error: Error) -> Self {
        self.rule(node.into(), NodeRule::Fake(Fake::Failure(error)))
    }

    /// Fails the first `times` calls of `node`. Later calls reach its fake, or the real node if it has none.
    pub fn fail_times(self, node: impl Into<Text>, times: usize, error: Error) -> Self {
        self.rule(node.into(), NodeRule::FailFirst(times, error))
    }

    /// Lets each call of the fake of `node` take `latency` on the test clock, for example to exceed a timeout.
    pub fn latency(self, node: impl Into<Text>, latency: Duration) -> Self {
        self.rule(node.into(), NodeRule::Latency(latency))
    }

    /// Runs the real code of `node` on the test clock, which then jumps over its calls of `tokio::time::sleep`. The node
    /// must not wait for sockets or processes, because the clock would jump over those waits too.
    pub fn skip_sleeps(self, node: impl Into<Text>) -> Self {
        self.rule(node.into(), NodeRule::SkipSleeps)
    }

    fn rule(mut self, selector: Text, rule: NodeRule) -> Self {
        self.rules.push((selector, rule));
        self
    }

    /// Sends a signal when `after` has passed on the test clock since the start, unless the run has ended by then.
    pub fn signal_after(mut self, after: Duration, name: impl Into<Text>, value: impl Into<Value>) -> Self {
        self.signals.push(ScheduledSignal { after, name: name.into(), value: value.into() });
        self
    }

    /// Sets the time at which the test clock starts. The default is 2025-01-01T00:00:00Z.
    pub fn start_at(mut self, start: Timestamp) -> Self {
        self.start = Some(start);
        self
    }

    /// Sets the services of the real nodes. By default, each run gets new services for the built-in types.
    pub fn services(mut self, services: Services) -> Self {
        self.services = Some(services);
        self
    }

    /// Sets how much real time the run may take. The default is one minute.
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Runs the workflow and blocks until it ends, also inside an async test. A run that fails is `Ok`; see
    /// [`TestRun::error`].
    ///
    /// # Errors
    /// - Code `test.node` or `test.fake`: the test names a node or an output that does not exist.
    /// - Code `test.stuck`: the run can never finish, such as one that waits for a signal that the test does not send.
    /// - Code `test.timeout`: the run exceeds the [time limit](Self::time_limit).
    /// - The runtime refuses the run, for example because of an invalid parameter.
    pub fn run(&self) -> Result<TestRun> {
        Ok(self.run_or_refuse()??)
    }

    /// Like [`Self::run`], but returns the issues of a refused run separately.
    #[doc(hidden)]
    pub fn run_or_refuse(&self) -> Result<Result<TestRun, Issues>> {
        self.environment()?.run(self.time_limit)
    }

    pub(crate) fn environment(&self) -> Result<TestEnvironment> {
        let index = NodeIndex::new(&self.workflow);
        let behaviors = resolve(&index, &self.rules)?;
        let services = self.services.clone().map_or_else(kailash_nodes::default_services, Ok)?;
        let mut signals = self.signals.clone();
        signals.sort_by_key(|signal| signal.after);
        let workflow = self.workflow.clone();
        let params = self.params.clone();
        let start = self.start.unwrap_or(Timestamp::from_unix_millis(DEFAULT_START_MILLIS));
        Ok(TestEnvironment { workflow, params, services, index, behaviors, signals, start })
    }

    /// Checks the names of nodes and outputs in the test, without running it.
    #[cfg(feature = "cli")]
    #[doc(hidden)]
    pub fn check(&self) -> Result<()> {
        resolve(&NodeIndex::new(&self.workflow), &self.rules).map(drop)
    }
}
