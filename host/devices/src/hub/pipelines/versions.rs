//! Adds, reads and removes pipelines and their versions.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, MAX_DEPTH, Result, Retry, Text, Workflow, format::document_of, validate::Issues,
};
use kailash_host_base::clock::HostClock;
use kailash_host_runs::workflows::Workflows;
use kailash_nodes_pipeline as pipeline;
use kailash_runtime::task;

use super::{PipelineRow, SELECT_PIPELINES, catalog, unknown_pipeline};
use crate::{
    hub::{
        DraftError, PipelineDetails, PipelineDraft, PipelineSummary, PipelineVersion,
        database::{HubConnection, HubDatabase, SqlRow, params, to_msgpack},
        names,
    },
    uplink::SharedPipeline,
};

const MAX_PIPELINES: u64 = 1000;
/// Older versions are deleted, unless they are published or a rollback can reach them.
const KEPT_VERSIONS: u32 = 100;
/// A version must fit one entry of a replica, together with its number.
const MAX_CONTENT_BYTES: usize = kailash_edge::sync::MAX_VALUE_BYTES - 1024;
/// The levels around an included document in that entry.
const ENTRY_LEVELS: usize = 2;

const VERSION_COLUMNS: &str = "version, hash, created_ms, has_passed, last_test";

/// Keeps the versions of pipelines.
pub(in crate::hub) struct VersionStore {
    pub(in crate::hub) database: Arc<HubDatabase>,
    pub(in crate::hub) workflows: Workflows,
    pub(in crate::hub) clock: HostClock,
}

impl VersionStore {
    pub(in crate::hub) async fn put_pipeline(
        &self,
        name: &str,
        draft: PipelineDraft,
    ) -> Result<PipelineVersion, DraftError> {
        names::check("pipeline", name)?;
        let PipelineDraft { document, includes, base_version } = draft;
        let has_stages = pipeline::is_pipeline(&document);
        let content = SharedPipeline { document, includes, version: Text::default() };
        let encoded = encode(&content)?;
        build(&self.workflows, content).await?.map_err(DraftError::Document)?;
        let hash = Text::from(&blake3::hash(&encoded).to_hex()[..32]);

        let mut transaction = self.database.write().await?;
        let mut pipeline = match PipelineRow::find(&mut transaction, name).await? {
            Some(pipeline) => {
                let latest = pipeline.version(&mut transaction, pipeline.latest, VERSION_COLUMNS).await?;
                if latest.text("hash")? == hash {
                    return Ok(read_version(&latest)?);
                }
                pipeline
            }
            None => self.new_pipeline(&mut transaction, name).await?,
        };
        if let Some(base) = base_version.filter(|base| *base != pipeline.latest) {
            return Err(stale_base(&pipeline, base).into());
        }
        pipeline.latest += 1;
        pipeline.save(&mut transaction, self.clock.wall()).await?;
        let version = pipeline.latest;
        let created_at = pipeline.updated_at;
        let sql = "INSERT INTO hub_versions (pipeline, version, hash, created_ms, has_stages, content) \
                   VALUES (?, ?, ?, ?, ?, ?)";
        transaction.execute(sql, params![name, version, &hash, created_at, has_stages, encoded]).await?;
        delete_old_versions(&mut transaction, &pipeline).await?;
        transaction.commit().await?;
        Ok(PipelineVersion { version, hash, created_at, has_passed: false, last_test: None })
    }

    pub(in crate::hub) async fn pipelines(&self) -> Result<Vec<(Text, Result<PipelineSummary>)>> {
        let sql = format!("{SELECT_PIPELINES} ORDER BY name");
        let rows = self.database.read().await?.fetch(&sql, Vec::new()).await?;
        let named =
            |row: &SqlRow| Ok((row.text("name")?, PipelineRow::read(row).map(PipelineRow::into_summary)));
        rows.iter().map(named).collect()
    }

    pub(in crate::hub) async fn pipeline(&self, name: &str, version: Option<u32>) -> Result<PipelineDetails> {
        let mut connection = self.database.read().await?;
        let pipeline = PipelineRow::load(&mut connection, name).await?;
        let version = version.unwrap_or(pipeline.latest);
        let SharedPipeline { document, includes, .. } =
            pipeline.version(&mut connection, version, "content").await?.msgpack("content")?;
        let sql =
            format!("SELECT {VERSION_COLUMNS} FROM hub_versions WHERE pipeline = ? ORDER BY version DESC");
        let rows = connection.fetch(&sql, params![name]).await?;
        let versions = rows.iter().map(read_version).collect::<Result<_>>()?;
        Ok(PipelineDetails { summary: pipeline.into_summary(), versions, version, document, includes })
    }

