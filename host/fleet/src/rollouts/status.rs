//! Collects the reports of the hosts, and builds the status of a rollout from them.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use kailash_core::{ErrorKind, Result, Text};
use kailash_edge::{
    desired::{DeploymentStrategy, FleetRollout, HostReport, RolloutOptions, RolloutState, VersionRole},
    fleet::HostSelector,
    monitor::LOCAL,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    MemberReport, ReportReply, ReportRequest, RolloutService, SubjectKey,
    records::{RolloutRecord, RolloutView, SelectedVersion},
    store::unavailable,
};

/// How long a host may take to report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The latest rollout of a workflow, function, flow or pipeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Rollout")]
pub struct RolloutStatus {
    /// What is rolled out, such as `function`.
    pub kind: Text,
    /// Its name.
    pub name: Text,
    /// How far the rollout has come.
    pub state: RolloutState,
    /// Whether it has completed with too few calls for a verdict. The gates judge the first calls when they arrive.
    #[serde(default)]
    pub unproven: bool,
    /// The strategy.
    pub strategy: DeploymentStrategy,
    /// The version that the rollout introduces.
    pub version: Text,
    /// The hash of that version.
    pub hash: Text,
    /// The version that a rollback returns to.
    pub previous: Option<Text>,
    /// Why the rollout has failed or was undone.
    pub reason: Option<Text>,
    /// The hosts that the new version is meant for.
    pub selector: HostSelector,
    /// The options that were set.
    pub options: RolloutOptions,
    /// The hosts that stage or serve a version, or should.
    pub hosts: Vec<RolloutHostStatus>,
}

/// What one host does for a rollout.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RolloutHostStatus {
    /// The id of the host.
    pub id: Text,
    /// The version that it serves. `None` also if it does not answer.
    pub serving: Option<Text>,
    /// Whether that is the previous version, whose name may equal that of the new one.
    #[serde(default)]
    pub serves_previous: bool,
    /// The version that it has prepared and does not serve yet.
    pub staged: Option<Text>,
    /// Whether it has done what the rollout asks of it now.
    pub ready: bool,
    /// The calls since it has served its version, or since its restart.
    pub calls: u64,
    /// The calls among them that have failed.
    pub errors: u64,
    /// The further calls that have not ended.
    #[serde(default)]
    pub running: u64,
    /// The 95th percentile of the latency of the successful calls, and of the running ones so far.
    pub p95_ms: Option<f64>,
    /// Why it is not ready, if that is known.
    pub error: Option<Text>,
}

/// The reports for one rollout, by host.
pub(super) type MemberReports = BTreeMap<Text, MemberReport>;

/// Returns a host on which a rollback of `rollout` cannot be applied, and why.
pub(super) fn return_failure<'r>(
    rollout: &FleetRollout<SelectedVersion>,
    reports: &'r MemberReports,
) -> Option<(&'r Text, &'r Text)> {
    let mut current = reports.iter().filter(|(_, report)| report.progress.rollout == rollout.id());
    current.find_map(|(host, report)| Some((host, report.return_failure.as_ref()?)))
}

impl RolloutService {
    /// Answers the request of a host, which may be this one.
    pub(super) async fn answer(&self, request: &ReportRequest) -> ReportReply {
        let view = self.store.view();
        let report = |key| view.rollouts.get(key).map(|record| self.own_report(key, &record.value.rollout));
        let mut reply =
            ReportReply { reports: request.keys.iter().map(report).collect(), ..ReportReply::default() };
        if request.with_load {
            reply.max_functions = Some(self.max_functions);
            reply.load = self.probe.sample().await;
            reply.monitor = Some(
                self.monitoring.with(|monitor, now| monitor.get_health(now, LOCAL)).status.name().into(),
            );
        }
        reply
    }

    /// Sends `request` to `host`. An error of another kind than `Unavailable` means that its release has no rollouts.
    pub(super) async fn ask(&self, host: &Text, request: &ReportRequest) -> Result<ReportReply> {
        match self.links.as_ref().filter(|_| *host != self.profile.id) {
            Some(links) if !links.is_offline(host) => {
                timeout(REPORT_TIMEOUT, links.call(host, request, REPORT_TIMEOUT))
                    .await
                    .unwrap_or_else(|_| Err(unavailable(format!("the host `{host}` does not reply"))))
            }
            None if *host == self.profile.id => Ok(self.answer(request).await),
            _ => Err(unavailable(format!("the host `{host}` is offline"))),
        }
    }

