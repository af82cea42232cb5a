//! The pipelines of a device: entries of its replica, each registered as a workflow of the host.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Map, Result, Text, Value, Workflow, exec::Timestamp, format::document_of, from_value,
    locks::MutexExt, to_ordered_value,
};
use kailash_edge::sync::{Change, Entry, Store, Write};
use kailash_host_base::clock::HostClock;
use kailash_host_runs::workflows::{Version, Workflows, check_name};
use kailash_nodes_pipeline::{self as pipeline, Environment, Includes, PipelineSource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DeviceParts, entries, recorder, result_log::ResultLog};
use crate::uplink::{HUB, PIPELINES_PREFIX, SETTINGS_PREFIX, SharedPipeline};

const MAX_VERSION_CHARS: usize = 100;

/// A pipeline that the device has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct CachedPipeline {
    /// The name.
    pub name: Text,
    /// The version; empty if it has none.
    pub version: Text,
    /// The first 16 hex digits of the BLAKE3 hash of the document as JSON.
    pub hash: Text,
    /// When this version was written, by the clock of its source.
    pub cached_at: Timestamp,
    /// The size of the document as JSON.
    pub size_bytes: usize,
    /// Where this version came from.
    pub source: PipelineOrigin,
    /// Whether neither a sync nor a new copy has confirmed it within `pipeline_ttl_days`. It runs all the same.
    pub stale: bool,
    /// Whether the device and the hub have changed it at the same time.
    pub has_conflict: bool,
    /// Why this device cannot run it, if it cannot.
    pub problem: Option<String>,
}

/// Where a pipeline came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PipelineOrigin {
    /// From a user of the device.
    Local,
    /// From the hub.
    Cloud,
}

