//! Builds the nodes and connections of a translated pipeline, including the nested workflows of its loops.

use std::collections::{BTreeMap, HashMap};

use kailash_core::{
    Error, MAX_DEPTH, Map, Result, Text, Value, format,
    workflow::{ConnectionDraft, CycleDraft, Dialect, Document, NodeDraft},
};

use crate::{limit_error, ports, record};

/// Limits of a translated document. A pipeline that others call counts once for each call.
const MAX_NODES: usize = 10_000;
const MAX_CONNECTIONS: usize = 100_000;
const MAX_BYTES: usize = 16 << 20;

/// The levels that a journal record or a request may add around a document.
const SPARE_DEPTH: usize = 8;

/// An output of a node, or the current item of a loop.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Port {
    /// The number of loops around the node.
    level: usize,
    /// `None` for the item.
    node: Option<Text>,
    output: &'static str,
}

/// The workflow of the pipeline, or of one of its loops.
#[derive(Default)]
struct GraphLevel {
    document: Document,
    /// The inputs, as `node.input`, that receive the item.
    item_targets: Vec<Value>,
    /// The inputs that receive each value from outside the loop.
    outer_targets: BTreeMap<Port, Vec<Value>>,
}

/// A document under construction. Nodes are added to the innermost open loop.
#[derive(Default)]
pub(super) struct GraphBuilder {
    root: GraphLevel,
    loops: Vec<GraphLevel>,
    /// The number of nodes that asked for each id.
    ids: HashMap<String, usize>,
    nodes: usize,
    connections: usize,
    bytes: usize,
}

impl GraphBuilder {
    fn current(&mut self) -> &mut GraphLevel {
        self.loops.last_mut().unwrap_or(&mut self.root)
    }

    /// Counts `bytes` of config against the limit.
    pub(super) fn charge(&mut self, bytes: usize) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_BYTES { Err(too_large(&format!("{} MiB", MAX_BYTES >> 20))) } else { Ok(()) }
    }

    /// Adds a node, and returns its id. That is `wanted`, with a number if another node has it already.
    pub(super) fn add(&mut self, wanted: &str, type_name: &str, config: Map) -> Result<Text> {
        self.nodes += 1;
        if self.nodes > MAX_NODES {
            return Err(too_large(&format!("{MAX_NODES} nodes")));
        }
        let uses = self.ids.entry(wanted.to_owned()).or_default();
        *uses += 1;
        let id: Text = if *uses == 1 { wanted.into() } else { format!("{wanted}:{uses}").into() };
        let node = NodeDraft { id: id.clone(), type_name: type_name.into(), config, ..NodeDraft::default() };
        self.current().document.nodes.push(node);
        Ok(id)
    }

    /// Returns an output of `node`, which is in the innermost open loop.
    pub(super) fn port(&self, node: &Text, output: &'static str) -> Port {
        Port { level: self.loops.len(), node: Some(node.clone()), output }
    }

    /// Connects `from` to an input of `node`. A value from outside a loop becomes an input of its `ForEach`.
    pub(super) fn connect(&mut self, from: &Port, node: &Text, input: &str) -> Result<()> {
        self.connections += 1;
        if self.connections > MAX_CONNECTIONS {
            return Err(too_large(&format!("{MAX_CONNECTIONS} connections")));
        }
        let is_outer = from.level < self.loops.len();
        let level = self.current();
        let target = || Value::from(format!("{node}.{input}"));
        match &from.node {
            _ if is_outer => level.outer_targets.entry(from.clone()).or_default().push(target()),
            None => level.item_targets.push(target()),
            Some(source) => level.document.connections.push(connection(source, from.output, node, input)),
        }
        Ok(())
    }

    /// Adds the back edge on which `from` starts another attempt at `to`.
    pub(super) fn connect_retry(&mut self, from: &Text, to: &Text, max_attempts: u32, parent: Option<Text>) {
        let cycle = CycleDraft { id: Some(to.clone()), parent, ..CycleDraft::new(max_attempts) };
        let back_edge =
            ConnectionDraft { cycle: Some(cycle), ..connection(from, ports::RETRY, to, ports::RETRY) };
        self.current().document.connections.push(back_edge);
    }

    /// Starts the workflow of a loop, and returns its item.
    pub(super) fn open_loop(&mut self) -> Port {
        self.loops.push(GraphLevel::default());
        Port { level: self.loops.len(), node: None, output: ports::ITEM }
    }

    /// Ends the workflow of a loop, and adds the node that runs it. `result` is the inner node whose `output` is
    /// collected. A loop that `may_break` has the output `error`.
    pub(super) fn close_loop(
        &mut self,
        id: &str,
        result: &Text,
        max_concurrency: i64,
        may_break: bool,
    ) -> Result<Text> {
        let level = self.loops.pop().ok_or_else(|| Error::internal("no loop is open"))?;
        let name = |port: &Port| match &port.node {
            Some(node) => format!("{node}:{}", port.output),
            None => format!("{}:{}", port.output, port.level),
        };
        let mapping: Map = level
            .outer_targets
            .iter()
            .map(|(port, targets)| (name(port).into(), targets.clone().into()))
            .collect();
        let config = record([
            ("item", level.item_targets.into()),
            ("output", format!("{result}.output").into()),
            ("max_concurrency", max_concurrency.into()),
            ("input_mapping", mapping.into()),
            ("workflow", format::write(&level.document, Dialect::Own)?),
        ]);
        let node = if may_break {
            self.add(id, "PipelineLoop", record([("for_each", config.into())]))?
        } else {
            self.add(id, "ForEach", config)?
        };
        for port in level.outer_targets.keys() {
            self.connect(port, &node, &name(port))?;
        }
        Ok(node)
    }

    pub(super) fn finish(self) -> Document {
        self.root.document
    }
}

fn connection(from: &Text, output: &str, to: &Text, input: &str) -> ConnectionDraft {
    ConnectionDraft {
        from: from.clone(),
        output: output.into(),
        to: to.clone(),
        input: input.into(),
        ..ConnectionDraft::default()
    }
}

/// Checks that `document` can be stored and read again.
pub(super) fn check_depth(document: &Document) -> Result<()> {
    let max_depth = MAX_DEPTH - SPARE_DEPTH;
    if format::write(document, Dialect::Own)?.is_deeper(max_depth) {
        return Err(limit_error(format!(
            "the translated pipeline is nested more than {max_depth} levels deep"
        )));
    }
    Ok(())
}

fn too_large(limit: &str) -> Error {
    limit_error(format!("the translated pipeline has more than {limit}"))
        .with_fixed_limit("a subpipeline counts once for each stage that calls it")
}
