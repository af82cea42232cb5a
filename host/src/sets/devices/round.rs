//! Takes the next step of one set towards its assigned version, and reports the result.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Text, from_value, validate::Issues};
use kailash_host_devices::uplink::{ReleaseReply, SetAssignment, SetAssignments, SetPhase, SetReport};
use kailash_host_fleet::rollouts::{RolloutOptions, SET_KIND, describe_failure};
use kailash_host_runs::workflows::check_name;
use kailash_runtime::task;

use super::{
    ProgramOrder, SetAgent,
    download::{ReleaseDownload, own_program, refused},
    files, files_folder,
    local::{AssignedSet, NextStep},
    release::{DeviceRelease, group_of},
};
use crate::sets::content::HubMark;

/// Why each assignment has failed before its rollout. A restart forgets that, since it may bring another config.
pub(super) type Refusals = BTreeMap<Text, (SetAssignment, Text)>;

/// One look at one set.
pub(super) struct SetRound<'r> {
    pub(super) agent: &'r SetAgent,
    pub(super) assignments: &'r SetAssignments,
    pub(super) name: &'r Text,
    pub(super) assignment: &'r SetAssignment,
    /// The assigned version, or else the one that the device keeps.
    pub(super) version: Option<&'r Text>,
    pub(super) local: Option<&'r AssignedSet>,
}

