//! Moves the schedules that a host stored while it was alone to the cluster that it has joined.

use kailash_core::Result;
use kailash_edge::desired::{DesiredStore, is_stale_write};

use super::{record::ScheduleRecord, store::ScheduleStore};

/// A schedule of the cluster replaces one with the same name. An interrupted move continues at the next start.
pub(super) async fn hand_over(store: &ScheduleStore, host: &str) -> Result<()> {
    if !store.folder.exists() {
        return Ok(());
    }
    let local = store.open_local().await?;
    let cluster = store.open().await?;
    for (key, stored) in &local.load().await?.0 {
        let Ok(mut record) = ScheduleRecord::decode(&stored.value) else { continue };
        // The key is on this host, whose id may have changed.
        record.owner.iter_mut().for_each(|owner| owner.host = host.into());
        match cluster.put(&record.encode(&key.name)?, None).await {
            Ok(_) => {
                tracing::info!(
                    target: "kailash::host::schedules::handover",
                    schedule = %key.name,
                    "the cluster has adopted a schedule of this host"
                );
            }
            Err(error) if is_stale_write(&error) => {
                tracing::warn!(
                    target: "kailash::host::schedules::handover",
                    schedule = %key.name,
                    "the cluster's schedule replaces that of this host"
                );
            }
            Err(error) => return Err(error),
        }
        local.delete(key, stored.revision).await?;
    }
    Ok(())
}
