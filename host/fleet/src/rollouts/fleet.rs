//! The hosts that rollouts choose from: their status, load and health, draining, and rebalancing.

use std::{
    collections::{BTreeMap, VecDeque},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, Text, Value, locks::MutexExt};
use kailash_edge::{
    desired::{DesiredRecord, FleetRollout, RecordKey, RolloutState, is_stale_write},
    directory::HostLoad,
    fleet::{
        FLAPPING_WINDOW, FleetHost, FleetHostStatus, FunctionMove, HealthAdvice, HealthCheck, HealthHistory,
        is_overloaded, rebalance, select,
    },
    lifecycle::State,
};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

use super::{
    ReportReply, ReportRequest, RolloutService, Rollouts, SubjectKey,
    records::{DRAIN, RolloutRecord, RolloutView, SelectedVersion},
};

use crate::{placement::RolloutLinks, rollout_reports::FUNCTION_KIND};

/// The time without contact after which the cluster declares a host offline.
const OFFLINE_AFTER: Duration = Duration::from_secs(5);

/// For how long a change of a host's status counts towards flapping.
const FLAPPING_PERIOD: Duration = Duration::from_secs(600);

/// For how long rebalancing does not move a subject back to a host that it has left.
const MOVE_MEMORY: Duration = Duration::from_secs(3600);

/// A host with its load and its health.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct FleetMember {
    /// What the host offers and serves. Its `functions` also has the other kinds, as `KIND/NAME`.
    #[serde(flatten)]
    pub host: FleetHost,
    /// The URL of its API.
    pub url: Option<Text>,
    /// Its load, which is empty if it does not answer.
    #[schemars(with = "kailash_core::Map")]
    pub load: HostLoad,
    /// The health of the machine according to its own monitor.
    pub monitor: Option<Text>,
    /// The seconds since the last contact, as far as this host has seen. It is 0 if the host answers.
    pub heartbeat_age_s: f64,
    /// Whether it is online and answers.
    pub healthy: bool,
    /// Whether its health has changed at least three times in the last ten minutes.
    pub is_flapping: bool,
    /// What an operator should do.
    #[schemars(with = "String")]
    pub advice: HealthAdvice,
}

/// The latest statuses of a host, each with the time at which this host noticed it.
pub(super) type StatusChanges = VecDeque<(Instant, FleetHostStatus)>;

impl FleetMember {
    /// Returns the host for selection. All kinds count as its load, but only functions towards its limit.
    pub(super) fn into_selectable(self) -> FleetHost {
        let others = self.host.functions.iter().filter(|name| name.contains('/')).count();
        FleetHost {
            max_functions: self.host.max_functions.map(|limit| limit.saturating_add(others)),
            ..self.host
        }
    }
}

impl SubjectKey {
    pub(super) fn is_function(&self) -> bool {
        self.kind == FUNCTION_KIND
    }

    /// Removes the limits of `hosts` unless they apply to this kind.
    pub(super) fn lift_limits(&self, hosts: &mut [FleetHost]) {
        if !self.is_function() {
            hosts.iter_mut().for_each(|host| host.max_functions = None);
        }
    }

    /// Returns the name among the `functions` of a [`FleetHost`].
    pub(super) fn fleet_name(&self) -> Text {
        if self.is_function() { self.name.clone() } else { self.to_string().into() }
    }
}

impl Rollouts {
    /// Returns the members of the cluster, or this host alone.
    ///
    /// # Errors
    /// The local store is damaged.
    pub async fn hosts(&self) -> Result<Vec<FleetMember>> {
        let view = self.0.store.readable_view().await?;
        Ok(self.0.survey(&view).await)
    }

