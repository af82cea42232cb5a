//! Adds and deletes the versions of workflows, one change at a time.

use std::{
    collections::HashMap,
    sync::{Arc, MutexGuard},
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Workflow,
    exec::{Clock, SystemClock},
    locks::MutexExt,
    validate::{Issue, Issues},
};
use kailash_runtime::{FlowRuntime, task};

use super::{Version, Workflows, name, rollout::rollout_kind};

/// The maximum numbers of workflows and of versions per workflow. A new version evicts the oldest.
const MAX_WORKFLOWS: usize = 10_000;
const MAX_VERSIONS: usize = 100;

impl Workflows {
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
        let warnings = warnings_of(workflow);
        let stored =
            self.newest(workflow.name()).map(|stored| warnings_of(&stored.workflow)).unwrap_or_default();

        // Without a stored secret, a mask is only a warning, because a document that redacts data contains the same text.
        if stored.iter().any(|issue| issue.code == "config.secret")
            && let Some(mask) = warnings.iter().find(|issue| issue.code == "config.masked")
        {
            return Err(mask.clone().into());
        }

        // A set registers its members again whenever one of them changes.
        let new = warnings.iter().filter(|warning| !stored.contains(warning));
        Issues::check_new(new).map_err(|Issues(mut errors)| errors.swap_remove(0).into())
    }

    /// Applies a change on a thread that may block, after all earlier changes.
    pub(super) async fn change<T: Send + 'static>(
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

    pub(super) fn put(&self, workflow: Workflow) -> Result<(Version, bool)> {
        self.check_owner(workflow.name(), None)?;
        self.append(self.unmarked(workflow)?)
    }

    pub(super) fn append(&self, workflow: Workflow) -> Result<(Version, bool)> {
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

    pub(super) fn remove_version(&self, name: &str, number: u32) -> Result<()> {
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
}

/// Returns the warnings of `workflow`, with those of a flow if it can only run as one.
fn warnings_of(workflow: &Workflow) -> Vec<Issue> {
    let mut warnings = workflow.warnings().to_vec();
    if workflow.endless_source().is_some() {
        warnings.extend(FlowRuntime::warnings(workflow));
    }
    warnings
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

fn limit_error(message: String) -> Error {
    Error::new(ErrorKind::Limit, "workflow.limit", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("remove a workflow that is no longer needed")
}
