//! The workflows of a host: registered by name, kept in versions, ready to be run.

mod folder;
mod name;
mod store;

use std::{
    collections::{BTreeMap, HashMap},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use kailash_core::{
    Error, ErrorKind, Registry, Result, Retry, Text, Workflow, WorkflowBuilder,
    exec::{Clock, SystemClock, Timestamp},
    validate::Issues,
    workflow::Document,
};

use self::store::Store;
use super::{config::Config, flows, unusable::UnusableFiles};

/// How many workflows a host keeps, and how many versions of each. The oldest version gives way to a new one.
const MAX_WORKFLOWS: usize = 10_000;
const MAX_VERSIONS: usize = 100;

/// A registered version of a workflow.
#[derive(Clone)]
pub struct Version {
    /// The version, from 1.
    pub number: u32,
    /// The workflow.
    pub workflow: Workflow,
    /// When it was registered.
    pub registered: Timestamp,
}

/// A handle to the workflows of a host.
#[derive(Clone)]
pub struct Workflows(Arc<Inner>);

struct Inner {
    registry: Registry,
    store: Store,
    /// The data folder of the host.
    data: PathBuf,
    /// Versions by name, the oldest first; never empty.
    names: RwLock<BTreeMap<Text, Vec<Version>>>,
    /// The highest version that each name had while the host lives: a number is not given twice.
    highest: Mutex<HashMap<Text, u32>>,
    /// One registration at a time.
    registering: Arc<tokio::sync::Mutex<()>>,
}

impl Workflows {
    /// The stored workflows, and on top of them those of `workflows.folder`. What cannot be used is left out. Blocks.
    pub(super) fn open(registry: Registry, config: &Config, unusable: &UnusableFiles) -> Self {
        let store = store_of(config);
        store.create(unusable);
        let names = RwLock::new(stored_versions(&store, &registry, unusable));
        let (data, highest, registering) = (config.host.data.clone(), Mutex::default(), Arc::default());
        let this = Self(Arc::new(Inner { registry, store, data, names, highest, registering }));
        if let Some(folder) = &config.workflows.folder {
            for (file, workflow) in folder::workflows(folder, this.registry(), unusable) {
                if let Err(error) = this.put(workflow) {
                    unusable.report(&file, folder::LEFT_OUT, error);
                }
            }
        }
        this
    }

    /// The node types.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        &self.0.registry
    }

    /// Builds a workflow of `document` without registering it.
    ///
    /// # Errors
    /// Every problem of the document.
    pub fn build(&self, document: Document) -> Result<Workflow, Issues> {
        WorkflowBuilder::from(document).build(&self.0.registry)
    }

    /// Registers a workflow under its name: as a new version, unless it is the same as the newest. Says whether it is new.
    ///
    /// # Errors
    /// Kind `Invalid`, code `workflow.name`, for a name that cannot be one, and `config.masked`, for a mask in the place of
    /// a stored secret; kind `Limit` for too many workflows; kind `Unavailable`,
    /// code `workflow.storage`, for storage that fails: why is logged, because it names files of the host.
    pub async fn register(&self, workflow: Workflow) -> Result<(Version, bool)> {
        // Elsewhere it stays a warning: a document that redacts data holds the same text.
        let has_secret =
            |stored: Version| stored.workflow.warnings().iter().any(|issue| issue.code == "config.secret");
        if let Some(masked) = workflow.warnings().iter().find(|issue| issue.code == "config.masked")
            && self.newest(workflow.name()).is_ok_and(has_secret)
        {
            return Err(masked.clone().into());
        }
        let one = Arc::clone(&self.0.registering).lock_owned().await;
        let this = self.clone();
        let put = tokio::task::spawn_blocking(move || {
            let put = this.put(workflow);
            // Held to the end, also if whoever asked goes away.
            drop(one);
            put
        });
        let put = put.await.unwrap_or_else(|error| Err(Error::internal(format!("registering: {error}"))));
        put.map_err(|error| if error.code().split('.').next() == Some("io") { unkept(&error) } else { error })
    }

    fn put(&self, workflow: Workflow) -> Result<(Version, bool)> {
        let name = workflow.name().clone();
        name::check(&name)?;
        let newest = {
            let names = self.read();
            if names.len() >= MAX_WORKFLOWS && !names.contains_key(&name) {
                return Err(too_many(format!("there are {MAX_WORKFLOWS} workflows already")));
            }
            names.get(&name).and_then(|versions| versions.last()).cloned()
        };
        if let Some(newest) = &newest
            && newest.workflow.document() == workflow.document()
        {
            return Ok((newest.clone(), false));
        }
        let highest = self.highest().get(&name).copied().unwrap_or_default();
        let highest = highest.max(newest.map_or(0, |newest| newest.number));
        let number = self.0.store.next_number(&name, highest);
        let registered = SystemClock::default().now();
        self.0.store.keep(&name, number, registered, workflow.document())?;
        let version = Version { number, workflow, registered };
        self.note_highest(&name, number);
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
        let deployed = flows::deployed_version(&self.0.data, name);
        let unused = versions.iter().map(|version| version.number).filter(|number| Some(*number) != deployed);
        for number in unused.take(versions.len() - MAX_VERSIONS) {
            if let Err(error) = self.remove_version(name, number) {
                tracing::warn!(workflow = name, version = number, %error, "cannot delete an old version");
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

    /// The names, in order.
    #[must_use]
    pub fn names(&self) -> Vec<Text> {
        self.read().keys().cloned().collect()
    }

    /// The versions of workflow `name`, the oldest first.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`.
    pub fn versions(&self, name: &str) -> Result<Vec<Version>> {
        self.read().get(name).cloned().ok_or_else(|| self.unknown(name))
    }

    /// The newest version of workflow `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`.
    pub fn newest(&self, name: &str) -> Result<Version> {
        let names = self.read();
        names.get(name).and_then(|versions| versions.last()).cloned().ok_or_else(|| self.unknown(name))
    }

    /// Version `number` of workflow `name`.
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

    /// Forgets workflow `name`, or only its version `number`. Runs that have begun go on.
    ///
    /// # Errors
    /// Kind `Missing`, code `workflow.unknown`; failing storage.
    pub async fn remove(&self, name: &str, number: Option<u32>) -> Result<()> {
        let one = Arc::clone(&self.0.registering).lock_owned().await;
        let gone: Vec<u32> = match number {
            Some(number) => vec![self.version(name, number)?.number],
            None => self.versions(name)?.iter().map(|version| version.number).collect(),
        };
        let (this, name) = (self.clone(), Text::from(name));
        let removed = tokio::task::spawn_blocking(move || {
            gone.into_iter().try_for_each(|number| this.remove_version(&name, number))?;
            drop(one);
            Ok(())
        });
        removed.await.unwrap_or_else(|error| Err(Error::internal(format!("removing: {error}"))))
    }

    fn note_highest(&self, name: &Text, number: u32) {
        let mut highest = self.highest();
        if highest.len() >= 2 * MAX_WORKFLOWS {
            let names = self.read();
            highest.retain(|name, _| names.contains_key(name));
        }
        highest.insert(name.clone(), number);
    }

    fn highest(&self) -> MutexGuard<'_, HashMap<Text, u32>> {
        self.0.highest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unknown(&self, name: &str) -> Error {
        let names = self.names();
        let error = Error::missing("workflow.unknown", format!("there is no workflow `{name}`"));
        match kailash_core::nearest(name, names.iter().map(Text::as_str)) {
            Some(near) => error.with_hint(format!("did you mean `{near}`?")),
            None => error.with_hint("GET /workflows lists them"),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<Text, Vec<Version>>> {
        self.0.names.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<Text, Vec<Version>>> {
        self.0.names.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reports the stored versions and the documents that a host with `config` would leave out. Changes nothing. Blocks.
pub(super) fn check(registry: &Registry, config: &Config, unusable: &UnusableFiles) {
    stored_versions(&store_of(config), registry, unusable);
    if let Some(folder) = &config.workflows.folder {
        folder::workflows(folder, registry, unusable);
    }
}

fn store_of(config: &Config) -> Store {
    Store::new(config.host.data.join("workflows"))
}

fn stored_versions(
    store: &Store,
    registry: &Registry,
    unusable: &UnusableFiles,
) -> BTreeMap<Text, Vec<Version>> {
    let mut names: BTreeMap<Text, Vec<Version>> = BTreeMap::new();
    for kept in store.all(unusable) {
        match WorkflowBuilder::from(kept.document).build(registry) {
            Ok(workflow) => {
                let version = Version { number: kept.number, workflow, registered: kept.registered };
                names.entry(kept.name).or_default().push(version);
            }
            Err(issues) => unusable.report(&kept.file, "this version is left out", issues.into()),
        }
    }
    names.values_mut().for_each(|versions| versions.sort_by_key(|version| version.number));
    names
}

/// The host cannot keep a workflow.
fn unkept(error: &Error) -> Error {
    tracing::error!(%error, "a workflow cannot be kept");
    let message = match error.code() {
        "io.full" => "the host has no room for the workflow on its disk",
        _ => "the host cannot keep the workflow on its disk",
    };
    Error::new(ErrorKind::Unavailable, "workflow.storage", message)
        .with_retry(Retry::After(std::time::Duration::from_secs(5)))
}

fn too_many(message: String) -> Error {
    Error::new(ErrorKind::Limit, "workflow.limit", message).with_retry(Retry::Never)
}
