//! The device's side: makes its sets follow the assignments of its hub, and reports on them.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Result, Services, exec::RetryDelays};
use kailash_host_base::{
    artifacts::{Artifacts, SignerKey},
    config::{Config, EdgeSection},
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_devices::{device::Device, uplink::SetAssignments};
use kailash_host_fleet::rollouts::SET_KIND;
use tokio::time::sleep;

use super::{
    ProgramInstaller,
    local::{AssignedSet, NextStep},
    round::{Refusals, SetRound},
};
use crate::sets::{Sets, content::HubMark};

/// How often a device looks at its sets. They start again with each new assignment.
const POLL_DELAYS: RetryDelays = RetryDelays::from_millis(50, 5000);

/// Follows the hub of a device. Without the hub it does nothing, and the sets run like any other of the host.
#[derive(Clone)]
pub(crate) struct SetAgent {
    pub(super) device: Device,
    pub(super) sets: Sets,
    pub(super) artifacts: Artifacts,
    /// The folder at which the paths of nodes start.
    pub(super) folder: PathBuf,
    pub(super) installer: Option<Arc<dyn ProgramInstaller>>,
    pub(super) program_signers: Vec<SignerKey>,
}

#[async_trait]
impl HostService for SetAgent {
    async fn start(&self, startup: &mut Startup<'_>) {
        let agent = self.clone();
        startup.tasks.start("assigned sets", FailurePolicy::Restart, move |stop| {
            stop.run_until_cancelled_owned(agent.clone().follow_hub().boxed())
                .map(|ended| ended.unwrap_or(Ok(())))
        });
    }
}

impl SetAgent {
    pub(crate) fn new(
        config: &Config,
        services: &Services,
        device: &Device,
        sets: &Sets,
        artifacts: &Artifacts,
    ) -> Result<Self> {
        Ok(Self {
            device: device.clone(),
            sets: sets.clone(),
            artifacts: artifacts.clone(),
            folder: config.host.folder.clone().unwrap_or_default(),
            installer: services.get().cloned(),
            program_signers: config.edge.as_ref().map_or(Ok(Vec::new()), EdgeSection::upgrade_signers)?,
        })
    }

    async fn follow_hub(self) -> Result<()> {
        let mut assignments = self.device.watch_assignments();
        let mut refusals = Refusals::new();
        let mut delays = POLL_DELAYS;
        loop {
            let current = assignments.borrow_and_update().clone();
            if let Some(current) = &current {
                refusals.retain(|name, (refused, _)| current.get(name) == Some(refused));
                self.follow_all(current, &mut refusals).await?;
            }
            tokio::select! {
                _ = assignments.changed() => delays = POLL_DELAYS,
                () = sleep(delays.next_delay()), if current.is_some_and(|sets| !sets.is_empty()) => {}
            }
        }
    }

    async fn follow_all(&self, assignments: &SetAssignments, refusals: &mut Refusals) -> Result<()> {
        let rollouts = &self.sets.rollouts;
        let mut assigned = BTreeMap::new();
        for (name, candidate, previous) in rollouts.latest_sets().await? {
            let Some(candidate) = HubMark::of(&candidate) else { continue };
            let status = rollouts.status(SET_KIND, &name).await?;
            let local = AssignedSet { candidate, previous: previous.as_ref().and_then(HubMark::of), status };
            if assignments.get(&name).and_then(|assignment| local.wanted(assignment)).is_some() {
                assigned.insert(name, local);
            } else {
                tracing::info!(target: "kailash::host::sets", set = %name, "removing a set that the hub no longer assigns");
                rollouts.remove(SET_KIND, &name).await?;
            }
        }
        self.device.report_sets(|reports| reports.retain(|name, _| assignments.contains_key(name)));
        let mut rounds = Vec::new();
        for (name, assignment) in assignments {
            let local = assigned.get(name);
            let version = local.map_or(assignment.version.as_ref(), |local| local.wanted(assignment));
            let round = SetRound { agent: self, assignments, name, assignment, version, local };
            rounds.push((round.next_step(refusals), round));
        }
        // A download may take hours, so it waits until the other sets have settled and reported.
        rounds.sort_by_key(|(step, _)| *step == NextStep::Install);
        let mut is_settled = assigned.values().all(|local| local.status.state.has_ended());
        for (step, round) in rounds {
            let step = if step == NextStep::Install && !is_settled { NextStep::Wait } else { step };
            is_settled &= !matches!(step, NextStep::Undo | NextStep::Install);
            round.run(step, refusals).await;
        }
        Ok(())
    }

    pub(super) fn is_switching(&self) -> bool {
        self.installer.as_ref().is_some_and(|installer| installer.is_switching())
    }
}
