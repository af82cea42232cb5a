//! What the inputs of a node name or execute, also where they feed a nested workflow.

use super::{Node, Workflow};
use crate::node::{Role, Scope, TextSyntax};

impl Node {
    /// Returns whether the value of input `name` is executed as code, by this node or by a workflow nested in it.
    #[must_use]
    pub fn runs_as_code(&self, name: &str) -> bool {
        self.registered.role(name) == Some(Role::Code)
            || self.fed_inputs(name).any(|(inner, input)| inner.runs_as_code(input))
    }

    /// Returns what a value of input `name` chooses, in this node or in a workflow nested in it: a file, an address, a
    /// recipient or another [target](Role::chooses_target).
    #[must_use]
    pub fn chosen_target(&self, name: &str) -> Option<Role> {
        let roles = self.registered.roles().entry(name);
        if let Some(role) = roles.and_then(|roles| roles.find(&Role::chooses_target)) {
            return Some(role);
        }
        self.fed_inputs(name).find_map(|(inner, input)| inner.chosen_target(input))
    }

    /// Returns the syntax of input `name`, here or in a nested workflow, if values are escaped in it.
    pub(crate) fn escaped_syntax(&self, name: &str) -> Option<TextSyntax> {
        match self.registered.role(name).map(Role::syntax) {
            Some(
                syntax @ (TextSyntax::Levels | TextSyntax::Topic | TextSyntax::Pattern | TextSyntax::Url),
            ) => Some(syntax),
            _ => self.fed_inputs(name).find_map(|(inner, input)| inner.escaped_syntax(input)),
        }
    }

    /// Returns the inputs of a nested workflow that input `name` feeds, each with its node.
    fn fed_inputs(&self, name: &str) -> impl Iterator<Item = (&Self, &str)> {
        let outer = self
            .config
            .scope()
            .and_then(|scope| Some((scope, self.inputs.iter().position(|input| input == name)?)));
        outer.into_iter().flat_map(|(scope, outer)| scope.fed_inputs(outer))
    }

    /// Returns whether input `name` is the URL of a request. The name decides for an input without a role.
    pub(crate) fn sets_destination(&self, name: &str) -> bool {
        match self.registered.role(name) {
            Some(role) => matches!(role, Role::Url | Role::SecretUrl | Role::Server),
            None => self.config.scope().is_none() && matches!(name, "url" | "base_url"),
        }
    }
}

impl Scope {
    /// Returns the inner inputs that the input at position `outer` feeds, each with its node.
    pub(crate) fn fed_inputs(&self, outer: usize) -> impl Iterator<Item = (&Node, &str)> {
        let feeds = self.feeds.iter().filter(move |feed| feed.outer == outer);
        feeds.filter_map(|feed| {
            let inner = &self.workflow.nodes()[self.workflow.position(&feed.node)?];
            Some((inner, feed.input.as_str()))
        })
    }
}

impl Workflow {
    /// Returns whether the node at `position`, or one nested in it, works on files of its host. Those do not move with it.
    #[must_use]
    pub fn uses_files(&self, position: usize) -> bool {
        let node = &self.nodes()[position];
        if let Some(Scope { workflow, .. }) = node.config.scope() {
            return (0..workflow.nodes().len()).any(|inner| workflow.uses_files(inner));
        }

        let is_file =
            |name: &str| matches!(node.registered.role(name), Some(Role::ReadFile | Role::WriteFile));
        let inputs = node.registered.spec().ports.inputs.iter();
        let mut needed = inputs.filter(|input| input.required || input.default.is_some());
        needed.any(|input| is_file(&input.name))
            || self.config_of(position).iter().any(|(name, value)| value.as_str().is_some() && is_file(name))
    }

    /// Returns the first input that receives code over a connection, as `node.input`, including those of nested
    /// workflows. Such code can depend on any data of a run.
    #[must_use]
    pub fn connected_code(&self) -> Option<String> {
        let direct = self.edges().iter().find_map(|edge| {
            let node = &self.nodes()[edge.to];
            let input = &node.inputs[edge.input];
            node.runs_as_code(input).then(|| format!("{}.{input}", node.id))
        });
        direct.or_else(|| {
            self.nodes().iter().find_map(|node| {
                let inner = node.config.scope()?.workflow.connected_code()?;
                Some(format!("{}.{inner}", node.id))
            })
        })
    }
}
