//! The workflows that an embedding program has built itself, perhaps from functions that the host's registry lacks.

use std::{
    collections::{BTreeSet, HashMap},
    sync::RwLock,
};

use kailash_core::{
    Registry, Result, Text, Workflow, WorkflowBuilder, locks::RwLockExt, validate::Issues, workflow::Document,
};
use kailash_runtime::{JournaledRun, task};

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

    /// Builds a stored document, unless it is that of the program's present workflow.
    pub(super) fn build(&self, document: Document, registry: &Registry) -> Result<Workflow, Issues> {
        match self.get(&document.name) {
            Some(present) if *present.document() == document => Ok(present),
            _ => self.build_earlier(&WorkflowBuilder::from(document), registry),
        }
    }

    /// Builds an earlier version of a workflow, with the functions of the program's present one.
    fn build_earlier(&self, builder: &WorkflowBuilder, registry: &Registry) -> Result<Workflow, Issues> {
        let Some(present) = self.get(&builder.document().name) else { return builder.build(registry) };

        let mut registry = registry.clone();
        registry.add_types_of(&present);
        builder.build(&registry)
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

    /// Returns what the next run of `name` may execute: the newest registered version, and the program's own workflow.
    /// Each has a plan of its own, even if their documents are equal.
    #[doc(hidden)]
    #[must_use]
    pub fn in_use(&self, name: &str) -> Vec<Workflow> {
        let registered = self.read().get(name).and_then(|versions| Some(versions.last()?.workflow.clone()));
        let mut workflows: Vec<_> = registered.into_iter().chain(self.0.program.get(name)).collect();
        workflows.dedup_by_key(|workflow| workflow.number());
        workflows
    }

    /// Returns [`Workflows::in_use`] of every name.
    #[doc(hidden)]
    #[must_use]
    pub fn all_in_use(&self) -> Vec<Workflow> {
        let mut names: BTreeSet<Text> = self.names().into_iter().collect();
        names.extend(self.0.program.0.read_locked().keys().cloned());
        names.iter().flat_map(|name| self.in_use(name)).collect()
    }

    /// Builds the documents of a run again, unless they are those of the program's present workflow.
    pub(crate) fn rebuild(&self, run: &JournaledRun) -> Result<Workflow, Issues> {
        let program = &self.0.program;
        match program.get(&run.document().name) {
            Some(present) if run.is_of(&present) => Ok(present),
            _ => task::compute_in_place(|| program.build_earlier(&run.workflow_builder(), &self.0.registry)),
        }
    }
}
