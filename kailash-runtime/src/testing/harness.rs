//! The test harness: builds the workflow of a check and runs it on the runtime under test.

use std::{
    collections::HashMap,
    ops::{Deref, DerefMut},
    sync::Arc,
};

use kailash_core::{
    Error, Path, Registry, Result, Services, Text, Value, Workflow, WorkflowBuilder,
    node::{Body, Feed, OnItemError, Repeat, Scope, Tap},
    validate::{Issues, Nesting},
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    node::{ScriptedNode, TestNode},
};
use crate::{Outcome, Results, RunError, Runtime, Settings, Unfinished};

/// The service that provides the bodies of the suite's nodes, by node id.
#[derive(Clone)]
pub(super) struct TestBodies(Arc<HashMap<Text, Body>>);

impl TestBodies {
    pub(super) fn get(&self, node: &Text) -> Result<Body> {
        self.0.get(node).cloned().ok_or_else(|| Error::internal(format!("no body for `{node}`")))
    }
}

/// Returns a registry with the node type of the suite.
pub fn registry() -> Registry {
    let mut registry = Registry::new();
    registry.register::<ScriptedNode>().expect("the type name is unique");
    registry
}

/// A workflow under construction, with the bodies of its nodes.
#[derive(Default)]
pub struct TestWorkflow {
    /// The underlying builder, for anything that [`TestWorkflow`] has no method for.
    pub builder: WorkflowBuilder,
    bodies: HashMap<Text, Body>,
}

impl TestWorkflow {
    /// Creates an empty workflow.
    pub fn new() -> Self {
        Self { builder: WorkflowBuilder::new("check"), bodies: HashMap::new() }
    }

    /// Adds a node. Its id must be unique across nested workflows too.
    pub fn node(&mut self, id: &str, node: TestNode) -> &mut Self {
        let TestNode { body, inner_bodies, config, options } = node;
        let inner = inner_bodies.into_iter().chain([(Text::from(id), body)]);
        for (id, body) in inner {
            assert!(self.bodies.insert(id.clone(), body).is_none(), "two nodes are called `{id}`");
        }
        self.builder.add_node("Do", id, config).options(options);
        self
    }

    /// Connects `from` to `to`, both as `node.port`.
    pub fn wire(&mut self, from: &str, to: &str) -> &mut Self {
        self.builder.connect(from, to);
        self
    }

    /// Adds a back edge from `from` to `to`.
    pub fn back(&mut self, from: &str, to: &str, cycle: CycleDraft) -> &mut Self {
        self.builder.connect(from, to).cycle(cycle);
        self
    }

    /// Adds a stream connection from `from` to `to`.
    pub fn stream(&mut self, from: &str, to: &str) -> &mut Self {
        self.builder.connect(from, to).stream();
        self
    }

    /// Builds the workflow.
    ///
    /// # Errors
    /// All validation issues of the workflow.
    pub fn build(&self) -> Result<Workflow, Issues> {
        self.builder.build(&registry())
    }

    /// Builds the workflow, and panics if it is invalid.
    pub fn workflow(&self) -> Workflow {
        self.build().unwrap_or_else(|issues| panic!("the workflow of the check is invalid: {issues}"))
    }

    /// Returns the services that provide the bodies of the workflow.
    pub fn services(&self) -> Services {
        let bodies = TestBodies(Arc::new(self.bodies.clone()));
        Services::builder().with(bodies).expect("the service is unique").build()
    }

    /// Wraps this workflow in a scope: `feeds` as (outer position, `node.input`), `taps` as `node.output.path`.
    fn scope(&self, feeds: &[(usize, &str)], taps: &[&str], repeat: Repeat) -> Scope {
        let end = |end: &str| {
            end.split_once('.').map(|(node, port)| (Text::from(node), Text::from(port))).expect("node.port")
        };
        let fed: Vec<_> = feeds.iter().map(|(_, port_ref)| end(port_ref)).collect();
        let workflow = self.builder.build_inner(&registry(), &Nesting::default().inner(), &fed);
        let workflow = workflow.unwrap_or_else(|issues| panic!("the inner workflow is invalid: {issues}"));
        let tap = |port_ref: &&str| {
            let (node, port) = end(port_ref);
            let (name, path) = match port.split_once('.') {
                Some((name, path)) => (Text::from(name), Some(Path::new(path.split('.')))),
                None => (port, None),
            };
            let described = &workflow.nodes()[workflow.position(&node).expect("the tapped node exists")];
            let output = described.config.ports.output(&name).expect("the tapped output exists");
            Tap { node, output, path, is_implied: false }
        };
        let taps = taps.iter().map(tap).collect();
        let feeds =
            feeds.iter().zip(fed).map(|((outer, _), (node, input))| Feed { outer: *outer, node, input });
        Scope { feeds: feeds.collect(), taps, repeat, workflow: workflow.clone() }
    }

