//! Detection of inputs that are executed as code, and of connections that feed them.

use super::{Node, Workflow};

impl Node {
    /// Returns whether the value of input `name` is executed as code, by this node or by a workflow nested in it.
    #[must_use]
    pub fn runs_as_code(&self, name: &str) -> bool {
        if self.registered.code_inputs().contains(&name) {
            return true;
        }
        let Some(scope) = self.config.scope() else { return false };
        let feeds = scope.feeds.iter();
        feeds.filter(|feed| self.inputs.get(feed.outer).is_some_and(|input| input == name)).any(|feed| {
            let inner = scope.workflow.position(&feed.node);
            inner.is_some_and(|inner| scope.workflow.nodes()[inner].runs_as_code(&feed.input))
        })
    }
}

impl Workflow {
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