impl SetRound<'_> {
    pub(super) fn next_step(&self, refusals: &Refusals) -> NextStep {
        match (refusals.get(self.name), self.version, self.local) {
            (Some((_, refusal)), ..) => NextStep::GiveUp(refusal.clone()),
            (None, None, _) => NextStep::Nothing,
            (None, Some(_), None) => NextStep::Install,
            (None, Some(version), Some(local)) => local.next_step(version, self.assignment),
        }
    }

    pub(super) async fn run(&self, step: NextStep, refusals: &mut Refusals) {
        match (self.take(&step).await, step) {
            _ if self.agent.is_switching() => {
                self.report(SetPhase::Applying, Some("trying another program".into()));
            }
            (Ok(()), NextStep::Nothing) => self.report(SetPhase::Running, None),
            (Ok(()), NextStep::GiveUp(cause)) => self.report(SetPhase::Failed, Some(cause)),
            (Ok(()), _) => self.report(SetPhase::Applying, None),
            (Err(error), NextStep::Nothing | NextStep::GiveUp(_)) => {
                self.report(SetPhase::Failed, Some(describe_failure(&error)));
            }
            (Err(error), _) if is_transient(&error) => {
                self.report(SetPhase::Applying, Some(describe_failure(&error)));
            }
            (Err(error), _) => {
                tracing::warn!(target: "kailash::host::sets", set = %self.name, %error, "cannot run a set from the hub");
                refusals.insert(self.name.clone(), (self.assignment.clone(), describe_failure(&error)));
            }
        }
    }

    async fn take(&self, step: &NextStep) -> Result<()> {
        let stable = self.local.and_then(AssignedSet::stable).map(|stable| &stable.version);
        match (step, self.version) {
            _ if self.agent.is_switching() => Ok(()),
            (NextStep::Install, Some(version)) => self.install(version).boxed().await,
            (NextStep::Undo, _) => self.agent.sets.rollouts.undo(SET_KIND, self.name).await.map(drop),
            (NextStep::GiveUp(cause), version) if version != stable => {
                self.take_back_program(version, cause.clone()).await
            }
            (NextStep::Nothing | NextStep::GiveUp(_), _) => {
                self.take_back_program(self.assignment.undone.as_ref(), "the rollout was undone".into()).await
            }
            _ => Ok(()),
        }
    }

    async fn install(&self, version: &Text) -> Result<()> {
        check_name(self.name)?;
        self.report(SetPhase::Applying, None);
        let mut assignments = self.agent.device.watch_assignments();
        let is_outdated = |latest: &Option<SetAssignments>| latest.as_ref() != Some(self.assignments);
        let (release, options) = tokio::select! {
            fetched = self.fetch(version) => fetched?,
            () = assignments.wait_for(is_outdated).map(drop) => return Ok(()),
        };
        if self.agent.is_switching() {
            return Ok(());
        }
        let groups = groups_of(&release);
        let program = own_program(&release)?.map(|source| source.program);
        let mark = HubMark { version: version.clone(), attempt: self.assignment.attempt, program, groups };
        // No operator is near a device.
        let request = release.request(RolloutOptions { rollback_on_error: None, ..options })?;
        tracing::info!(target: "kailash::host::sets", set = %self.name, %version, "applying a set from the hub");
        self.agent.sets.apply_marked(self.name, request, Some(mark)).await.map(drop).map_err(first_error)
    }

    /// The program comes first, because only it may know the node types of the set.
    async fn fetch(&self, version: &Text) -> Result<(DeviceRelease, RolloutOptions)> {
        let SetAgent { device, artifacts, folder, installer, program_signers, .. } = self.agent;
        let progress = |text: String| self.report(SetPhase::Applying, Some(text.into()));
        let download =
            ReleaseDownload { hub: device.set_downloader().await?, artifacts, progress: &progress };
        let ReleaseReply { content, options, .. } = download.hub.release(self.name, version).await?;
        let release: DeviceRelease = from_value(&content)?;
        if let Some(source) = own_program(&release)? {
            let embedded = || refused("a device inside another program cannot replace that".into());
            let order = ProgramOrder {
                set: self.name.clone(),
                version: version.clone(),
                attempt: self.assignment.attempt,
                program: source.program,
                options: options.clone(),
            };
            download
                .install_program(source, order, installer.clone().ok_or_else(embedded)?, program_signers)
                .await?;
        }
        if !self.agent.is_switching() {
            let folder = folder.join(files_folder(self.name));
            let marks =
                self.local.into_iter().flat_map(|local| local.previous.iter().chain([&local.candidate]));
            let mut kept = groups_of(&release);
            kept.extend(marks.flat_map(|mark| mark.groups.clone()));
            let swept = folder.clone();
            task::blocking(move || files::remove_other_groups(&swept, &kept)).await?;
            download.fetch_content(&release, &folder).await?;
        }
        Ok((release, options))
    }

    async fn take_back_program(&self, version: Option<&Text>, cause: Text) -> Result<()> {
        let Some((installer, version)) = self.agent.installer.clone().zip(version.cloned()) else {
            return Ok(());
        };
        let set = self.name.clone();
        let needed = self.local.and_then(AssignedSet::stable).and_then(|stable| stable.program);
        task::blocking(move || match needed {
            Some(program) if installer.runs(program)? => Ok(()),
            _ => installer.take_back(&set, &version, &cause),
        })
        .await
    }

    fn report(&self, phase: SetPhase, detail: Option<Text>) {
        let report = SetReport {
            version: self.version.cloned().unwrap_or_default(),
            attempt: self.assignment.attempt,
            phase,
            detail,
            ..self.local.map(AssignedSet::observation).unwrap_or_default()
        };
        self.agent.device.report_sets(|reports| drop(reports.insert(self.name.clone(), report)));
    }
}

/// Returns whether `error` passes by itself, or is no fault of the version.
fn is_transient(error: &Error) -> bool {
    match error.code() {
        "hub.unreachable" | "hub.busy" | "hub.denied" | "artifact.busy" | "rollout.in_progress" => true,
        // Some proxies answer 404 while the hub restarts.
        "hub.refused" => error.kind() == ErrorKind::Missing,
        _ => false,
    }
}

fn groups_of(release: &DeviceRelease) -> BTreeSet<Text> {
    release.files.keys().map(|path| group_of(path).into()).collect()
}

fn first_error(issues: Issues) -> Error {
    let first = issues.errors().next().cloned();
    first.map_or_else(|| issues.into(), Error::from)
}