    /// Returns a node that runs this workflow once.
    pub fn nested(self, feeds: &[(usize, &str)], taps: &[&str], results_at: Option<usize>) -> TestNode {
        let scope = self.scope(feeds, taps, Repeat::Once { results_at, error_at: None });
        TestNode { inner_bodies: self.bodies, ..TestNode::from_body(Body::scope(scope)) }
    }

    /// Returns a node that runs this workflow once. It outputs `tap` as `out`, or an inner failure as `error`.
    pub fn catching(self, feeds: &[(usize, &str)], tap: &str) -> TestNode {
        let scope = self.scope(feeds, &[tap], Repeat::Once { results_at: None, error_at: Some(1) });
        TestNode { inner_bodies: self.bodies, ..TestNode::from_body(Body::scope(scope)) }
            .outputs(&["out", "error"])
    }

    /// Returns a node that runs this workflow for each item of its input `items`; `out` is the list of results.
    pub fn each(
        self,
        feeds: &[(usize, &str)],
        tap: &str,
        max_concurrency: usize,
        on_error: OnItemError,
    ) -> TestNode {
        let scope = self.scope(feeds, &[tap], Repeat::ForEach { items: 0, max_concurrency, on_error });
        TestNode { inner_bodies: self.bodies, ..TestNode::from_body(Body::scope(scope)) }.required(&["items"])
    }
}

/// A workflow and the runtime that it is tested on.
pub struct Harness {
    test_workflow: TestWorkflow,
    /// The runtime's settings.
    pub settings: Settings,
    make: RuntimeFactory,
}

impl Harness {
    /// Creates a harness with an empty workflow and default settings, for runtimes from `make`.
    pub fn new(make: &RuntimeFactory) -> Self {
        Self { test_workflow: TestWorkflow::new(), settings: Settings::default(), make: Arc::clone(make) }
    }

    /// Creates a runtime that has the bodies of the workflow.
    pub fn runtime(&self) -> Arc<dyn Runtime> {
        (self.make)(self.test_workflow.services(), self.settings.clone())
    }

    /// Returns a new runtime and the built workflow.
    pub fn ready(&self) -> (Arc<dyn Runtime>, Workflow) {
        (self.runtime(), self.test_workflow.workflow())
    }

    /// Runs the workflow with `params`.
    ///
    /// # Errors
    /// The error of the run.
    pub async fn run_with(&self, params: Params) -> Outcome {
        let (runtime, workflow) = self.ready();
        runtime.execute_async(&workflow, params).await
    }

    /// Runs the workflow and expects it to complete.
    pub async fn ok(&self) -> Results {
        self.run_with(Params::new()).await.unwrap_or_else(|error| panic!("the run completes: {error}")).0
    }

    /// Runs the workflow and expects it to start but not complete.
    pub async fn unfinished(&self) -> Unfinished {
        unfinished(self.run_with(Params::new()).await)
    }

    /// Runs the workflow with `params`, expects it to be rejected, and returns the issues.
    pub async fn expect_rejected(&self, params: Params) -> Issues {
        match self.run_with(params).await {
            Err(RunError::Refused(issues)) => issues,
            Err(error) => panic!("expected a rejected run, got: {error}"),
            Ok((results, _)) => panic!("expected a rejected run, got {results:?}"),
        }
    }
}

impl Deref for Harness {
    type Target = TestWorkflow;

    fn deref(&self) -> &TestWorkflow {
        &self.test_workflow
    }
}

impl DerefMut for Harness {
    fn deref_mut(&mut self) -> &mut TestWorkflow {
        &mut self.test_workflow
    }
}

/// Unwraps the outcome of a run that started but did not complete.
pub(super) fn unfinished(outcome: Outcome) -> Unfinished {
    match outcome {
        Err(RunError::Unfinished(unfinished)) => *unfinished,
        Err(error) => panic!("expected an unfinished run, got: {error}"),
        Ok((results, _)) => panic!("expected an unfinished run, got {results:?}"),
    }
}

/// Returns the codes of `issues`, in order.
pub(super) fn codes(issues: &Issues) -> Vec<&str> {
    issues.0.iter().map(|issue| issue.code.as_str()).collect()
}

/// Returns the output `out` of `node`.
pub(super) fn out<'r>(results: &'r Results, node: &str) -> &'r Value {
    results.get(node, "out").unwrap_or_else(|| panic!("`{node}` has no output `out`: {results:?}"))
}

/// Returns the ids of the skipped nodes, in document order.
pub(super) fn skipped(results: &Results) -> Vec<&str> {
    results.skipped().map(Text::as_str).collect()
}

/// Returns the failed units with their error codes, sorted by name.
pub(super) fn failures(unfinished: &Unfinished) -> Vec<(&str, &str)> {
    let mut failures: Vec<_> =
        unfinished.errors.iter().map(|failure| (failure.node.as_str(), failure.error.code())).collect();
    failures.sort_unstable();
    failures
}
