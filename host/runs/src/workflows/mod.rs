//! The workflow registry of a host: stores workflows by name and version, ready to run.

mod folder;
mod name;
mod program;
mod rollout;
mod source;
mod store;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use kailash_core::{
    Error, ErrorKind, Registry, Result, Retry, SyncBox, Text, Workflow, WorkflowBuilder,
    exec::{Clock, SystemClock, Timestamp},
    locks::{MutexExt, RwLockExt},
    validate::Issues,
    workflow::Document,
};
use kailash_host_base::{config::Config, keys::Keys, unusable_files::UnusableFiles};
use kailash_runtime::task;

pub use self::{
    folder::MANIFEST_STEM,
    name::check as check_name,
    rollout::{held_by_set, mark as mark_rollout, without_mark},
};
use self::{
    program::ProgramWorkflows,
    rollout::{ObservedRuns, rollout_kind},
    store::WorkflowStore,
};

/// The maximum numbers of workflows and of versions per workflow. A new version evicts the oldest.
const MAX_WORKFLOWS: usize = 10_000;
const MAX_VERSIONS: usize = 100;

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

    /// Registers a workflow under its name as a new version, unless it equals the newest one, with the documents that it
    /// has read from files. Also returns whether the version is new.
    ///
    /// # Errors
    /// Kind `Invalid`, code `workflow.name`, for an invalid name, and `config.masked` if a mask would replace a stored
    /// secret; a warning that only a stored version may keep; kind `Limit` for too many workflows; kind
    /// `Unavailable`, code `workflow.storage`, for a storage failure. Its cause is only logged, because it names files of
    /// the host. Kind `Conflict`, code `workflow.rolled_out`, if a rollout owns the name.
    pub async fn register(&self, workflow: Workflow) -> Result<(Version, bool)> {
        self.check_warnings(&workflow)?;
        self.change(move |this| this.put(workflow)).await
    }

    /// Rejects a workflow for the warnings that only a stored version may keep, and for a mask that would replace a
    /// stored secret.
    #[doc(hidden)]
    pub fn check_warnings(&self, workflow: &Workflow) -> Result<()> {
        let stored = self.newest(workflow.name()).ok();
        let stored = stored.as_ref().map(|stored| stored.workflow.warnings()).unwrap_or_default();

        // Without a stored secret, a mask is only a warning, because a document that redacts data contains the same text.
        if stored.iter().any(|issue| issue.code == "config.secret")
            && let Some(mask) = workflow.warnings().iter().find(|issue| issue.code == "config.masked")
        {
            return Err(mask.clone().into());
        }

        // A set registers its members again whenever one of them changes.
        let new = workflow.warnings().iter().filter(|warning| !stored.contains(warning));
        Issues::check_new(new).map_err(|Issues(mut errors)| errors.swap_remove(0).into())
    }

    /// Applies a change on a thread that may block, after all earlier changes.
    async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let guard = Arc::clone(&self.0.registering).lock_owned().await;
        let this = self.clone();
        let changed = task::blocking(move || {
            let changed = change(&this);
            // Held until the write completes, even if the caller is cancelled.
            drop(guard);
            changed
        });
        changed.await.map_err(|error| {
            if error.code().split('.').next() == Some("io") { storage_error(&error) } else { error }
        })
    }

    fn put(&self, workflow: Workflow) -> Result<(Version, bool)> {
        self.check_owner(workflow.name(), None)?;
        self.append(self.unmarked(workflow)?)
    }

    fn append(&self, workflow: Workflow) -> Result<(Version, bool)> {
        let name = workflow.name().clone();
        name::check(&name)?;
        {
            let names = self.read();
            if names.len() >= MAX_WORKFLOWS && !names.contains_key(&name) {
                return Err(limit_error(format!("there are {MAX_WORKFLOWS} workflows already")));
            }
        }
        let newest = self.newest(&name).ok();
        if let Some(newest) = &newest
            && newest.workflow.document() == workflow.document()
            && newest.workflow.files() == workflow.files()
        {
            return Ok((newest.clone(), false));
        }

        let stored =
            newest.map(|newest| newest.number).max(self.last_skipped(&name).map(|(number, _)| number));
        let highest = self.highest().get(&name).copied().max(stored).unwrap_or_default();
        let number = self.0.store.next_number(&name, highest);
        let registered = SystemClock::default().now();
        self.0.store.save(&name, number, registered, workflow.document())?;
        let version = Version { number, workflow, registered };
        self.record_highest(&name, number);
        self.write().entry(name.clone()).or_default().push(version.clone());
        self.evict_old_versions(&name);
        Ok((version, true))
    }

    /// Deletes the oldest versions beyond the limit, except the one that a flow uses. Runs have their own copies. Blocks.
    fn evict_old_versions(&self, name: &str) {
        let versions = self.versions(name).unwrap_or_default();
        if versions.len() <= MAX_VERSIONS {
            return;
        }
        let deployed = (self.0.deployed_version)(name);
        // A rollout deletes only its own versions, because it may return to the others.
        let is_owned = self.owner(name).is_some();
        let older = versions[..versions.len() - 1].iter();
        let evictable = older.filter(|version| !is_owned || rollout_kind(&version.workflow).is_some());
        let unused = evictable.map(|version| version.number).filter(|number| Some(*number) != deployed);
        for number in unused.take(versions.len() - MAX_VERSIONS) {
            if let Err(error) = self.remove_version(name, number) {
                tracing::warn!(
                    target: "kailash::host::workflows",
                    workflow = name,
                    version = number,
                    %error,
                    "cannot delete an old version"
                );
            }
        }
    }

    fn remove_version(&self, name: &str, number: u32) -> Result<()> {
        self.0.store.remove(name, number)?;
        let mut names = self.write();
        if let Some(versions) = names.get_mut(name) {
            versions.retain(|version| version.number != number);
            if versions.is_empty() {
                names.remove(name);
            }
        }
        Ok(())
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

    /// Deletes workflow `name`, or only its version `number`. Runs that have started are not affected.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`; code `workflow.rolled_out` if a rollout owns the name; a storage failure.
    pub async fn remove(&self, name: &str, number: Option<u32>) -> Result<()> {
        let guard = Arc::clone(&self.0.registering).lock_owned().await;
        self.check_owner(name, None)?;
        let numbers: Vec<u32> = match number {
            Some(number) => vec![self.version(name, number)?.number],
            None => self.versions(name)?.iter().map(|version| version.number).collect(),
        };
        let this = self.clone();
        let name = Text::from(name);
        let removed = task::blocking(move || {
            numbers.into_iter().try_for_each(|number| this.remove_version(&name, number))?;
            drop(guard);
            Ok(())
        });
        removed.await
    }

    fn record_highest(&self, name: &Text, number: u32) {
        let mut highest = self.highest();
        if highest.len() >= 2 * MAX_WORKFLOWS {
            let names = self.read();
            highest.retain(|name, _| names.contains_key(name));
        }
        highest.insert(name.clone(), number);
    }

    fn highest(&self) -> MutexGuard<'_, HashMap<Text, u32>> {
        self.0.highest.locked()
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

/// Reports the stored versions and the documents that a host with `config` would skip. Changes nothing. Blocks.
pub fn check(registry: &Registry, config: &Config, unusable: &UnusableFiles) {
    stored_versions(&store_of(config), registry, &ProgramWorkflows::default(), unusable);
    if let Some(folder) = &config.workflows.folder {
        folder::workflows(folder, registry, unusable);
    }
}

/// Returns the newest version of each workflow that a host with `config` would have. Changes nothing. Blocks.
pub fn newest_stored(registry: &Registry, config: &Config) -> Vec<Workflow> {
    let unusable = UnusableFiles::new(Keys::open_unchecked(&config.host.data));
    let stored = stored_versions(&store_of(config), registry, &ProgramWorkflows::default(), &unusable)
        .usable
        .into_values();
    let stored = stored.filter_map(|mut versions| Some(versions.pop()?.workflow));
    let of_folder =
        config.workflows.folder.iter().flat_map(|folder| folder::workflows(folder, registry, &unusable));
    let all = stored.chain(of_folder.map(|(_, workflow)| workflow));
    all.map(|workflow| (workflow.name().clone(), workflow))
        .collect::<BTreeMap<_, _>>()
        .into_values()
        .collect()
}

fn store_of(config: &Config) -> WorkflowStore {
    WorkflowStore::new(config.host.data.join("workflows"))
}

/// The versions in the store of a host.
struct StoredVersions {
    usable: BTreeMap<Text, Vec<Version>>,
    skipped: BTreeMap<(Text, u32), Error>,
}

fn stored_versions(
    store: &WorkflowStore,
    registry: &Registry,
    program: &ProgramWorkflows,
    unusable: &UnusableFiles,
) -> StoredVersions {
    let mut names: BTreeMap<Text, Vec<Version>> = BTreeMap::new();
    let mut skipped = BTreeMap::new();
    for stored in store.load_all(unusable) {
        match stored.document.and_then(|document| Ok(program.build(document, registry)?)) {
            Ok(workflow) => {
                let version = Version { number: stored.number, workflow, registered: stored.registered };
                names.entry(stored.name).or_default().push(version);
            }
            Err(error) => {
                unusable.report(&stored.file, "this version is skipped", error.clone());
                skipped.insert((stored.name, stored.number), error);
            }
        }
    }
    names.values_mut().for_each(|versions| versions.sort_by_key(|version| version.number));
    StoredVersions { usable: names, skipped }
}

/// Logs a storage failure, and returns an error that names no files.
fn storage_error(error: &Error) -> Error {
    tracing::error!(target: "kailash::host::workflows", %error, "cannot store a workflow");
    let message = match error.code() {
        "io.full" => "the host has no free disk space for the workflow",
        _ => "the host cannot store the workflow on its disk",
    };
    Error::new(ErrorKind::Unavailable, "workflow.storage", message)
        .with_retry(Retry::After(std::time::Duration::from_secs(5)))
}

/// Gives only the code of `cause`, whose message may name files of the host.
fn unusable_error(name: &str, number: u32, cause: &Error) -> Error {
    let message = format!("the host could not load version {number} of workflow `{name}`: {}", cause.code());
    Error::new(ErrorKind::Conflict, "workflow.unusable", message)
        .with_retry(Retry::Never)
        .with_hint("the host's log has the reason; deploy the workflow again, or ask for an earlier version")
}

fn limit_error(message: String) -> Error {
    Error::new(ErrorKind::Limit, "workflow.limit", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("remove a workflow that is no longer needed")
}
