//! The desired state of all devices: which version of which pipeline and set each should have. It is cached without
//! the documents, so that an upload finds out in memory whether its device has something to fetch.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kailash_core::{Error, Result, Text, Value};
use kailash_edge::desired::{DesiredRecord, DesiredTarget, RecordKey};
use tokio::sync::Mutex;

use crate::{
    hub::{
        access::DeviceState,
        database::{HubConnection, HubDatabase, params},
        random_token,
        sets::DeviceRollout,
    },
    uplink::{SetAssignment, SetAssignments, SharedPipeline},
};

const KIND: &str = "pipeline";

/// A published and assigned version of a pipeline.
#[derive(Clone)]
pub(in crate::hub) struct PipelineRelease {
    /// Its version is the hash of the content.
    record: DesiredRecord,
    pub(in crate::hub) version: u32,
    /// Whether it is a FlowMason pipeline, not a workflow document.
    pub(in crate::hub) has_stages: bool,
}

impl PipelineRelease {
    pub(in crate::hub) fn name(&self) -> &Text {
        &self.record.key.name
    }

    /// Identifies the release. The number alone would not, because it is used again after a removal or a restore.
    pub(in crate::hub) fn stamp(&self) -> Text {
        format!("{}:{}", self.version, self.record.version).into()
    }

    fn applies_to(&self, device: &Text, labels: &BTreeMap<Text, Text>) -> bool {
        match &self.record.target {
            DesiredTarget::All => true,
            // An assignment stores its names in order.
            DesiredTarget::Rules(rules) => {
                (rules.hosts.is_empty() || rules.hosts.binary_search(device).is_ok())
                    && rules.labels.iter().all(|(label, value)| labels.get(label) == Some(value))
            }
            _ => false,
        }
    }
}

/// All releases, in the order of their names.
pub(in crate::hub) struct PipelineCatalog {
    token: i64,
    releases: Vec<PipelineRelease>,
    /// The published pipelines whose assignment cannot be read.
    unreadable: BTreeSet<Text>,
    /// The rollout of each set, if it can be read.
    sets: BTreeMap<Text, Option<DeviceRollout>>,
}

impl PipelineCatalog {
    pub(in crate::hub) fn rollouts(&self) -> impl Iterator<Item = (&Text, &DeviceRollout)> {
        self.sets.iter().filter_map(|(name, rollout)| Some((name, rollout.as_ref()?)))
    }

    /// Returns the sets of `device`. It keeps what it has of one whose rollout cannot be read.
    pub(in crate::hub) fn assigned_sets(&self, device: &DeviceState) -> SetAssignments {
        let assignment = |rollout: &Option<DeviceRollout>| match rollout {
            Some(rollout) => rollout.assignment(&device.name, &device.labels),
            None => Some(SetAssignment::default()),
        };
        self.sets.iter().filter_map(|(name, rollout)| Some((name.clone(), assignment(rollout)?))).collect()
    }

    /// Returns whether it is unknown which devices should have `pipeline`.
    pub(in crate::hub) fn is_unreadable(&self, pipeline: &str) -> bool {
        self.unreadable.contains(pipeline)
    }

    /// Returns the releases that `device` should have.
    pub(in crate::hub) fn assigned<'a>(
        &'a self,
        device: &'a Text,
        labels: &'a BTreeMap<Text, Text>,
    ) -> impl Iterator<Item = &'a PipelineRelease> {
        self.releases.iter().filter(move |release| release.applies_to(device, labels))
    }

    /// Returns a hash of all that decides what a sync brings `device`: its replica, and its releases.
    pub(in crate::hub) fn revision(&self, device: &DeviceState, replica_token: i64) -> Text {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&device.id.to_le_bytes()).update(&replica_token.to_le_bytes());
        for release in self.assigned(&device.name, &device.labels) {
            hasher.update(release.name().as_bytes()).update(&[0]);
            hasher.update(&release.version.to_le_bytes()).update(release.record.version.as_bytes());
        }
        hasher.finalize().to_hex()[..24].into()
    }
}

