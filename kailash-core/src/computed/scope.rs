//! Puts a single node into a workflow of its own, for what only the scheduler can do: call it for each element of a
//! list with a journal record each, or compute the inputs of a nested workflow.

use std::sync::Arc;

use super::ComputedInputs;
use crate::{
    Kind, NodeConfig, RegisteredType, Result, Text,
    exec::NodeOptions,
    node::{
        Body, BuildContext, Configured, Context, Feed, Input, Inputs, Outcome, Output, Outputs, Repeat,
        Scope, Spec, Tap,
    },
    workflow::{Document, Edge, Node, NodeDraft, Workflow},
};

/// The id of a node in a workflow of its own. Errors of an id that starts with `:` name the enclosing node.
pub const INNER_NODE: &str = ":node";
const INPUTS_NODE: &str = ":inputs";
const ANSWER_NODE: &str = ":answer";

struct BuiltBody(Body);

impl Configured for BuiltBody {
    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(self.0.clone())
    }
}

impl Node {
    /// Returns this node under the id [`INNER_NODE`], with a `body` that is built already.
    fn with_body(&self, body: Body, options: NodeOptions) -> Self {
        let config = NodeConfig { node: Arc::new(BuiltBody(body)), is_built: true, ..self.config.clone() };
        let registered = Arc::clone(&self.registered);
        Self { id: INNER_NODE.into(), registered, config, options, inputs: self.inputs.clone() }
    }

    /// Returns whether the node stands for no node of a document, or for one whose body is built already.
    #[doc(hidden)]
    #[must_use]
    pub fn is_internal(&self) -> bool {
        [INNER_NODE, INPUTS_NODE, ANSWER_NODE].contains(&self.id.as_str())
    }

    /// Returns a scope in which this node runs alone with `body` and `options`, and has its usual ports.
    #[doc(hidden)]
    #[must_use]
    pub fn alone(&self, body: Body, options: NodeOptions, repeat: Repeat) -> Scope {
        let feeds = self.inputs.iter().enumerate().map(|(outer, input)| feed(outer, INNER_NODE, input));
        let taps = (0..self.config.ports.outputs.len()).map(|output| tap(INNER_NODE, output));
        let workflow = workflow_of(vec![self.with_body(body, options)], Vec::new());
        Scope { workflow, feeds: feeds.collect(), taps: taps.collect(), repeat }
    }
}

impl ComputedInputs {
    /// Returns the scope of a `node` whose `body` is a nested workflow: `:inputs` ──> `:node` ──> `:answer`.
    pub(crate) fn around_scope(self: &Arc<Self>, node: &Node, body: Body) -> Scope {
        let ports = &node.config.ports;
        let body_outputs = self.answer.as_ref().map_or(&ports.outputs, |answer| &answer.outputs);
        let mut inner = node.with_body(body, NodeOptions::default());
        inner.config.ports.outputs = Arc::clone(body_outputs);

        let computed = Arc::clone(self);
        let compute = move |mut inputs: Inputs, cx: &Context| {
            let item = computed.apply(&mut inputs, cx)?;
            let values = computed.targets.iter().map(|target| inputs.take(target.index));
            Ok(std::iter::once(Some(item)).chain(values).collect::<Outputs>().into())
        };
        let mut nodes =
            vec![internal_node(INPUTS_NODE, node.inputs.clone(), self.targets.len() + 1, compute), inner];
        let mut edges: Vec<Edge> =
            (1..).zip(&self.targets).map(|(output, target)| edge((0, output), (1, target.index))).collect();
        let mut feeds = Vec::new();
        for (outer, input) in node.inputs.iter().enumerate() {
            feeds.push(feed(outer, INPUTS_NODE, input));
            feeds.extend((!self.computes(outer)).then(|| feed(outer, INNER_NODE, input)));
        }
        let mut taps = (0..body_outputs.len()).map(|output| tap(INNER_NODE, output)).collect();

        if self.answer.is_some() {
            let computed = Arc::clone(self);
            let answer = move |mut inputs: Inputs, _: &Context| {
                let item = inputs.value(0)?;
                let outputs = (1..inputs.len()).map(|index| inputs.take(index)).collect();
                Ok(computed
                    .answer
                    .as_ref()
                    .map(|answer| answer.add_to(item, outputs))
                    .unwrap_or_default()
                    .into())
            };
            nodes.push(internal_node(ANSWER_NODE, numbered(body_outputs.len() + 1).collect(), 1, answer));
            edges.push(edge((0, 0), (2, 0)));
            edges.extend((0..body_outputs.len()).map(|output| edge((1, output), (2, output + 1))));
            taps = vec![tap(ANSWER_NODE, 0)];
        }
        let repeat = Repeat::Once { results_at: None, error_at: None };
        Scope { workflow: workflow_of(nodes, edges), feeds, taps, repeat }
    }
}

fn numbered(count: usize) -> impl Iterator<Item = Text> {
    (0..count).map(|number| number.to_string().into())
}

fn internal_node(
    id: &'static str,
    inputs: Vec<Text>,
    outputs: usize,
    run: impl Fn(Inputs, &Context) -> Result<Outcome> + Send + Sync + 'static,
) -> Node {
    let spec = Spec::new(id, "internal", "")
        .inputs(inputs.iter().map(|name| Input::optional(name, Kind::Any, "")))
        .outputs(numbered(outputs).map(|name| Output::new(&name, Kind::Any, "")))
        .host_local();
    let node = Arc::new(BuiltBody(Body::compute(run)));
    let config = NodeConfig::new(node.clone(), spec.ports.clone(), &spec, vec![None; inputs.len()]);
    let registered = Arc::new(RegisteredType::from_node(spec, node));
    Node { id: id.into(), registered, config, options: NodeOptions::default(), inputs }
}

fn workflow_of(nodes: Vec<Node>, edges: Vec<Edge>) -> Workflow {
    let draft = |node: &Node| NodeDraft {
        id: node.id.clone(),
        type_name: node.registered.spec().name.into(),
        ..NodeDraft::default()
    };
    let document = Document { nodes: nodes.iter().map(draft).collect(), ..Document::default() };
    Workflow::new(Arc::new(document), (nodes, edges, Vec::new()), None, None, Vec::new())
}

fn edge((from, output): (usize, usize), (to, input): (usize, usize)) -> Edge {
    Edge { from, output, path: None, to, input, cycle: None, stream: None, joins: false }
}

fn feed(outer: usize, node: &str, input: &Text) -> Feed {
    Feed { outer, node: node.into(), input: input.clone() }
}

fn tap(node: &str, output: usize) -> Tap {
    Tap { node: node.into(), output, path: None, is_implied: true }
}