    /// Returns whether `host` answers, and runs a release without rollouts.
    pub(super) async fn lacks_rollouts(&self, host: &Text) -> bool {
        self.ask(host, &ReportRequest::default())
            .await
            .is_err_and(|error| error.kind() != ErrorKind::Unavailable)
    }

    /// Returns the reports for each of `keys`, from the hosts that answer.
    pub(super) async fn collect_reports(
        &self,
        view: &RolloutView,
        keys: &[SubjectKey],
    ) -> Vec<MemberReports> {
        let hosts = view.hosts_of(keys);
        let request = ReportRequest { keys: keys.to_vec(), with_load: false };
        let replies = join_all(hosts.iter().map(|host| self.ask(host, &request))).await;
        let mut collected = vec![MemberReports::new(); keys.len()];
        for (host, reply) in hosts.iter().zip(replies) {
            for (reports, report) in collected.iter_mut().zip(reply.unwrap_or_default().reports) {
                reports.extend(report.map(|report| (host.clone(), report)));
            }
        }
        collected
    }

    /// Returns the statuses of those of `keys` that are in `view`.
    pub(super) async fn statuses(&self, view: &RolloutView, keys: &[SubjectKey]) -> Vec<RolloutStatus> {
        let reports = self.collect_reports(view, keys).await;
        let statuses = keys.iter().zip(reports).filter_map(|(key, reports)| {
            Some(RolloutStatus::new(key, &view.rollouts.get(key)?.value, &reports))
        });
        statuses.collect()
    }
}

impl RolloutStatus {
    /// Returns the status of a rollout that has no hosts yet.
    #[doc(hidden)]
    pub fn pending(kind: &str, name: Text, version: Text, options: RolloutOptions) -> Self {
        Self {
            kind: kind.into(),
            name,
            state: RolloutState::Pending,
            unproven: false,
            strategy: options.strategy(),
            hash: version.clone(),
            version,
            previous: None,
            reason: None,
            selector: HostSelector::default(),
            options,
            hosts: Vec::new(),
        }
    }

    fn new(key: &SubjectKey, record: &RolloutRecord, reports: &MemberReports) -> Self {
        let rollout = &record.rollout;
        let host_status = |id: &Text| {
            let assignment = rollout.assignment(id);
            let report = reports.get(id);
            let ready = report.map(|report| &report.progress).is_some_and(|progress| {
                progress.rollout == rollout.id()
                    && progress.serving == assignment.serving
                    && (progress.is_staged || !assignment.stages_candidate)
            });
            let silent =
                || MemberReport { error: Some("the host does not report".into()), ..MemberReport::default() };
            let MemberReport {
                progress: HostReport { sample, serving: role, .. },
                serving,
                staged,
                error,
                ..
            } = report.cloned().unwrap_or_else(silent);
            let is_involved =
                assignment.serving.is_some() || assignment.stages_candidate || serving.is_some();
            let calls = sample.calls;
            let errors = sample.errors;
            let running = sample.running;
            let p95_ms = (sample.p95_ms > 0.0).then_some(sample.p95_ms);
            is_involved.then(|| RolloutHostStatus {
                id: id.clone(),
                serving,
                serves_previous: role == Some(VersionRole::Previous),
                staged,
                ready,
                calls,
                errors,
                running,
                p95_ms,
                error,
            })
        };
        let SelectedVersion { subject, selector } = rollout.candidate();
        let state = match record.state(key) {
            // A rollback does not wait for a host that is away.
            RolloutState::RolledBack if return_failure(rollout, reports).is_some() => RolloutState::Failed,
            state => state,
        };
        Self {
            kind: key.kind.clone(),
            name: key.name.clone(),
            state,
            unproven: rollout.is_unproven(),
            strategy: rollout.options().strategy(),
            version: subject.version.clone(),
            hash: subject.hash.clone(),
            previous: rollout.version(VersionRole::Previous).map(|previous| previous.subject.version.clone()),
            reason: rollout.reason().cloned(),
            selector: selector.clone(),
            options: rollout.options().clone(),
            hosts: rollout.hosts().into_iter().filter_map(host_status).collect(),
        }
    }
}
