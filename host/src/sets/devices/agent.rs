//! The device's side: makes its sets follow the assignments of its hub, and reports on them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Result, Services, Text, exec::RetryDelays};
use kailash_host_base::{
    artifacts::{Artifacts, SignerKey},
    config::{Config, EdgeSection},
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_devices::{device::Device, uplink::SetAssignments};
use kailash_host_fleet::rollouts::SET_KIND;
use kailash_runtime::task;
use tokio::time::sleep;

use super::{
    ProgramInstaller, files, files_folder,
    local::{AssignedSet, NextStep},
    pending::PendingDownloads,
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
    pub(super) downloads: PendingDownloads,
    pub(super) data: PathBuf,
    /// The folder at which the paths of nodes start.
    folder: PathBuf,
    pub(super) installer: Option<Arc<dyn ProgramInstaller>>,
    pub(super) program_signers: Vec<SignerKey>,
}

/// What the agent remembers while its assignments stay the same. A change of any set may remove the obstacle of another.
#[derive(Default)]
struct AgentMemory {
    assignments: SetAssignments,
    refusals: Refusals,
    /// The sets whose files were found intact or restored. Once is enough, because a node may keep changing a file.
    checked: BTreeSet<Text>,
    /// The step of each set when the unused downloads were last deleted.
    tidied_at: Option<BTreeMap<Text, NextStep>>,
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
            downloads: PendingDownloads::new(&config.host.data, artifacts),
            data: config.host.data.clone(),
            folder: config.host.folder.clone().unwrap_or_default(),
            installer: services.get().cloned(),
            program_signers: config.edge.as_ref().map_or(Ok(Vec::new()), EdgeSection::upgrade_signers)?,
        })
    }

    async fn follow_hub(self) -> Result<()> {
        let mut assignments = self.device.watch_assignments();
        let mut memory = AgentMemory::default();
        let mut delays = POLL_DELAYS;
        loop {
            let current = assignments.borrow_and_update().clone();
            if let Some(current) = &current {
                if *current != memory.assignments {
                    memory = AgentMemory { assignments: current.clone(), ..AgentMemory::default() };
                }
                self.follow_all(&mut memory).await?;
            }
            tokio::select! {
                _ = assignments.changed() => delays = POLL_DELAYS,
                () = sleep(delays.next_delay()), if current.is_some_and(|sets| !sets.is_empty()) => {}
            }
        }
    }

    async fn follow_all(&self, memory: &mut AgentMemory) -> Result<()> {
        let AgentMemory { assignments, refusals, checked, tidied_at } = memory;
        let assignments = &*assignments;
        let all_local = &self.keep_assigned_sets(assignments).await?;
        self.device.report_sets(|reports| reports.retain(|name, _| assignments.contains_key(name)));

        let mut rounds = Vec::new();
        let mut steps = BTreeMap::new();
        for (name, assignment) in assignments {
            let local = all_local.get(name);
            let (version, mut step) = NextStep::towards(assignment, local);
            if let Some(refusal) = refusals.get(name) {
                step = NextStep::GiveUp(refusal.clone());
            }

            let round = SetRound { agent: self, assignments, all_local, name, assignment, version, local };
            if step == NextStep::Nothing && !checked.contains(name) {
                if round.lacks_file().await? {
                    step = NextStep::RestoreFiles;
                } else {
                    checked.insert(name.clone());
                }
            }
            steps.insert(name.clone(), step);
            rounds.push(round);
        }

        if tidied_at.as_ref() != Some(&steps) {
            self.tidy(&steps, all_local).await;
            *tidied_at = Some(steps.clone());
        }

        // A download may take hours, so it waits until the other sets have settled and reported.
        rounds.sort_by_key(|round| matches!(steps[round.name], NextStep::Install | NextStep::RestoreFiles));
        let mut is_settled = all_local.values().all(|local| local.status.state.has_ended());
        let are_several_changing = steps.values().filter(|step| !step.is_final()).count() > 1;
        for round in rounds {
            let step = match &steps[round.name] {
                NextStep::Install if !is_settled => &NextStep::Wait,
                step => step,
            };
            let was_taken = round.run(step, are_several_changing, refusals).await;
            if was_taken && matches!(step, NextStep::Undo | NextStep::Install) {
                is_settled = false;
            }
            if was_taken && *step == NextStep::RestoreFiles {
                checked.insert(round.name.clone());
            }
        }
        Ok(())
    }

    /// Removes the sets that the hub no longer assigns, and returns the others.
    async fn keep_assigned_sets(&self, assignments: &SetAssignments) -> Result<BTreeMap<Text, AssignedSet>> {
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
                self.delete_unused(name, BTreeSet::new()).await;
            }
        }
        Ok(assigned)
    }

    /// Deletes what the device has fetched for versions that it has given up, or that the hub has withdrawn.
    async fn tidy(&self, steps: &BTreeMap<Text, NextStep>, all_local: &BTreeMap<Text, AssignedSet>) {
        // The files of a set that a later release has stored are unknown.
        if !self.sets.rollouts.unreadable(|kind, _| kind == SET_KIND).is_empty() {
            return;
        }

        let downloads = self.downloads.clone();
        let mut names =
            BTreeSet::from_iter(task::blocking(move || downloads.sets()).await.unwrap_or_default());
        names.extend(all_local.keys().cloned());
        for name in names {
            if steps.get(&name).is_none_or(NextStep::is_final) {
                let groups = all_local.get(&name).map(AssignedSet::needed_groups).unwrap_or_default();
                self.delete_unused(name, groups).await;
            }
        }
    }

    /// A failure only wastes space, so the sets continue after it.
    async fn delete_unused(&self, set: Text, needed_groups: BTreeSet<Text>) {
        let agent = self.clone();
        let deleted = task::blocking(move || {
            files::remove_other_groups(&agent.files_of(&set), &needed_groups)?;
            agent.downloads.discard(&set, &BTreeSet::new())
        });
        if let Err(error) = deleted.await {
            tracing::warn!(target: "kailash::host::sets", %error, "cannot delete the unused downloads of a set");
        }
    }

    /// Returns the folder with the files of `set`.
    pub(super) fn files_of(&self, set: &str) -> PathBuf {
        self.folder.join(files_folder(set))
    }

    pub(super) fn is_switching(&self) -> bool {
        self.installer.as_ref().is_some_and(|installer| installer.is_switching())
    }
}
