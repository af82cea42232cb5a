//! The versions that a rollout registers, and the counts of their runs.
//!
//! Such a version has a mark in its `metadata`, so the one write that switches the version also stores its owner. While
//! the newest version has a mark, the rollout owns the name. Deleting the marked versions uncovers the earlier ones.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Text, Value, Workflow, locks::MutexExt, workflow::Document,
};
use kailash_functions::CallStats;

use super::{Version, Workflows};

const MARK: &str = "kailash_rollout";

/// For each name that a rollout observes, a version number and the runs of that version.
#[derive(Default)]
pub(super) struct ObservedRuns(Mutex<HashMap<Text, ObservedVersion>>);

/// The runs of one version that have ended.
struct ObservedVersion {
    number: u32,
    stats: CallStats,
    last_error: Option<Error>,
}

/// Marks `document` as `version` of a rollout of `kind`, which may be that of a whole `set`.
pub fn mark(document: &mut Document, kind: &str, version: &str, hash: &str, set: Option<&str>) {
    let mut metadata = document.extra.get("metadata").and_then(Value::as_map).cloned().unwrap_or_default();
    let name = document.name.clone();
    let fields = [("kind", kind), ("name", &name), ("version", version), ("hash", hash)];
    let fields = fields.into_iter().chain(set.map(|set| ("set", set)));
    metadata.insert(MARK, fields.map(|(field, text)| (field.into(), text.into())).collect::<Map>());
    document.extra.insert("metadata", metadata);
}

/// Returns a copy of `document` without its mark.
pub fn without_mark(document: &Document) -> Document {
    let mut document = document.clone();
    if mark_of(&document).is_some() {
        let mut metadata =
            document.extra.get("metadata").and_then(Value::as_map).cloned().unwrap_or_default();
        metadata.remove(MARK);
        if metadata.is_empty() {
            document.extra.remove("metadata");
        } else {
            document.extra.insert("metadata", metadata);
        }
    }
    document
}

/// Returns the mark of `document`. A copy under another name is an ordinary workflow.
fn mark_of(document: &Document) -> Option<&Value> {
    let mark = document.extra.get("metadata")?.get(MARK)?;
    Some(mark).filter(|mark| mark.get("name").and_then(Value::as_str) == Some(&*document.name))
}

/// Returns the kind of the rollout that registered `workflow`, if one did.
pub(super) fn rollout_kind(workflow: &Workflow) -> Option<&str> {
    mark_of(workflow.document())?.get("kind")?.as_str()
}

fn set_in(workflow: &Workflow) -> Option<&str> {
    mark_of(workflow.document())?.get("set")?.as_str()
}

/// Returns the refusal of a change that only the rollout of `set` may make.
pub fn held_by_set(set: &str, name: &str) -> Error {
    Error::new(ErrorKind::Conflict, "workflow.rolled_out", format!("`{name}` belongs to the set `{set}`"))
        .with_retry(Retry::Never)
        .with_hint("change the folder of the set, and run `kailash apply`; with `--prune` it also deletes")
}

impl Workflows {
    /// Returns the kind of the rollout that owns `name`.
    #[doc(hidden)]
    pub fn owner(&self, name: &str) -> Option<Text> {
        rollout_kind(&self.read().get(name)?.last()?.workflow).map(Text::from)
    }

    /// Returns the set whose rollout owns `name`.
    #[doc(hidden)]
    pub fn set_of(&self, name: &str) -> Option<Text> {
        set_in(&self.read().get(name)?.last()?.workflow).map(Text::from)
    }

    /// Returns the names that the rollout of `set` owns, each with its kind.
    #[doc(hidden)]
    pub fn members_of(&self, set: &str) -> Vec<(Text, Text)> {
        let names = self.read();
        let newest = names.values().filter_map(|versions| Some(&versions.last()?.workflow));
        let members = newest.filter(|workflow| set_in(workflow) == Some(set));
        members
            .filter_map(|workflow| Some((workflow.name().clone(), rollout_kind(workflow)?.into())))
            .collect()
    }