    /// Starts or ends the draining of `host`. A draining host is left out of new rollouts. It serves what it has until
    /// another host takes its replica, or a new version completes.
    ///
    /// # Errors
    /// Code `rollout.unknown_host`; no quorum.
    pub async fn drain(&self, host: &str, is_draining: bool) -> Result<()> {
        let store = &self.0.store;
        let key = RecordKey::new(DRAIN, host);
        loop {
            let mark = store.fresh_view().await?.draining.get(host).copied();
            if mark.is_none() && !self.0.directory().iter().any(|(known, _)| known.id == host) {
                return Err(unknown_host(host));
            }
            let written = match (mark, is_draining) {
                (None, true) => store
                    .records()
                    .await?
                    .put(&DesiredRecord::new(key.clone(), Value::Null), None)
                    .await
                    .map(drop),
                (Some(revision), false) => store.records().await?.delete(&key, revision).await,
                _ => Ok(()),
            };
            if !written.as_ref().is_err_and(is_stale_write) {
                return written;
            }
        }
    }

    /// Moves replicas off overloaded hosts, and returns the moves. A host serves until its successor does, and no
    /// replica returns within an hour to a host that it has left. A subject whose rollout has not ended stays.
    ///
    /// # Errors
    /// No quorum. The moves before the error take effect.
    pub async fn rebalance(&self) -> Result<Vec<FunctionMove>> {
        let store = &self.0.store;
        let view = store.fresh_view().await?;
        let hosts: Vec<_> =
            self.0.survey(&view).await.into_iter().map(FleetMember::into_selectable).collect();
        let now = store.now().await?;
        let mut selectors = BTreeMap::new();
        let mut recent = Vec::new();
        let mut done = Vec::new();
        for (key, record) in &view.rollouts {
            let RolloutRecord { rollout, moves, .. } = &*record.value;
            let stable = settled_version(rollout)
                .filter(|stable| stable.selector.replicas.is_some() && !rollout.needs_reports());
            selectors.extend(stable.map(|stable| (key.fleet_name(), stable.selector.clone())));
            let moves = moves.iter().filter(|(at, _)| now.saturating_since(*at) < MOVE_MEMORY);
            recent.extend(moves.map(|(_, past)| past.clone()));
        }
        let planned = rebalance(&hosts, &selectors, &recent);
        for (key, stored) in &view.rollouts {
            let name = key.fleet_name();
            let moves: Vec<_> = planned.iter().filter(|planned| planned.function == name).cloned().collect();
            if moves.is_empty() {
                continue;
            }
            let mut record = RolloutRecord::clone(&stored.value);
            let successor = |host: &Text| {
                moves.iter().find(|step| step.from == *host).map_or(host, |step| &step.to).clone()
            };
            let chosen = record.rollout.stable_hosts().iter().map(successor).collect();
            record.rollout.reassign(chosen, now);
            record.moves.retain(|(at, _)| now.saturating_since(*at) < MOVE_MEMORY);
            record.moves.extend(moves.iter().map(|step| (now, step.clone())));
            match store.put(key, &record, Some(stored.revision)).await {
                Ok(()) => done.extend(moves),
                Err(error) if is_stale_write(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }
}

impl RolloutService {
    /// Returns the hosts and their URLs from their profiles and lifecycle states, without what they serve.
    pub(super) fn directory(&self) -> Vec<(FleetHost, Option<Text>)> {
        let idle = HostLoad::default();
        let cluster = self.links.as_ref().map(RolloutLinks::view).unwrap_or_default();
        let others = cluster.hosts.iter().filter(|(id, _)| **id != self.profile.id).map(|(id, member)| {
            let profile = member.profile.as_ref().map(|profile| &*profile.value);
            let mut host = profile
                .map_or_else(|| FleetHost::new(id), |profile| FleetHost::from_directory(profile, &idle));
            host.status = match member.unavailable.as_deref().map(State::named) {
                None if profile.is_some() => host.status,
                None | Some(Some(State::Initialized | State::Warming)) => FleetHostStatus::Syncing,
                Some(_) => FleetHostStatus::Offline,
            };
            (host, profile.and_then(|profile| profile.url.clone()))
        });
        let own = (FleetHost::from_directory(&self.profile, &idle), self.profile.url.clone());
        let mut hosts: Vec<_> = others.chain([own]).collect();
        hosts.sort_by(|(left, _), (right, _)| left.id.cmp(&right.id));
        hosts
    }

    /// Returns the hosts with what `view` assigns to them. It asks none of them.
    pub(super) fn fleet_hosts(&self, view: &RolloutView) -> Vec<FleetHost> {
        self.directory().into_iter().map(|(host, _)| with_assignments(host, view)).collect()
    }

    /// Returns the hosts with the load that they report. One that does not answer is degraded until the cluster
    /// declares it offline, and so is one whose release has no rollouts: neither gets anything new.
    pub(super) async fn survey(&self, view: &RolloutView) -> Vec<FleetMember> {
        let hosts = self.directory();
        let request = ReportRequest { keys: Vec::new(), with_load: true };
        let replies = join_all(hosts.iter().map(|(host, _)| self.ask(&host.id, &request))).await;
        let member = |((host, url), reply): ((FleetHost, Option<Text>), Result<ReportReply>)| {
            let mut host = with_assignments(host, view);
            let is_silent = reply.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
            if reply.is_err() && host.status == FleetHostStatus::Online {
                host.status = FleetHostStatus::Degraded;
            }
            let ReportReply { load, monitor, max_functions, .. } = reply.unwrap_or_default();
            host.max_functions = max_functions;
            let percent = |share: Option<f64>| share.unwrap_or(0.0) * 100.0;
            host.is_overloaded = is_overloaded(percent(load.cpu), percent(load.memory));
            let (check, history) = self.check_health(&host, is_silent);
            let healthy = check.healthy;
            let heartbeat_age_s = check.heartbeat_age.as_secs_f64();
            let is_flapping = history.is_flapping(FLAPPING_WINDOW);
            let advice = match history.advice() {
                HealthAdvice::Normal if host.is_overloaded => HealthAdvice::Rebalance,
                advice => advice,
            };
            FleetMember { host, url, load, monitor, heartbeat_age_s, healthy, is_flapping, advice }
        };
        hosts.into_iter().zip(replies).map(member).collect()
    }

    /// Checks `host` after replaying its recent changes, so that flapping does not depend on how often users ask.
    fn check_health(&self, host: &FleetHost, is_silent: bool) -> (HealthCheck, HealthHistory) {
        let mut history = HealthHistory::default();
        let changes = self.status_changes.locked().get(&host.id).cloned().unwrap_or_default();
        for ((_, status), (ended, _)) in changes.iter().zip(changes.iter().skip(1)) {
            if ended.elapsed() < FLAPPING_PERIOD {
                history.check(*status, Duration::ZERO, OFFLINE_AFTER);
            }
        }
        let offline = changes.back().filter(|(_, status)| *status == FleetHostStatus::Offline);
        let silence = OFFLINE_AFTER + offline.map(|(since, _)| since.elapsed()).unwrap_or_default();
        let check =
            history.check(host.status, if is_silent { silence } else { Duration::ZERO }, OFFLINE_AFTER);
        (check, history)
    }

    /// Records when the status of a host changes. It wakes only when the cluster's view does.
    pub(super) async fn track_statuses(self: Arc<Self>) -> Result<Infallible> {
        let Some(mut views) = self.links.as_ref().map(RolloutLinks::views) else {
            return std::future::pending().await;
        };
        loop {
            self.record_statuses();
            views.changed().await.map_err(|_| Error::internal("the view of the cluster has ended"))?;
        }
    }

    fn record_statuses(&self) {
        let hosts = self.directory();
        let mut known = self.status_changes.locked();
        known.retain(|id, _| hosts.iter().any(|(host, _)| host.id == *id));
        for (host, _) in hosts {
            let changes = known.entry(host.id).or_default();
            if changes.back().is_some_and(|(_, status)| *status == host.status) {
                continue;
            }
            // A host's first start is no change of its health.
            if changes.len() == FLAPPING_WINDOW
                || changes.front().is_some_and(|(_, status)| *status != FleetHostStatus::Online)
                    && changes.len() == 1
            {
                changes.pop_front();
            }
            changes.push_back((Instant::now(), host.status));
        }
    }
}

fn with_assignments(mut host: FleetHost, view: &RolloutView) -> FleetHost {
    let assigned = view.rollouts.iter().filter(|(_, record)| {
        let assignment = record.value.rollout.assignment(&host.id);
        assignment.serving.is_some() || assignment.stages_candidate
    });
    host.functions = assigned.map(|(key, _)| key.fleet_name()).collect();
    host.is_draining = view.draining.contains_key(&host.id);
    host
}

/// Returns the version of a rollout that has ended with all hosts on it.
fn settled_version(rollout: &FleetRollout<SelectedVersion>) -> Option<&SelectedVersion> {
    rollout.stable().filter(|_| matches!(rollout.state(), RolloutState::Completed | RolloutState::RolledBack))
}

/// Returns the hosts that the selector of a settled rollout asks for, if they differ from the current ones.
pub(super) fn hosts_to_follow(
    rollout: &FleetRollout<SelectedVersion>,
    hosts: &[FleetHost],
) -> Option<Vec<Text>> {
    let selector = &settled_version(rollout)?.selector;
    let current = rollout.stable_hosts();
    let mut chosen = select(hosts, selector, current);
    // An offline host that no other replaces keeps its assignment, so that it serves at once when it returns.
    let offline = hosts.iter().filter(|host| {
        host.status == FleetHostStatus::Offline && current.contains(&host.id) && selector.matches(host)
    });
    let vacancies = selector.replicas.unwrap_or(usize::MAX).saturating_sub(chosen.len());
    chosen.extend(offline.take(vacancies).map(|host| host.id.clone()));
    let is_same = chosen.len() == current.len() && chosen.iter().all(|host| current.contains(host));
    (!is_same && !chosen.is_empty()).then_some(chosen)
}

/// Returns the targets of `rollout`, and the hosts of the previous version that are none only because they were away.
pub(super) fn hosts_at_completion(rollout: &FleetRollout<SelectedVersion>, hosts: &[FleetHost]) -> Vec<Text> {
    let selector = &rollout.candidate().selector;
    let involved = rollout.hosts();
    let absent = hosts
        .iter()
        .filter(|host| !host.is_draining && selector.matches(host))
        .map(|host| &host.id)
        .filter(|id| involved.contains(id) && !rollout.targets().contains(id));
    rollout.targets().iter().chain(absent).take(selector.replicas.unwrap_or(usize::MAX)).cloned().collect()
}

pub(super) fn unknown_host(host: &str) -> Error {
    Error::missing("rollout.unknown_host", format!("no rollout target has the id {host:?}"))
        .with_hint("`kailash fleet list` shows the ids of the hosts")
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::Timestamp;

    use super::*;
    use crate::rollouts::{HostSelector, RolloutOptions, SubjectVersion};

    #[test]
    fn absent_host_gets_the_completed_version_unless_it_was_replaced() {
        let ids: Vec<Text> = vec!["target".into(), "absent".into(), "unselected".into()];
        let hosts: Vec<_> = ids.iter().map(FleetHost::new).collect();
        for (replicas, expected) in [(None, 2), (Some(1), 1)] {
            let subject = SubjectVersion { version: "1".into(), hash: "h".into(), payload: Value::Null };
            let selector = HostSelector { hosts: ids[..2].to_vec(), replicas, ..HostSelector::default() };
            let version = SelectedVersion { subject, selector };
            let now = Timestamp::from_unix_millis(1);
            let rollout =
                FleetRollout::new(version.clone(), ids[..1].to_vec(), RolloutOptions::default(), now);
            let rollout = rollout.unwrap().with_previous(version, ids.clone());
            assert_eq!(hosts_at_completion(&rollout, &hosts), ids[..expected]);
        }
    }
}
