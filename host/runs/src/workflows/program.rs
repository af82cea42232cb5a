//! The workflows that an embedding program has built itself, perhaps from functions that the host's registry lacks.

use std::{collections::HashMap, sync::RwLock};

use kailash_core::{
    Registry, Result, Text, Workflow, WorkflowBuilder, locks::RwLockExt, validate::Issues, workflow::Document,
};
use kailash_runtime::task;

use super::Workflows;

/// Each name has its own metrics and its own model of warming, and a program may compute names without end.
const MAX_NAMES: usize = 1000;

/// The program's latest workflow of each name.
#[derive(Default)]
pub(super) struct ProgramWorkflows(RwLock<HashMap<Text, Workflow>>);

impl ProgramWorkflows {
    pub(super) fn of(workflows: &[Workflow]) -> Self {
        Self(RwLock::new(
            workflows.iter().map(|workflow| (workflow.name().clone(), workflow.clone())).collect(),
        ))
    }

    fn get(&self, name: &str) -> Option<Workflow> {
        self.0.read_locked().get(name).cloned()
    }

    /// Builds a stored document. That of an earlier version gets the functions of the program's present workflow.
    pub(super) fn build(&self, document: Document, registry: &Registry) -> Result<Workflow, Issues> {
        let Some(present) = self.get(&document.name) else {
            return WorkflowBuilder::from(document).build(registry);
        };
        if *present.document() == document {
            return Ok(present);
        }

        let mut registry = registry.clone();
        registry.add_types_of(&present);
        WorkflowBuilder::from(document).build(&registry)
    }
}

impl Workflows {
    /// Notes that the program runs `workflow`. Returns `false` if it has used too many names.
    pub(crate) fn remember(&self, workflow: &Workflow) -> bool {
        let program = &self.0.program;
        if program.get(workflow.name()).is_some_and(|latest| latest.number() == workflow.number()) {
            return true;
        }

        let mut latest = program.0.write_locked();
        if latest.len() >= MAX_NAMES && !latest.contains_key(workflow.name()) {
            return false;
        }
        latest.insert(workflow.name().clone(), workflow.clone());
        true
    }

    /// Returns the number of the newest registered version, if that is `workflow`.
    pub(crate) fn number_of(&self, workflow: &Workflow) -> Option<u32> {
        let newest = self.read().get(workflow.name())?.last()?.clone();
        let is_same = newest.workflow.number() == workflow.number()
            || newest.workflow.document() == workflow.document();
        is_same.then_some(newest.number)
    }

    /// Returns the workflow `name` that the program has last run or given to its host, if any.
    #[doc(hidden)]
    #[must_use]
    pub fn of_program(&self, name: &str) -> Option<Workflow> {
        self.0.program.get(name)
    }

    /// Builds the document of a run again.
    pub(crate) fn rebuild(&self, document: &Document) -> Result<Workflow, Issues> {
        task::compute_in_place(|| self.0.program.build(document.clone(), &self.0.registry))
    }
}
