//! Limits on the depth and the total size of nested workflows.

use std::{cell::Cell, rc::Rc};

use super::Issue;

/// The maximum nesting depth of workflows, and of cycles.
pub(super) const MAX_DEPTH: usize = 16;

/// The maximum total size of the nested workflows of a document. Each workflow counts as ten, and each node as one.
/// Without this limit, a file that includes itself twice would be read 2^16 times.
const MAX_NESTED_SIZE: usize = 100_000;

/// The nesting depth of a workflow, and the remaining size budget for nested workflows.
#[derive(Clone, Debug)]
pub struct Nesting {
    depth: usize,
    budget: Rc<Cell<usize>>,
}

impl Default for Nesting {
    fn default() -> Self {
        Self { depth: 0, budget: Rc::new(Cell::new(MAX_NESTED_SIZE)) }
    }
}

impl Nesting {
    /// Returns the nesting level one deeper, which shares the same budget.
    #[must_use]
    pub fn inner(&self) -> Self {
        Self { depth: self.depth + 1, budget: Rc::clone(&self.budget) }
    }

    /// Returns the number of enclosing workflows.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.depth
    }

    /// Checks the depth and charges a workflow of `nodes` nodes to the budget.
    pub(super) fn enter(&self, nodes: usize) -> Result<(), Issue> {
        if self.depth > MAX_DEPTH {
            let message = format!("workflows are nested more than {MAX_DEPTH} deep, which is a fixed limit");
            return Err(Issue::error("workflow.depth", message));
        }
        if self.depth > 0 {
            let Some(remaining) = self.budget.get().checked_sub(nodes + 10) else {
                let message = "the nested workflows exceed the fixed limit of their total size";
                return Err(Issue::error("workflow.inner.limit", message)
                    .hint("check whether a workflow includes itself more than once"));
            };
            self.budget.set(remaining);
        }
        Ok(())
    }
}
