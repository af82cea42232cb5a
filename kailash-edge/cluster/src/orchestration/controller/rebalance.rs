//! Starts the migration of a part whose owner breaks a rule, or that has had a better host for a while.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{
    Text,
    exec::{Monotonic, Timestamp},
};

use super::{
    ControllerSettings,
    draft::{PlanDraft, parts_named},
    requests::priority,
    verdicts::{eligible, explain_leniently, lasting_rejections, verdict_on},
};
use crate::{
    orchestration::{
        Assignment, ClusterView, Migration, MigrationControl, MigrationRequest, PartId, Workload,
    },
    placement::{Candidate, Explanation, PlacementRequest, explain},
};

/// The start of the id of an automatic migration. A serial number follows.
const ID_PREFIX: &str = "auto-";

/// The start of the cause of a move that no rule demands.
const BETTER_HOST: &str = "better host: ";

/// For how long a lower load does not bring a part back to a host that it left for a better one. A part takes its own
/// load along, and the placer can only estimate that share, so the host that it has left may look better again.
const RETURN_DELAY: Duration = Duration::from_secs(24 * 3600);

/// The load at which a saturated owner is scored. At its real load it is unhealthy, and has no score to compare.
const SCORED_LOAD: f64 = 0.9;

/// The hysteresis of all parts.
#[derive(Clone, Debug)]
pub(super) struct Rebalancer {
    settings: ControllerSettings,
    histories: BTreeMap<PartId, MoveHistory>,
}

#[derive(Clone, Debug, Default)]
struct MoveHistory {
    /// When the last migration of the part ended, with or without success.
    last_move: Option<Monotonic>,
    /// When the part left each host for a better one.
    left: BTreeMap<Text, Monotonic>,
    /// Since when each target has scored better than the owner without interruption, by owner and target.
    better_since: BTreeMap<(Text, Text), Monotonic>,
}

/// A move that is due.
struct MoveProposal {
    target: Text,
    cause: String,
    /// Whether the part may also stay.
    is_optional: bool,
}

impl Rebalancer {
    pub(super) fn new(settings: ControllerSettings) -> Self {
        Self { settings, histories: BTreeMap::new() }
    }

    /// Starts the cooldown of the parts of a migration that has ended.
    pub(super) fn record_move(&mut self, view: &ClusterView, migration: &Migration, now: Monotonic) {
        if migration.control == MigrationControl::Plan {
            return;
        }
        for id in parts_named(view, migration) {
            let history = self.histories.entry(id).or_default();
            history.last_move = Some(now);
            if migration.cause.as_ref().is_some_and(|cause| cause.starts_with(BETTER_HOST)) {
                history.left.insert(migration.request.source.clone(), now);
            }
        }
    }

    /// Judges all parts, and returns the migration to start now, if any.
    pub(super) fn next_migration(
        &mut self,
        draft: &PlanDraft<'_>,
        now: Monotonic,
        wall_time: Timestamp,
    ) -> Option<Migration> {
        let view = draft.view;
        let hosts = draft.leaseholders();
        self.histories.retain(|id, _| draft.parts().contains_key(id));
        let mut due = Vec::new();
        for (id, assignment) in draft.parts() {
            let history = self.histories.entry(id.clone()).or_default();
            history.left.retain(|_, at| now.saturating_since(*at) < RETURN_DELAY);
            let earlier = std::mem::take(&mut history.better_since);
            let is_busy = draft.is_moving(id) || view.heir_of(id).is_some() || view.is_waiting_heir(id);
            let can_move = assignment.epoch > 0 && view.leases.contains_key(&assignment.owner) && !is_busy;
            let Some(request) = can_move.then(|| draft.request(id)).flatten() else {
                continue;
            };
            let explanation = explain_leniently(&hosts, &request);
            let mut proposal = required_move(&explanation, &assignment.owner);
            // A part without standbys belongs to its host, which may have its files.
            let is_movable = self.settings.rebalances && request.rules.standbys != Some(0);
            if proposal.is_none() && is_movable && is_running(view, id, assignment) {
                let owner = &assignment.owner;
                for (target, lead) in better_hosts(&hosts, &request, owner, history, self.settings.margin) {
                    let pair = (owner.clone(), target.clone());
                    let since = earlier.get(&pair).copied().unwrap_or(now);
                    history.better_since.insert(pair, since);
                    if proposal.is_none() && now.saturating_since(since) >= self.settings.hold {
                        let cause = format!("{BETTER_HOST}`{target}` scores {lead:.2} more than `{owner}`");
                        proposal = Some(MoveProposal { target, cause, is_optional: true });
                    }
                }
            }
            if history.last_move.is_none_or(|at| now.saturating_since(at) >= self.settings.cooldown) {
                due.extend(proposal.map(|proposal| (id, assignment, priority(&request.rules), proposal)));
            }
        }
        let is_busy =
            view.migrations.values().any(|other| other.value.cause.is_some() && other.value.is_active());
        if is_busy || !view.is_migrator_active() {
            return None;
        }
        // On an overcommitted host, the least important part makes room.
        let (id, assignment, _, proposal) =
            due.into_iter().min_by_key(|(_, _, priority, proposal)| (proposal.is_optional, *priority))?;
        let workload = Workload::Node { flow: id.flow.clone(), node: id.part.clone() };
        let request = MigrationRequest::new(assignment.owner.clone(), proposal.target, vec![workload]);
        let planned = Migration::planned(next_id(view), request, wall_time);
        Some(Migration { control: MigrationControl::Run, cause: Some(proposal.cause.into()), ..planned })
    }
}

