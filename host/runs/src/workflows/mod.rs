//! The workflow registry of a host: stores workflows by name and version, ready to run.

mod folder;
mod loading;
mod name;
mod program;
mod registration;
mod rollout;
mod source;
mod store;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use kailash_core::{
    Error, ErrorKind, Registry, Result, Retry, SyncBox, Text, Workflow, WorkflowBuilder, exec::Timestamp,
    locks::RwLockExt, validate::Issues, workflow::Document,
};
use kailash_host_base::{config::Config, unusable_files::UnusableFiles};
use kailash_runtime::task;

pub use self::{
    folder::MANIFEST_STEM,
    loading::{check, newest_stored},
    name::check as check_name,
    rollout::{held_by_set, mark as mark_rollout, without_mark},
};
use self::{
    loading::{StoredVersions, store_of, stored_versions},
    program::ProgramWorkflows,
    rollout::ObservedRuns,
    store::WorkflowStore,
};

/// A registered version of a workflow.
#[derive(Clone)]
pub struct Version {
    /// The version number, starting at 1.
    pub number: u32,
    /// The workflow.
    pub workflow: Workflow,
    /// The time of registration.
    pub registered: Timestamp,
}

/// Returns the version of a workflow that is deployed as a flow, and so must not be evicted. Blocks.
pub type DeployedVersion = Box<dyn Fn(&str) -> Option<u32> + Send + Sync>;

/// A handle to the workflows of a host.
#[derive(Clone)]
pub struct Workflows(Arc<SyncBox<Inner>>);

struct Inner {
    registry: Registry,
    program: ProgramWorkflows,
    store: WorkflowStore,
    deployed_version: DeployedVersion,
    /// Versions by name, the oldest first; never empty.
    names: RwLock<BTreeMap<Text, Vec<Version>>>,
    /// Why a stored version did not load at startup, by its name and number.
    skipped: BTreeMap<(Text, u32), Error>,
    /// The highest version of each name since startup, so that no number is reused.
    highest: Mutex<HashMap<Text, u32>>,
    /// Serializes registrations and removals.
    registering: Arc<tokio::sync::Mutex<()>>,
    observed: ObservedRuns,
}

impl Workflows {
    /// Loads the stored workflows, then registers those in `workflows.folder`. Skips unusable files. Blocks.
    ///
    /// The workflows `of_program` lend their functions to the stored versions of the same name.
    #[doc(hidden)]
    pub fn open(
        registry: Registry,
        of_program: &[Workflow],
        config: &Config,
        deployed_version: DeployedVersion,
        unusable: &UnusableFiles,
    ) -> Self {
        let store = store_of(config);
        store.create(unusable);
        let program = ProgramWorkflows::of(of_program);
        let StoredVersions { usable, skipped } = stored_versions(&store, &registry, &program, unusable);
        let names = RwLock::new(usable);
        let highest = Mutex::default();
        let registering = Arc::default();
        let observed = ObservedRuns::default();
        let this = Self(Arc::new(SyncBox::new(Inner {
            registry,
            program,
            store,
            deployed_version,
            names,
            skipped,
            highest,
            registering,
            observed,
        })));
        if let Some(folder) = &config.workflows.folder {
            for (file, workflow) in folder::workflows(folder, this.registry(), unusable) {
                if let Some(kind) = this.owner(workflow.name()) {
                    tracing::info!(
                        target: "kailash::host::workflows",
                        file = %file.display(),
                        %kind,
                        "a rollout owns this workflow; the file is skipped"
                    );
                } else if let Err(error) = this.put(workflow) {
                    unusable.report(&file, folder::SKIPPED, error);
                }
            }
        }
        this
    }

    /// Returns the registry of node types.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        &self.0.registry
    }

    /// Builds a workflow from `document` without registering it.
    ///
    /// # Errors
    /// Every problem of the document.
    pub fn build(&self, document: Document) -> Result<Workflow, Issues> {
        task::compute_in_place(|| WorkflowBuilder::from(document).build(&self.0.registry))
    }

    /// Returns the workflow names, sorted.
    #[must_use]
    pub fn names(&self) -> Vec<Text> {
        self.read().keys().cloned().collect()
    }

    /// Returns the versions of workflow `name`, oldest first.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`.
    pub fn versions(&self, name: &str) -> Result<Vec<Version>> {
        let versions = self.read().get(name).cloned();
        versions.ok_or_else(|| self.unknown(name))
    }

    /// Returns the newest version of workflow `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`. Kind `Conflict`, code `workflow.unusable`, if that version did not load at
    /// startup: an older one would do what its owner has since changed.
    pub fn newest(&self, name: &str) -> Result<Version> {
        let newest = self.read().get(name).and_then(|versions| versions.last()).cloned();
        let newest = newest.ok_or_else(|| self.unknown(name))?;

        match self.last_skipped(name) {
            Some((number, cause)) if number > newest.number => Err(unusable_error(name, number, cause)),
            _ => Ok(newest),
        }
    }

    /// Returns the highest version of `name` that did not load at startup, and the reason.
    fn last_skipped(&self, name: &str) -> Option<(u32, &Error)> {
        let name = Text::from(name);
        let ((_, number), cause) = self.0.skipped.range((name.clone(), 0)..=(name, u32::MAX)).next_back()?;
        Some((*number, cause))
    }

    /// Returns the newest version of the name of `workflow`, if it is the same workflow under the same `place`.
    #[doc(hidden)]
    pub fn newest_like(&self, workflow: &Workflow) -> Option<Version> {
        self.newest(workflow.name()).ok().filter(|newest| {
            newest.workflow.fingerprint() == workflow.fingerprint()
                && newest.workflow.document().place == workflow.document().place
                && newest.workflow.files() == workflow.files()
        })
    }

    /// Returns version `number` of workflow `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`.
    pub fn version(&self, name: &str, number: u32) -> Result<Version> {
        let versions = self.versions(name)?;
        let found = versions.iter().find(|version| version.number == number).cloned();
        found.ok_or_else(|| {
            Error::missing("workflow.unknown", format!("workflow `{name}` has no version {number}"))
        })
    }

    /// Returns the stored version that is deployed as a flow.
    ///
    /// # Errors
    /// As [`Workflows::version`]; the problems of a stored version that no longer loads, as under a stricter policy.
    pub(crate) fn deployed(&self, name: &str, number: u32) -> Result<Version> {
        match self.0.skipped.get(&(name.into(), number)) {
            Some(error) => Err(error.clone()),
            None => self.version(name, number),
        }
    }

    /// Builds the error for an unknown workflow. The caller must not hold the lock on the names: a second read lock
    /// deadlocks if a writer waits in between.
    fn unknown(&self, name: &str) -> Error {
        let names = self.names();
        let error = Error::missing("workflow.unknown", format!("there is no workflow `{name:.200}`"));
        match kailash_core::nearest(name, names.iter().map(Text::as_str)) {
            Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
            None => error.with_hint("`kailash workflow list` shows them"),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<Text, Vec<Version>>> {
        self.0.names.read_locked()
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<Text, Vec<Version>>> {
        self.0.names.write_locked()
    }
}

/// Gives only the code of `cause`, whose message may name files of the host.
fn unusable_error(name: &str, number: u32, cause: &Error) -> Error {
    let message = format!("the host could not load version {number} of workflow `{name}`: {}", cause.code());
    Error::new(ErrorKind::Conflict, "workflow.unusable", message)
        .with_retry(Retry::Never)
        .with_hint("the host's log has the reason; deploy the workflow again, or ask for an earlier version")
}
