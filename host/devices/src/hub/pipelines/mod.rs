//! The pipelines of a hub, from a draft to the devices.
//!
//! ```text
//! put ──> version ──test──> passed ──publish──> published ──assign──> a device's replica, at its next sync
//!                                                  ^ │
//!                                                  └─┘ rollback
//! ```

mod catalog;
mod release;
mod test_run;
mod versions;

use kailash_core::{Error, Result, Text, exec::Timestamp};
use kailash_edge::desired::DesiredTarget;

pub(super) use self::{
    catalog::{CatalogCache, PipelineCatalog, PipelineRelease, ReleasedContent, invalidate},
    release::PipelinePublisher,
    test_run::PipelineTester,
    versions::VersionStore,
};
use super::{
    PipelineAssignment, PipelineSummary,
    database::{HubConnection, SqlRow, params, to_json},
    names::quoted,
};

const SELECT_PIPELINES: &str =
    "SELECT name, latest, published, earlier, target, updated_ms FROM hub_pipelines";

pub(super) fn unknown_pipeline(name: &str) -> Error {
    Error::missing("hub.pipeline_unknown", format!("there is no pipeline {}", quoted(name)))
        .with_hint("list the pipelines with `kailash hub pipelines`")
}

/// A row of `hub_pipelines`.
struct PipelineRow {
    name: Text,
    latest: u32,
    /// 0 if no version is published.
    published: u32,
    /// The versions that were published before, oldest first.
    earlier: Vec<u32>,
    /// `None` if it is assigned to no device.
    target: Option<DesiredTarget>,
    updated_at: Timestamp,
}

impl PipelineRow {
    fn read(row: &SqlRow) -> Result<Self> {
        Ok(Self {
            name: row.text("name")?,
            latest: row.number("latest")?,
            published: row.number("published")?,
            earlier: row.json("earlier")?,
            target: row.json("target")?,
            updated_at: row.time("updated_ms")?,
        })
    }

    async fn find(connection: &mut HubConnection, name: &str) -> Result<Option<Self>> {
        let row =
            connection.fetch_optional(&format!("{SELECT_PIPELINES} WHERE name = ?"), params![name]).await?;
        row.as_ref().map(Self::read).transpose()
    }

    async fn load(connection: &mut HubConnection, name: &str) -> Result<Self> {
        Self::find(connection, name).await?.ok_or_else(|| unknown_pipeline(name))
    }

    async fn save(&mut self, transaction: &mut HubConnection, now: Timestamp) -> Result<()> {
        let sql = "INSERT INTO hub_pipelines (name, latest, published, earlier, target, updated_ms) \
                   VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO UPDATE SET latest = excluded.latest, \
                   published = excluded.published, earlier = excluded.earlier, target = excluded.target, \
                   updated_ms = excluded.updated_ms";
        self.updated_at = Timestamp::from_unix_millis(now.unix_millis());
        let earlier = to_json(&self.earlier)?;
        let target = to_json(&self.target)?;
        let row = params![&self.name, self.latest, self.published, earlier, target, now];
        transaction.execute(sql, row).await.map(drop)
    }

    /// Returns the `columns` of one of its versions.
    async fn version(&self, connection: &mut HubConnection, version: u32, columns: &str) -> Result<SqlRow> {
        let sql = format!("SELECT {columns} FROM hub_versions WHERE pipeline = ? AND version = ?");
        connection.fetch_optional(&sql, params![&self.name, version]).await?.ok_or_else(|| {
            Error::missing(
                "hub.version_unknown",
                format!("the pipeline `{}` has no version {version}", self.name),
            )
            .with_hint(format!("its latest version is {}", self.latest))
        })
    }

    fn into_summary(self) -> PipelineSummary {
        let mut assignment = PipelineAssignment::default();
        match self.target {
            Some(DesiredTarget::All) => assignment.all = true,
            Some(DesiredTarget::Rules(rules)) => {
                assignment.devices = rules.hosts;
                assignment.labels = rules.labels;
            }
            _ => {}
        }
        PipelineSummary {
            name: self.name,
            latest: self.latest,
            published: Some(self.published).filter(|version| *version > 0),
            previous: self.earlier.last().copied(),
            assignment,
            updated_at: self.updated_at,
        }
    }
}
