//! The nodes of a workflow and of the workflows inside it, and the names by which a test selects them.

use std::sync::Arc;

use kailash_core::{Error, Result, Text, Workflow, nearest, node::Ports};

/// The prefix of a selector that names a node type.
const TYPE_PREFIX: &str = "type:";

/// The maximum number of names that a hint lists.
const MAX_LISTED: usize = 30;

/// What a test needs to know about a node.
pub(crate) struct IndexedNode {
    /// The ids from the outermost workflow to the node.
    pub(crate) path: Vec<Text>,
    /// The path, joined by `/`.
    pub(crate) name: String,
    pub(crate) type_name: &'static str,
    aliases: &'static [&'static str],
    pub(crate) ports: Ports,
    /// The names of the declared inputs, then those of the connected open ones.
    pub(crate) inputs: Vec<Text>,
    /// The inputs that a stream connection enters.
    pub(crate) streamed_inputs: Vec<usize>,
    /// The outputs that a stream connection leaves.
    pub(crate) streamed_outputs: Vec<usize>,
    pub(crate) holds_workflow: bool,
}

impl IndexedNode {
    /// Returns whether a node type, such as a saga, created the node for its own use. A colon marks their names.
    pub(crate) fn is_internal(&self) -> bool {
        let [_, .., id] = self.path.as_slice() else { return false };
        id.contains(':') || self.ports.outputs.iter().any(|output| output.name.starts_with(':'))
    }
}

/// All nodes in document order, each followed by the nodes inside it.
pub(crate) struct NodeIndex(Vec<Arc<IndexedNode>>);

impl NodeIndex {
    pub(crate) fn new(workflow: &Workflow) -> Self {
        let mut index = Self(Vec::new());
        index.add(workflow, &[]);
        index
    }

    fn add(&mut self, workflow: &Workflow, enclosing: &[Text]) {
        let streams: Vec<_> = workflow.edges().iter().filter(|edge| edge.stream.is_some()).collect();
        for (position, node) in workflow.nodes().iter().enumerate() {
            let path: Vec<Text> = enclosing.iter().chain([&node.id]).cloned().collect();
            let spec = node.registered.spec();
            let scope = node.config.scope();
            let incoming = streams.iter().filter(|edge| edge.to == position);
            let outgoing = streams.iter().filter(|edge| edge.from == position);
            self.0.push(Arc::new(IndexedNode {
                name: path.iter().map(Text::as_str).collect::<Vec<_>>().join("/"),
                path: path.clone(),
                type_name: spec.name,
                aliases: spec.aliases,
                ports: node.config.ports.clone(),
                inputs: node.inputs.clone(),
                streamed_inputs: incoming.map(|edge| edge.input).collect(),
                streamed_outputs: outgoing.map(|edge| edge.output).collect(),
                holds_workflow: scope.is_some(),
            }));
            if let Some(scope) = scope {
                self.add(&scope.workflow, &path);
            }
        }
    }

    pub(crate) fn nodes(&self) -> &[Arc<IndexedNode>] {
        &self.0
    }

    /// Returns the positions of the nodes that `selector` names: a path, the end of one path, or `type:NAME`.
    pub(crate) fn select(&self, selector: &str) -> Result<Vec<usize>> {
        if let Some(position) = self.0.iter().position(|node| node.name == selector && !node.is_internal()) {
            return Ok(vec![position]);
        }
        if let Some(name) = selector.strip_prefix(TYPE_PREFIX) {
            return self.select_type(name);
        }
        let suffix = format!("/{selector}");
        let found = self.positions(|node| node.name.ends_with(&suffix));
        match found.len() {
            0 => {
                let names = self.visible().map(|node| node.name.as_str());
                Err(Error::missing("test.node", format!("the workflow has no node `{selector}`"))
                    .with_hint(choices(selector, "its nodes", names)))
            }
            1 => Ok(found),
            _ => {
                let names = listed(found.iter().map(|position| self.0[*position].name.as_str()));
                Err(Error::invalid("test.node", format!("several nested workflows have a node `{selector}`"))
                    .with_hint(format!("use one of {names}")))
            }
        }
    }

    fn select_type(&self, name: &str) -> Result<Vec<usize>> {
        let names = [name, name.strip_suffix("Node").unwrap_or(name)];
        let found = self.positions(|node| names.contains(&node.type_name) || node.aliases.contains(&name));
        if !found.is_empty() {
            return Ok(found);
        }
        let mut types: Vec<&str> = self.visible().map(|node| node.type_name).collect();
        types.sort_unstable();
        types.dedup();
        Err(Error::missing("test.node", format!("the workflow has no node of type `{name}`"))
            .with_hint(choices(name, "its types", types)))
    }

    fn visible(&self) -> impl Iterator<Item = &Arc<IndexedNode>> {
        self.0.iter().filter(|node| !node.is_internal())
    }

    fn positions(&self, matches: impl Fn(&IndexedNode) -> bool) -> Vec<usize> {
        let found = self.0.iter().enumerate().filter(|(_, node)| !node.is_internal() && matches(node));
        found.map(|(position, _)| position).collect()
    }
}

/// Returns whether `selector` names a node type.
pub(crate) fn is_type_selector(selector: &str) -> bool {
    selector.starts_with(TYPE_PREFIX)
}

/// Returns the hint for an unknown `name`: the nearest of `names`, and all of them.
pub(crate) fn choices<'n>(name: &str, subject: &str, names: impl IntoIterator<Item = &'n str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    let guess = nearest(name, names.iter().copied()).map(|near| format!("did you mean `{near}`? "));
    format!("{}{subject}: {}", guess.unwrap_or_default(), listed(names))
}

/// Lists `names` for a message.
pub(crate) fn listed<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(MAX_LISTED).map(|name| format!("`{name}`")).collect();
    match names.count() {
        _ if first.is_empty() => "none".to_owned(),
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
