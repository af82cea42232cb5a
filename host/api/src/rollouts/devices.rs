//! Passes the requests for rollouts of the kind `devices` to the hub.

use futures_util::FutureExt;
use kailash_core::{Result, validate::Issues};
use kailash_host::{
    lifecycle::Host,
    sets::{
        AppliedSet, SetRequest,
        devices::{DeviceSets, DeviceTarget},
    },
};
use kailash_host_devices::hub::sets::DeviceRollout;
use kailash_host_fleet::rollouts::RolloutStatus;

use super::RolloutAction;
use crate::hub::hub_of;

fn sets_of(host: &Host) -> Result<DeviceSets<'_>> {
    Ok(DeviceSets { hub: hub_of(host)?, artifacts: &host.artifacts })
}

pub(super) async fn apply(
    host: &Host,
    name: &str,
    request: SetRequest,
    target: DeviceTarget,
) -> Result<AppliedSet, Issues> {
    sets_of(host)?.apply(name, request, target).boxed().await
}

pub(super) async fn list(host: &Host) -> Result<Vec<RolloutStatus>> {
    let Ok(sets) = sets_of(host) else { return Ok(Vec::new()) };
    sets.list().await
}

pub(super) async fn act(host: &Host, name: &str, action: RolloutAction) -> Result<RolloutStatus> {
    let publisher = hub_of(host)?.sets();
    if let RolloutAction::Skip(device) | RolloutAction::Retry(device) = &action {
        publisher.check_involved(name, device).boxed().await?;
    }

    let change = |rollout: &mut DeviceRollout, now| {
        match &action {
            RolloutAction::Show => {}
            RolloutAction::Pause => rollout.pause()?,
            RolloutAction::Resume => rollout.resume(now)?,
            RolloutAction::Undo => rollout.undo()?,
            RolloutAction::Skip(device) => rollout.skip(device),
            RolloutAction::Retry(device) => rollout.retry(device, now),
        }
        Ok(())
    };
    if !matches!(action, RolloutAction::Show) {
        publisher.steer(name, &change).boxed().await?;
    }
    sets_of(host)?.status(name).await
}

pub(super) async fn remove(host: &Host, name: &str) -> Result<()> {
    hub_of(host)?.sets().remove(name).boxed().await
}