/// Makes the pipelines and settings in the replica take effect.
pub(super) struct PipelineTable {
    entries: Store,
    workflows: Workflows,
    environment: Option<Environment>,
    /// Its cursor has the time of the last sync.
    log: Arc<ResultLog>,
    clock: HostClock,
    stale_after: Duration,
    loaded: Mutex<BTreeMap<Text, LoadedPipeline>>,
    /// Held while changes of the replica take effect.
    applying: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct LoadedPipeline {
    entry: Entry,
    version: Text,
    registered: Result<Version>,
}

impl PipelineTable {
    pub(super) fn new(
        entries: Store,
        log: Arc<ResultLog>,
        stale_after: Duration,
        parts: &DeviceParts<'_>,
    ) -> Self {
        Self {
            entries,
            workflows: parts.workflows.clone(),
            environment: parts.services.get().cloned(),
            log,
            clock: parts.clock.clone(),
            stale_after,
            loaded: Mutex::default(),
            applying: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.loaded.locked().len()
    }

    /// Returns the version of each pipeline that can run.
    pub(super) fn versions(&self) -> BTreeMap<Text, Text> {
        let loaded = self.loaded.locked();
        let runnable = loaded.iter().filter(|(_, pipeline)| pipeline.registered.is_ok());
        runnable.map(|(name, pipeline)| (name.clone(), pipeline.version.clone())).collect()
    }

    fn with<T>(&self, name: &str, read: impl FnOnce(&LoadedPipeline) -> T) -> Result<T> {
        let loaded = self.loaded.locked();
        loaded.get(name).map(read).ok_or_else(|| {
            let shown: String = name.chars().take(100).collect();
            let error =
                Error::missing("pipeline.not_cached", format!("the device has no pipeline {shown:?}"));
            match kailash_core::nearest(&shown, loaded.keys().map(Text::as_str)) {
                Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
                None => error.with_hint("add it with `kailash edge cache FILE`, or assign it at the hub and run `kailash edge sync`"),
            }
        })
    }

    pub(super) async fn cache_pipeline(
        &self,
        name: &str,
        document: Value,
        version: Option<&str>,
        source: &dyn PipelineSource,
    ) -> Result<CachedPipeline> {
        check_name(name)?;
        let shared = self.bundle(document, version, source)?;
        if !is_abstract(&shared) {
            self.build(Some(name), &shared, true)?;
        }
        self.entries.write(Write::new(key_of(name), Change::Put(to_ordered_value(&shared)?))).await?;
        self.apply_entries().await?;
        self.with(name, Clone::clone).map(|pipeline| self.describe(&pipeline))
    }

    pub(super) fn pipelines(&self) -> Vec<CachedPipeline> {
        let loaded: Vec<_> = self.loaded.locked().values().cloned().collect();
        loaded.iter().map(|pipeline| self.describe(pipeline)).collect()
    }

    pub(super) fn pipeline(&self, name: &str) -> Result<(CachedPipeline, Value)> {
        let pipeline = self.with(name, Clone::clone)?;
        Ok((self.describe(&pipeline), pipeline.entry.value.get("document").cloned().unwrap_or(Value::Null)))
    }

    pub(super) fn workflow(&self, name: &str) -> Result<Version> {
        self.with(name, |pipeline| pipeline.registered.clone())?
    }

    pub(super) async fn remove_pipeline(&self, name: &str) -> Result<()> {
        self.with(name, |_| ())?;
        self.entries.write(Write::new(key_of(name), Change::Delete)).await?;
        self.apply_entries().await.map(drop)
    }

    /// Returns `document` with its version and the pipelines that it needs.
    pub(super) fn bundle(
        &self,
        document: Value,
        version: Option<&str>,
        source: &dyn PipelineSource,
    ) -> Result<SharedPipeline> {
        let version = version.or_else(|| document.get("version")?.as_str()).unwrap_or_default();
        if version.chars().count() > MAX_VERSION_CHARS {
            let message =
                format!("a version may have {MAX_VERSION_CHARS} characters at most (a fixed limit)");
            return Err(Error::invalid("device.version", message).at("version"));
        }
        let includes = match pipeline::is_pipeline(&document) {
            true => pipeline::includes(&document, &DeviceSource { caller: source, table: self })?,
            false => Includes::new(),
        };
        Ok(SharedPipeline { version: version.into(), includes, document })
    }

    /// Builds the workflow of a pipeline, under `name` or its own.
    pub(super) fn build(
        &self,
        name: Option<&str>,
        shared: &SharedPipeline,
        stores_results: bool,
    ) -> Result<Workflow> {
        let mut document = match pipeline::is_pipeline(&shared.document) {
            true => pipeline::translate(&shared.document, &shared.includes)?,
            false => document_of(&shared.document)?,
        };
        if let Some(name) = name {
            document.name = name.into();
        }
        if stores_results {
            recorder::mark(&mut document, &shared.version);
        }
        Ok(self.workflows.build(document)?)
    }

    /// Registers the new and changed pipelines of the replica, and removes the deleted ones. Returns their names.
    async fn load_pipelines(&self) -> Result<Vec<Text>> {
        let mut previous = self.loaded.locked().clone();
        let mut loaded = BTreeMap::new();
        let mut changed = Vec::new();
        for entry in entries::list(&self.entries, PIPELINES_PREFIX) {
            let name = Text::from(&entry.key[PIPELINES_PREFIX.len()..]);
            let known = previous.remove(&name).filter(|known| known.entry.value == entry.value);
            if known.is_none() {
                changed.push(name.clone());
            }
            // A registration that failed on a full disk is tried again.
            let is_final = |error: &Error| error.retry() == kailash_core::Retry::Never;
            let pipeline = match known.filter(|known| known.registered.as_ref().err().is_none_or(is_final)) {
                Some(known) => LoadedPipeline { entry, ..known },
                None => self.register(&name, entry).await,
            };
            loaded.insert(name, pipeline);
        }
        *self.loaded.locked() = loaded;
        for name in previous.into_keys() {
            self.unregister(&name).await?;
            changed.push(name);
        }
        Ok(changed)
    }

    async fn register(&self, name: &str, entry: Entry) -> LoadedPipeline {
        let shared = from_value::<SharedPipeline>(&entry.value);
        let version = shared.as_ref().map(|shared| shared.version.clone()).unwrap_or_default();
        let is_expected = shared.as_ref().is_ok_and(is_abstract);
        let registered = match shared.and_then(|shared| self.build(Some(name), &shared, true)) {
            Ok(workflow) => self.workflows.register(workflow).await.map(|(version, _)| version),
            Err(error) => Err(error),
        };
        if let (Err(error), false) = (&registered, is_expected) {
            tracing::warn!(
                target: "kailash::host::device::pipelines",
                pipeline = ?name,
                %error,
                "this device cannot run a pipeline"
            );
        }
        LoadedPipeline { entry, version, registered }
    }

    /// Removes the versions of the workflow `name` that came from a pipeline.
    async fn unregister(&self, name: &str) -> Result<()> {
        // The workflows of a set from the hub have the same mark.
        if self.workflows.set_of(name).is_some() {
            return Ok(());
        }
        for version in self.workflows.versions(name).unwrap_or_default() {
            if recorder::marked_version(version.workflow.document()).is_some() {
                self.workflows.remove(name, Some(version.number)).await?;
            }
        }
        Ok(())
    }

    fn describe(&self, pipeline: &LoadedPipeline) -> CachedPipeline {
        let entry = &pipeline.entry;
        let json = serde_json::to_vec(&entry.value.get("document")).unwrap_or_default();
        let confirmed =
            self.log.cursor().synced_at.map_or(entry.timestamp, |synced| synced.max(entry.timestamp));
        CachedPipeline {
            name: entry.key[PIPELINES_PREFIX.len()..].into(),
            version: pipeline.version.clone(),
            hash: blake3::hash(&json).to_hex()[..16].into(),
            cached_at: entry.timestamp,
            size_bytes: json.len(),
            source: if entry.host == HUB { PipelineOrigin::Cloud } else { PipelineOrigin::Local },
            stale: self.clock.wall().saturating_since(confirmed) > self.stale_after,
            has_conflict: entry.has_conflict,
            problem: pipeline.registered.as_ref().err().map(ToString::to_string),
        }
    }

    /// Makes the pipelines and the settings of the replica take effect. Returns the names of the changed pipelines.
    pub(super) async fn apply_entries(&self) -> Result<Vec<Text>> {
        let _applying = self.applying.lock().await;
        if let Some(environment) = &self.environment {
            let mut settings = Map::new();
            for entry in entries::list(&self.entries, SETTINGS_PREFIX) {
                settings.insert(&entry.key[SETTINGS_PREFIX.len()..], entry.value);
            }
            environment.provide(settings);
        }
        self.load_pipelines().await
    }
}

/// Finds pipelines in a caller's source first, and then on the device.
struct DeviceSource<'a> {
    caller: &'a dyn PipelineSource,
    table: &'a PipelineTable,
}

impl PipelineSource for DeviceSource<'_> {
    fn find(&self, name: &str, version: Option<&str>) -> Result<Option<Value>> {
        if let Some(found) = self.caller.find(name, version)? {
            return Ok(Some(found));
        }
        let cached = self.table.with(name, |pipeline| {
            let has_version = |version: &str| {
                let own = pipeline.entry.value.get("document").and_then(|document| document.get("version"));
                pipeline.version == version || own.and_then(Value::as_str) == Some(version)
            };
            pipeline.entry.value.get("document").filter(|_| version.is_none_or(has_version)).cloned()
        });
        Ok(cached.ok().flatten())
    }
}

fn key_of(name: &str) -> String {
    format!("{PIPELINES_PREFIX}{name}")
}

/// An abstract pipeline cannot run, but others on the device may extend it.
fn is_abstract(shared: &SharedPipeline) -> bool {
    shared.document.get("abstract").and_then(Value::as_bool) == Some(true)
}
