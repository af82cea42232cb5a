//! What a nested workflow inherits from the enclosing ones, and the limits on their depth and total size.

use std::{
    cell::{Cell, RefCell},
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{Issue, Issues, constants::ConstantBudget};
use crate::{
    Registry, Text,
    computed::bind_var,
    path_text,
    workflow::{Document, DocumentFiles, NodeDraft, Vars},
};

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
    pub(super) vars: Rc<Vars>,
    is_short_form: bool,
    /// Whether this document or one around it was translated from the SDK, whose rules it then keeps.
    pub(crate) is_translated: bool,
    folder: Rc<Path>,
    /// The documents from files, which all levels share.
    pub(crate) files: Rc<RefCell<DocumentFiles>>,
    constants: Rc<ConstantBudget>,
    /// The constant starts of the computed inputs of the node that is being configured.
    constant_starts: Vec<(Text, String)>,
    /// The `into` of that node.
    answer_field: Option<Text>,
}

impl Default for Nesting {
    fn default() -> Self {
        Self {
            depth: 0,
            budget: Rc::new(Cell::new(MAX_NESTED_SIZE)),
            vars: Rc::default(),
            is_short_form: false,
            is_translated: false,
            folder: Path::new("").into(),
            files: Rc::default(),
            constants: Rc::default(),
            constant_starts: Vec::new(),
            answer_field: None,
        }
    }
}

impl Nesting {
    /// Returns the nesting level one deeper, which shares the same budget.
    #[must_use]
    pub fn inner(&self) -> Self {
        Self { depth: self.depth + 1, constant_starts: Vec::new(), answer_field: None, ..self.clone() }
    }

    /// Returns this level for a node whose computed inputs start with these texts, and whose `into` is `answer_field`.
    pub(super) fn for_node(&self, constant_starts: Vec<(Text, String)>, answer_field: Option<Text>) -> Self {
        Self { constant_starts, answer_field, ..self.clone() }
    }

    pub(crate) fn answer_field(&self) -> Option<&Text> {
        self.answer_field.as_ref()
    }

    pub(crate) fn constant_start(&self, input: &str) -> Option<&str> {
        let (_, start) = self.constant_starts.iter().find(|(name, _)| name == input)?;
        Some(start)
    }

    pub(crate) fn vars(&self) -> &Vars {
        &self.vars
    }

    /// Returns what the tags of the document and of those in it may still take.
    pub(crate) fn constants(&self) -> &ConstantBudget {
        &self.constants
    }

    /// Returns this level as the nodes of `document` see it. Adds an issue for each of its vars without a valid value.
    pub(crate) fn within(&self, document: &Document, registry: &Registry, issues: &mut Vec<Issue>) -> Self {
        let mut level = Self { is_short_form: document.short_form, ..self.clone() };
        level.is_translated |= document.is_translated();
        if !document.vars.is_empty() {
            level.vars = Rc::new(self.vars.with(&document.vars, registry, issues));
        }
        if let Some(folder) = document.folder_service() {
            level.folder = self.folder.join(folder.0).into();
        }
        level
    }

    /// Returns this level as a `node` from a sub-flow sees it, or `None` for a node without vars of its own.
    ///
    /// # Errors
    /// An issue for each of its vars without a valid value.
    pub(super) fn with_vars_of(
        &self,
        node: &NodeDraft,
        registry: &Registry,
    ) -> Result<Option<Self>, Vec<Issue>> {
        let mut innermost: Option<Self> = None;
        for mut scope in node.var_scopes() {
            let outer = innermost.as_ref().unwrap_or(self);
            let mut issues = Vec::new();
            for var in &mut scope {
                let Some(value) = &var.value else {
                    // A var of the same name around the sub-flow may mean something else.
                    var.value.clone_from(&var.default);
                    continue;
                };
                match bind_var(value, var.is_secret(), outer) {
                    Ok(value) => var.value = Some(value),
                    Err(error) => issues.push(Issue::from_error(&error).at(format!("vars.{}", var.name))),
                }
            }

            if issues.is_empty() {
                let vars = Rc::new(outer.vars.with(&scope, registry, &mut issues));
                innermost = Some(Self { vars, ..outer.clone() });
            }
            if !issues.is_empty() {
                return Err(issues);
            }
        }
        Ok(innermost)
    }

    /// Returns whether the document at this level is in the short form, as a nested one without a format then is.
    #[must_use]
    pub fn is_short_form(&self) -> bool {
        self.is_short_form
    }

    /// Resolves a `path` in the document at this level.
    #[must_use]
    pub fn resolve(&self, path: &str) -> PathBuf {
        self.folder.join(path)
    }

    /// Returns the document in `file`, which becomes one of the [files](crate::Workflow::files) of the outermost
    /// workflow. `read` gets the resolved path, and is only called for a file that is not among them yet.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn document_in(
        &self,
        file: &str,
        read: impl FnOnce(&Path) -> Result<Document, Issues>,
    ) -> Result<Document, Issues> {
        let path = self.resolve(file);
        let name = Text::from(&*path_text::encode(&path));
        if let Some(known) = self.files.borrow().get(&name) {
            return Ok(known.clone());
        }

        let document = read(&path)?;
        self.files.borrow_mut().insert(name, document.clone());
        Ok(document)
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