/// Returns whether the part runs the current version of its flow. Other parts gain nothing from a better host.
fn is_running(view: &ClusterView, id: &PartId, assignment: &Assignment) -> bool {
    let is_current = view
        .flow_of(id)
        .is_some_and(|flow| !flow.value.is_stopped && assignment.running == Some(flow.value.version));
    is_current && assignment.suspended.is_none()
}

/// Returns the move away from an owner that breaks a lasting rule, if another host is eligible.
fn required_move(explanation: &Explanation, owner: &Text) -> Option<MoveProposal> {
    let broken = lasting_rejections(verdict_on(explanation, owner)?).next()?;
    let cause = format!("`{owner}` breaks the rule `{}`: {}", broken.rule, broken.reason);
    Some(MoveProposal { target: explanation.chosen.clone()?, cause, is_optional: false })
}

/// Returns the hosts that lead `owner` by `margin`, the best first, each with its lead.
fn better_hosts(
    hosts: &[Candidate],
    request: &PlacementRequest,
    owner: &Text,
    history: &MoveHistory,
    margin: f64,
) -> Vec<(Text, f64)> {
    let mut explanation = explain(hosts, request);
    if verdict_on(&explanation, owner).is_some_and(|verdict| verdict.score.is_none()) {
        let mut hosts = hosts.to_vec();
        for load in hosts.iter_mut().filter(|host| host.profile.id == *owner).map(|host| &mut host.load) {
            load.cpu = load.cpu.map(|cpu| cpu.min(SCORED_LOAD));
            load.memory = load.memory.map(|memory| memory.min(SCORED_LOAD));
        }
        explanation = explain(&hosts, request);
    }
    let mut better = leaders(&explanation, owner, margin);
    if better.iter().any(|(host, _)| history.left.contains_key(host)) {
        let mut idle = hosts.to_vec();
        for host in &mut idle {
            host.load.cpu = None;
            host.load.memory = None;
        }
        let regardless = leaders(&explain(&idle, request), owner, margin);
        better.retain(|(host, _)| {
            !history.left.contains_key(host) || regardless.iter().any(|(other, _)| other == host)
        });
    }
    better
}

fn leaders(explanation: &Explanation, owner: &Text, margin: f64) -> Vec<(Text, f64)> {
    let Some(own) = verdict_on(explanation, owner).and_then(|verdict| verdict.score) else {
        return Vec::new();
    };
    eligible(explanation)
        .take_while(|verdict| verdict.host != *owner)
        .filter_map(|verdict| Some((verdict.host.clone(), verdict.score? - own)))
        .filter(|(_, lead)| *lead > 0.0 && *lead >= margin)
        .collect()
}

/// Returns the id of the next automatic migration. It depends on no part, so that a plan from an outdated view or from
/// a former leader collides with the migration that it does not know.
fn next_id(view: &ClusterView) -> Text {
    let numbers = view.migrations.keys().filter_map(|id| id.strip_prefix(ID_PREFIX)?.parse::<u64>().ok());
    format!("{ID_PREFIX}{}", numbers.max().unwrap_or(0).saturating_add(1)).into()
}