    /// Rejects a change of `name` while a rollout owns it, unless that is of the kind `except`.
    #[doc(hidden)]
    pub fn check_owner(&self, name: &str, except: Option<&str>) -> Result<()> {
        let Some(kind) = self.owner(name).filter(|kind| Some(kind.as_str()) != except) else { return Ok(()) };
        if let Some(set) = self.set_of(name) {
            return Err(held_by_set(&set, name));
        }
        let message = format!("the rollout `{kind}/{name}` owns the name `{name}`");
        let hint = format!(
            "change it with `kailash rollout start {kind} FILE`, or release it with `kailash rollout remove {kind}/{name}`"
        );
        Err(Error::new(ErrorKind::Conflict, "workflow.rolled_out", message)
            .with_retry(Retry::Never)
            .with_hint(hint))
    }

    /// Removes the mark from a document that was copied from a host, so that it cannot pose as a rollout.
    pub(super) fn unmarked(&self, workflow: Workflow) -> Result<Workflow> {
        if mark_of(workflow.document()).is_none() {
            return Ok(workflow);
        }
        Ok(self.build(without_mark(workflow.document()))?)
    }

    /// Makes the [marked](mark) `workflow` the newest version, unless it is, and counts its runs.
    #[doc(hidden)]
    pub async fn serve_rollout(&self, workflow: Workflow) -> Result<Version> {
        let version = self.change(move |this| {
            // Within one set, a workflow may become a flow, and return with an undo.
            let set = set_in(&workflow);
            if set.is_none() || this.set_of(workflow.name()).as_deref() != set {
                this.check_owner(workflow.name(), rollout_kind(&workflow))?;
            }
            match this.newest(workflow.name()) {
                Ok(newest) if mark_of(newest.workflow.document()) == mark_of(workflow.document()) => {
                    Ok(newest)
                }
                _ => this.append(workflow).map(|(version, _)| version),
            }
        });
        let version = version.await?;
        self.observe(version.workflow.name());
        Ok(version)
    }

    /// Registers the marked `workflow` under another `name`, for the same rollout.
    pub(crate) async fn serve_copy(&self, workflow: &Workflow, name: &Text) -> Result<Version> {
        let field = |field| mark_of(workflow.document())?.get(field)?.as_str();
        let [kind, version, hash] = ["kind", "version", "hash"].map(|name| field(name).unwrap_or_default());

        let mut document = without_mark(workflow.document());
        document.name = name.clone();
        document.extra.remove("former_name");
        mark(&mut document, kind, version, hash, set_in(workflow));
        self.serve_rollout(self.build(document)?).await
    }

    /// Deletes the versions of `name` that a rollout of `kind` registered. The newest goes last, so that callers never
    /// get an older one of them.
    #[doc(hidden)]
    pub async fn release_rollout(&self, name: &str, kind: &'static str) -> Result<()> {
        let name = Text::from(name);
        self.change(move |this| {
            let versions = this.versions(&name).unwrap_or_default();
            let mut marked = versions.iter().filter(|version| rollout_kind(&version.workflow) == Some(kind));
            marked.try_for_each(|version| this.remove_version(&name, version.number))?;
            if this.owner(&name).is_none() {
                this.0.observed.0.locked().remove(&name);
            }
            Ok(())
        })
        .await
    }

    /// Counts the runs of the newest version of `name` from now on, unless they are counted already.
    #[doc(hidden)]
    pub fn observe(&self, name: &str) {
        let Ok(Version { number, .. }) = self.newest(name) else { return };
        let mut observed = self.0.observed.0.locked();
        if observed.get(name).is_none_or(|counted| counted.number != number) {
            observed.insert(
                name.into(),
                ObservedVersion { number, stats: CallStats::default(), last_error: None },
            );
        }
    }

    /// Returns the observed version of `name`, and its runs that have ended.
    #[doc(hidden)]
    pub fn observed(&self, name: &str) -> Option<(u32, CallStats)> {
        self.0.observed.0.locked().get(name).map(|observed| (observed.number, observed.stats.clone()))
    }

    /// Returns the error of the last of those runs that has failed.
    #[doc(hidden)]
    pub fn last_observed_error(&self, name: &str) -> Option<Error> {
        self.0.observed.0.locked().get(name)?.last_error.clone()
    }

    /// Counts a run of `version` of `name`, if that version is observed. A run that has failed has an `error`.
    pub(crate) fn record_run(
        &self,
        name: &str,
        version: u32,
        duration: Duration,
        has_completed: bool,
        error: Option<&Error>,
    ) {
        if let Some(observed) = self.0.observed.0.locked().get_mut(name)
            && observed.number == version
        {
            observed.stats.record(duration, has_completed);
            if let Some(error) = error {
                observed.last_error = Some(error.clone());
            }
        }
    }
}