    pub(in crate::hub) async fn remove_pipeline(&self, name: &str) -> Result<()> {
        let mut transaction = self.database.write().await?;
        if transaction.execute("DELETE FROM hub_pipelines WHERE name = ?", params![name]).await? == 0 {
            return Err(unknown_pipeline(name));
        }
        transaction.execute("DELETE FROM hub_versions WHERE pipeline = ?", params![name]).await?;
        catalog::invalidate(&mut transaction).await?;
        transaction.commit().await
    }

    async fn new_pipeline(&self, transaction: &mut HubConnection, name: &str) -> Result<PipelineRow> {
        let count =
            transaction.fetch_one("SELECT COUNT(*) AS pipelines FROM hub_pipelines", Vec::new()).await?;
        if count.number::<u64>("pipelines")? >= MAX_PIPELINES {
            let message = format!("the hub already has {MAX_PIPELINES} pipelines");
            return Err(Error::new(ErrorKind::Limit, "hub.pipelines", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("remove one that is no longer needed"));
        }
        let name = name.into();
        let updated_at = self.clock.wall();
        Ok(PipelineRow { name, latest: 0, published: 0, earlier: Vec::new(), target: None, updated_at })
    }
}

/// Builds the workflow of `content` with the node types of this host.
pub(super) async fn build(
    workflows: &Workflows,
    content: SharedPipeline,
) -> Result<Result<Workflow, Issues>> {
    let workflows = workflows.clone();
    let translate_and_build = move || -> Result<Workflow, Issues> {
        let document = match pipeline::is_pipeline(&content.document) {
            true => pipeline::translate(&content.document, &content.includes)?,
            false => document_of(&content.document)?,
        };
        workflows.build(document)
    };
    task::blocking(move || Ok(translate_and_build())).await
}

/// Encodes the content of a version, if it fits an entry of a replica.
fn encode(content: &SharedPipeline) -> Result<Vec<u8>> {
    let max_depth = MAX_DEPTH - ENTRY_LEVELS;
    if content.includes.values().chain([&content.document]).any(|document| document.is_deeper(max_depth)) {
        return Err(Error::invalid(
            "hub.input",
            format!("a document has more than {max_depth} levels (a fixed limit)"),
        ));
    }
    let encoded = to_msgpack(content)?;
    if encoded.len() > MAX_CONTENT_BYTES {
        let message = format!(
            "the pipeline and its includes have {} bytes, and the limit is {MAX_CONTENT_BYTES}",
            encoded.len()
        );
        return Err(
            Error::invalid("hub.input", message).with_fixed_limit("move large data out of the document")
        );
    }
    Ok(encoded)
}

fn stale_base(pipeline: &PipelineRow, base: u32) -> Error {
    let message = match pipeline.latest {
        0 => format!("the draft is based on version {base} of `{}`, which does not exist", pipeline.name),
        latest => {
            format!("the draft is based on version {base} of `{}`, and the latest is {latest}", pipeline.name)
        }
    };
    Error::new(ErrorKind::Conflict, "hub.base_version", message).with_hint(format!(
        "merge the changes of the latest version, then give {} as the base",
        pipeline.latest
    ))
}

async fn delete_old_versions(transaction: &mut HubConnection, pipeline: &PipelineRow) -> Result<()> {
    let Some(newest) = pipeline.latest.checked_sub(KEPT_VERSIONS) else { return Ok(()) };
    let in_use = vec!["?"; 1 + pipeline.earlier.len()].join(", ");
    let sql =
        format!("DELETE FROM hub_versions WHERE pipeline = ? AND version <= ? AND version NOT IN ({in_use})");
    let mut params = params![&pipeline.name, newest, pipeline.published];
    params.extend(pipeline.earlier.iter().map(|version| (*version).into()));
    transaction.execute(&sql, params).await.map(drop)
}

fn read_version(row: &SqlRow) -> Result<PipelineVersion> {
    Ok(PipelineVersion {
        version: row.number("version")?,
        hash: row.text("hash")?,
        created_at: row.time("created_ms")?,
        has_passed: row.flag("has_passed")?,
        // A damaged report is logged, and hides no version.
        last_test: row.json("last_test").unwrap_or_default(),
    })
}
