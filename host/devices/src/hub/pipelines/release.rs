//! Decides which version of a pipeline devices get, and which devices.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Text, workflow::PlaceRules};
use kailash_edge::desired::DesiredTarget;
use kailash_host_base::clock::HostClock;

use super::{PipelineRow, catalog};
use crate::hub::{
    PipelineAssignment, PipelineSummary,
    database::{HubConnection, HubDatabase, params},
    devices::unknown_device,
    names,
};

/// How many times in a row a pipeline can be rolled back.
const MAX_ROLLBACKS: usize = 20;
const MAX_NAMED_DEVICES: usize = 1000;

/// Publishes versions, and assigns pipelines to devices.
pub(in crate::hub) struct PipelinePublisher {
    pub(in crate::hub) database: Arc<HubDatabase>,
    pub(in crate::hub) clock: HostClock,
}

impl PipelinePublisher {
    pub(in crate::hub) async fn publish(&self, name: &str, version: Option<u32>) -> Result<PipelineSummary> {
        let mut transaction = self.database.write().await?;
        let mut pipeline = PipelineRow::load(&mut transaction, name).await?;
        let version = version.unwrap_or(pipeline.latest);
        if !pipeline.version(&mut transaction, version, "has_passed").await?.flag("has_passed")? {
            let message = format!("version {version} of `{name}` has not passed a test run");
            return Err(Error::new(ErrorKind::Conflict, "hub.untested", message)
                .with_hint(format!("run `kailash hub test {name}` for this version first")));
        }
        if version == pipeline.published {
            return Ok(pipeline.into_summary());
        }
        pipeline.earlier.extend(Some(pipeline.published).filter(|published| *published > 0));
        pipeline.earlier.drain(..pipeline.earlier.len().saturating_sub(MAX_ROLLBACKS));
        pipeline.published = version;
        self.commit_release(transaction, pipeline).await
    }

    pub(in crate::hub) async fn rollback(&self, name: &str) -> Result<PipelineSummary> {
        let mut transaction = self.database.write().await?;
        let mut pipeline = PipelineRow::load(&mut transaction, name).await?;
        pipeline.published = pipeline.earlier.pop().ok_or_else(|| {
            Error::new(
                ErrorKind::Conflict,
                "hub.rollback",
                format!("`{name}` has no earlier published version"),
            )
            .with_hint("publish another version, or assign the pipeline to no device")
        })?;
        self.commit_release(transaction, pipeline).await
    }

    pub(in crate::hub) async fn assign(
        &self,
        name: &str,
        assignment: PipelineAssignment,
    ) -> Result<PipelineSummary> {
        let target = target_of(assignment)?;
        let mut transaction = self.database.write().await?;
        let mut pipeline = PipelineRow::load(&mut transaction, name).await?;
        if let Some(DesiredTarget::Rules(rules)) = &target {
            check_devices_exist(&mut transaction, &rules.hosts).await?;
        }
        pipeline.target = target;
        self.commit_release(transaction, pipeline).await
    }

    async fn commit_release(
        &self,
        mut transaction: HubConnection,
        mut pipeline: PipelineRow,
    ) -> Result<PipelineSummary> {
        pipeline.save(&mut transaction, self.clock.wall()).await?;
        catalog::invalidate(&mut transaction).await?;
        transaction.commit().await?;
        Ok(pipeline.into_summary())
    }
}

fn target_of(assignment: PipelineAssignment) -> Result<Option<DesiredTarget>> {
    let PipelineAssignment { all, devices, labels } = assignment;
    names::check_labels(&labels)?;
    if devices.len() > MAX_NAMED_DEVICES {
        let message = format!(
            "an assignment may name {MAX_NAMED_DEVICES} devices (a fixed limit), not {}",
            devices.len()
        );
        return Err(Error::invalid("hub.input", message).at("devices").with_hint("assign by a label"));
    }
    match (all, !devices.is_empty(), !labels.is_empty()) {
        (false, false, false) => Ok(None),
        (true, false, false) => Ok(Some(DesiredTarget::All)),
        (false, true, false) | (false, false, true) => {
            let mut rules = PlaceRules::default();
            rules.hosts = BTreeSet::from_iter(devices).into_iter().collect();
            rules.labels = labels;
            Ok(Some(DesiredTarget::Rules(Box::new(rules))))
        }
        _ => {
            Err(Error::invalid("hub.input", "an assignment takes only one of `all`, `devices` and `labels`"))
        }
    }
}

async fn check_devices_exist(transaction: &mut HubConnection, names: &[Text]) -> Result<()> {
    let wanted = names.iter().map(|name| params![name]).collect();
    let rows = transaction.fetch_for("SELECT name FROM hub_devices WHERE name IN ({rows})", wanted).await?;
    let known: BTreeSet<Text> = rows.iter().map(|row| row.text("name")).collect::<Result<_>>()?;
    names.iter().find(|name| !known.contains(*name)).map_or(Ok(()), |name| Err(unknown_device(name)))
}