/// Marks every cached catalog as out of date.
pub(in crate::hub) async fn invalidate(transaction: &mut HubConnection) -> Result<()> {
    transaction.execute("UPDATE hub_state SET catalog_token = ?", params![random_token()?]).await.map(drop)
}

/// The catalog that was loaded last.
pub(in crate::hub) struct CatalogCache {
    database: Arc<HubDatabase>,
    /// Its lock lets one request load a new catalog for all.
    cached: Mutex<Option<Arc<PipelineCatalog>>>,
}

impl CatalogCache {
    pub(in crate::hub) fn new(database: Arc<HubDatabase>) -> Self {
        Self { database, cached: Mutex::default() }
    }

    /// Returns the catalog that had `token` in the database, or a later one.
    pub(in crate::hub) async fn at(&self, token: i64) -> Result<Arc<PipelineCatalog>> {
        let mut cached = self.cached.lock().await;
        if let Some(catalog) = cached.as_ref().filter(|catalog| catalog.token == token) {
            return Ok(Arc::clone(catalog));
        }
        let sql = "SELECT name, target, version, hash, has_stages FROM hub_pipelines \
                   JOIN hub_versions ON pipeline = name AND version = published ORDER BY name";
        let rows = self.database.read().await?.fetch(sql, Vec::new()).await?;
        let mut releases = Vec::new();
        let mut unreadable = BTreeSet::new();
        for row in rows {
            let name = row.text("name")?;
            let target = match row.json::<Option<DesiredTarget>>("target") {
                Ok(Some(target)) => target,
                Ok(None) => continue,
                Err(_) => {
                    warn_of_unreadable(&name);
                    unreadable.insert(name);
                    continue;
                }
            };
            let record = DesiredRecord::new(RecordKey::new(KIND, name), Value::Null);
            releases.push(PipelineRelease {
                record: record.with_version(row.text("hash")?).with_target(target),
                version: row.number("version")?,
                has_stages: row.flag("has_stages")?,
            });
        }
        let rows =
            self.database.read().await?.fetch("SELECT name, rollout FROM hub_sets", Vec::new()).await?;
        let mut sets = BTreeMap::new();
        for row in rows {
            let name = row.text("name")?;
            let rollout = row.json("rollout").inspect_err(|_| warn_of_unreadable(&name));
            sets.insert(name, rollout.ok());
        }
        Ok(Arc::clone(cached.insert(Arc::new(PipelineCatalog { token, releases, unreadable, sets }))))
    }

    pub(in crate::hub) async fn current(&self) -> Result<Arc<PipelineCatalog>> {
        let row =
            self.database.read().await?.fetch_one("SELECT catalog_token FROM hub_state", Vec::new()).await?;
        let token = row.integer("catalog_token")?;
        self.at(token).await
    }

    /// Returns the content of `release`.
    pub(in crate::hub) async fn released_content(
        &self,
        release: &PipelineRelease,
    ) -> Result<ReleasedContent> {
        let sql = "SELECT content FROM hub_versions WHERE pipeline = ? AND version = ? AND hash = ?";
        let key = params![release.name(), release.version, &release.record.version];
        let Some(row) = self.database.read().await?.fetch_optional(sql, key).await? else {
            return Ok(ReleasedContent::Removed);
        };
        Ok(match row.msgpack("content") {
            Ok(content) => ReleasedContent::Intact(SharedPipeline {
                version: release.version.to_string().into(),
                ..content
            }),
            Err(error) => {
                warn_of_unreadable(release.name());
                ReleasedContent::Unreadable(error)
            }
        })
    }
}

/// What the database has for a release.
pub(in crate::hub) enum ReleasedContent {
    Intact(SharedPipeline),
    /// Its pipeline was removed since the catalog was loaded.
    Removed,
    Unreadable(Error),
}

fn warn_of_unreadable(pipeline: &str) {
    tracing::warn!(
        target: "kailash::host::hub::pipelines::catalog",
        pipeline,
        "cannot read a pipeline or a set; devices keep the version that they have"
    );
}
