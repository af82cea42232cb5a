//! Gives a device the releases and the artifacts that are assigned to it, and no others.

use std::{io::Read, sync::Arc};

use kailash_core::{Error, Result, artifact::ArtifactStore, log::disk_error};
use kailash_runtime::task;

use super::{content_of, rollout::conflict};
use crate::{
    hub::{DeviceIdentity, access::DeviceAuthenticator, database::HubDatabase, pipelines::CatalogCache},
    uplink::{ArtifactChunk, ChunkRequest, MAX_CHUNK_BYTES, ReleaseReply, ReleaseRequest},
};

pub(in crate::hub) struct SetGateway {
    pub(in crate::hub) access: Arc<DeviceAuthenticator>,
    pub(in crate::hub) catalog: Arc<CatalogCache>,
    pub(in crate::hub) database: Arc<HubDatabase>,
}

impl SetGateway {
    pub(in crate::hub) async fn release(
        &self,
        device: &DeviceIdentity,
        ReleaseRequest { set, version, stable }: ReleaseRequest,
    ) -> Result<ReleaseReply> {
        let state = self.access.state_of(device).await?;
        let catalog = self.catalog.at(state.catalog_token).await?;
        let (_, rollout) = catalog.rollouts().find(|(name, _)| **name == set).ok_or_else(unassigned)?;
        if rollout.version_for(&state.name, &state.labels).is_none_or(|assigned| assigned.version != version)
        {
            return Err(unassigned());
        }
        let content = content_of(&mut self.database.read().await?, &set, &version).await?;
        let is_catching_up = rollout.is_catching_up(stable.as_ref(), &version);
        let has_passed_canaries = !rollout.is_at_canaries(&version);
        Ok(ReleaseReply { content, options: rollout.options.clone(), is_catching_up, has_passed_canaries })
    }

    pub(in crate::hub) async fn chunk(
        &self,
        device: &DeviceIdentity,
        ChunkRequest { hash, offset, max_bytes }: ChunkRequest,
        store: Arc<dyn ArtifactStore>,
    ) -> Result<ArtifactChunk> {
        let state = self.access.state_of(device).await?;
        let catalog = self.catalog.at(state.catalog_token).await?;
        let is_assigned = catalog
            .rollouts()
            .filter_map(|(_, rollout)| rollout.version_for(&state.name, &state.labels))
            .any(|assigned| assigned.artifacts.contains(&hash));
        if !is_assigned {
            return Err(unassigned());
        }
        task::blocking(move || {
            // Not 404, which a device takes for a proxy whose hub is down.
            let missing = || {
                conflict(
                    "artifact.missing",
                    format!("the hub lacks the artifact {hash}; apply the folder again. Several processes of a hub \
                         must share their folder `artifacts`"),
                )
            };
            let info = store.info(&hash)?.ok_or_else(missing)?;
            let mut bytes = Vec::new();
            let mut content = store.read(&hash, offset.min(info.len))?.take(max_bytes.min(MAX_CHUNK_BYTES));
            content.read_to_end(&mut bytes).map_err(|error| disk_error(&error, "reading an artifact"))?;
            Ok(ArtifactChunk { info, bytes: bytes.into() })
        })
        .await
    }
}

fn unassigned() -> Error {
    conflict("hub.unassigned", "the hub does not assign this content to the device".into())
}
