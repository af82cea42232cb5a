//! A cluster in memory for the tests of the controller, with hosts that do what their assignments say.

use std::{collections::BTreeMap, time::Duration};

use kailash_cluster::{
    desired::Revised,
    directory::HostProfile,
    orchestration::{
        Assignment, ClusterView, Controller, ControllerSettings, CopyState, FlowSpec, HostView, Migration,
        MigrationControl, MigrationPhase, MigrationRequest, PartId, PartSpec, Succession, ViewChange,
        Workload,
    },
};
use kailash_core::{
    Map, RunId, Text, Value,
    exec::{FencingToken, Monotonic, Timestamp},
    workflow::PlaceRules,
};

pub(crate) struct Fleet {
    pub(crate) view: ClusterView,
    pub(crate) controller: Controller,
    elapsed: Duration,
    deployments: u128,
}

/// Parses rules such as `cpu=2 prefer=a apart=x`.
pub(crate) fn rules(text: &str) -> PlaceRules {
    use kailash_core::workflow::{AllocationPolicy, PlacementGoal};
    let mut rules = PlaceRules::default();
    for (name, value) in text.split_whitespace().map(|pair| pair.split_once('=').unwrap()) {
        let list = || value.split(',').map(Text::from).collect();
        match (name, value) {
            ("hosts", _) => rules.hosts = list(),
            ("zones", _) => rules.zones = list(),
            ("prefer", _) => rules.prefer = list(),
            ("apart", _) => rules.apart_from = list(),
            ("priority", _) => rules.priority = value.parse().ok(),
            ("standbys", _) => rules.standbys = value.parse().ok(),
            ("policy", "priority") => rules.policy = Some(AllocationPolicy::Priority),
            ("policy", "fair_share") => rules.policy = Some(AllocationPolicy::FairShare),
            ("optimize", "load") => rules.optimize = Some(PlacementGoal::Load),
            ("optimize", "cost") => rules.optimize = Some(PlacementGoal::Cost),
            _ => drop(rules.resources.insert(name.into(), value.parse().unwrap())),
        }
    }
    rules
}

/// Returns a flow with one part for each name and its [`rules`].
pub(crate) fn flow(parts: &[(&str, &str)]) -> FlowSpec {
    let part =
        |name: &str, text| PartSpec { nodes: vec![name.into()], rules: rules(text), ..PartSpec::default() };
    FlowSpec {
        id: RunId::from_u128(0),
        version: 1,
        document: Value::Null,
        files: None,
        parameters: Map::new(),
        topology: Text::default(),
        parts: parts.iter().map(|(name, text)| (Text::from(*name), part(name, text))).collect(),
        is_stopped: false,
    }
}

fn edit<T: Clone>(stored: &mut Revised<T>, change: impl FnOnce(&mut T)) {
    let mut value = T::clone(&stored.value);
    change(&mut value);
    *stored = Revised::new(stored.revision + 1, value);
}

fn write<K: Ord, T>(records: &mut BTreeMap<K, Revised<T>>, key: K, expected: Option<u64>, value: Option<T>) {
    assert_eq!(records.get(&key).map(|old| old.revision), expected, "a plan has one write for each record");
    match value {
        Some(value) => records.insert(key, Revised::new(expected.unwrap_or(0) + 1, value)),
        None => records.remove(&key),
    };
}

impl Fleet {
    /// Creates a cluster of voters that hold their leases. Each is named by a letter, has 4 cores and is in zone `eu`.
    pub(crate) fn new(hosts: &str) -> Self {
        let mut view = ClusterView::default();
        for id in hosts.chars().map(|letter| Text::from(letter.to_string())) {
            let mut profile = HostProfile::default();
            profile.id = id.clone();
            profile.zones = ["eu".into()].into();
            profile.capacity.insert("cpu".into(), 4.0);
            view.hosts.insert(
                id.clone(),
                HostView { profile: Some(Revised::new(1, profile)), ..HostView::default() },
            );
            view.leases.insert(id, FencingToken(1));
        }
        view.voters = hosts.len();
        Self {
            view,
            controller: Controller::new(ControllerSettings::default()),
            elapsed: Duration::ZERO,
            deployments: 0,
        }
    }

    pub(crate) fn deploy(&mut self, name: &str, parts: &[(&str, &str)]) {
        self.deployments += 1;
        let flow = FlowSpec { id: RunId::from_u128(self.deployments), ..flow(parts) };
        self.view.flows.insert(name.into(), Revised::new(1, flow));
    }

    /// Starts the succession of the flow `name` by one with `parts`, each of which continues the part of its name.
    pub(crate) fn succeed(&mut self, name: &str, parts: &[(&str, &str)]) {
        self.deployments += 1;
        let next = FlowSpec { id: RunId::from_u128(self.deployments), ..flow(parts) };
        let origins = next.parts.keys().map(|part| (part.clone(), part.clone())).collect();
        let succession = Succession::new(&self.view.flows[name].value, next, origins);
        self.view.successions.insert(name.into(), succession);
    }

    pub(crate) fn host(&mut self, id: &str) -> &mut HostView {
        self.view.hosts.get_mut(id).unwrap()
    }

    pub(crate) fn kill(&mut self, id: &str) {
        self.host(id).unavailable = Some("offline".into());
        self.view.leases.remove(id);
    }

    pub(crate) fn edit_profile(&mut self, id: &str, change: impl FnOnce(&mut HostProfile)) {
        edit(self.host(id).profile.as_mut().unwrap(), change);
    }

    pub(crate) fn edit_flow(&mut self, name: &str, change: impl FnOnce(&mut FlowSpec)) {
        edit(self.view.flows.get_mut(name).unwrap(), change);
    }

    pub(crate) fn edit_part(&mut self, name: &str, change: impl FnOnce(&mut Assignment)) {
        let id = self.id(name);
        edit(self.view.parts.get_mut(&id).unwrap(), change);
    }

    pub(crate) fn edit_migration(&mut self, id: &str, change: impl FnOnce(&mut Migration)) {
        edit(self.view.migrations.get_mut(id).unwrap(), change);
    }

    pub(crate) fn id(&self, name: &str) -> PartId {
        let (flow, node) = name.split_once('/').unwrap();
        self.view.part_of(flow, node).unwrap()
    }

    pub(crate) fn part(&self, name: &str) -> &Assignment {
        &self.view.parts[&self.id(name)].value
    }

    pub(crate) fn owner(&self, name: &str) -> Option<&str> {
        self.view.parts.get(&self.id(name)).map(|part| part.value.owner.as_str())
    }

    /// Returns the standbys of a part, such as `b=in_sync c=joining`.
    pub(crate) fn standbys(&self, name: &str) -> String {
        let copies =
            self.part(name).standbys.iter().map(|(host, state)| format!("{host}={}", state.as_str()));
        copies.collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn set_standbys(&mut self, name: &str, copies: &[(&str, CopyState)]) {
        let copies = copies.iter().map(|(host, state)| (Text::from(*host), *state)).collect();
        self.edit_part(name, |part| part.standbys = copies);
    }

    pub(crate) fn active_migration(&self) -> Option<Migration> {
        let mut active = self.view.migrations.values().filter(|migration| migration.value.is_active());
        let first = active.next().map(|migration| Migration::clone(&migration.value));
        assert!(active.next().is_none(), "one migration at a time");
        first
    }

    /// Stores a running migration of a user.
    pub(crate) fn migrate(&mut self, id: &str, part: &str, target: &str) {
        let request =
            MigrationRequest::new(self.part(part).owner.clone(), target.into(), vec![part.parse().unwrap()]);
        let mut migration = Migration::planned(id.into(), request, self.wall_time());
        migration.control = MigrationControl::Run;
        migration.phase = MigrationPhase::PreSync;
        self.edit_part(part, |assignment| *assignment = assignment.with_target(migration.move_target()));
        self.view.migrations.insert(id.into(), Revised::new(1, migration));
    }

    /// Completes the active migration, if there is one, and returns its target.
    pub(crate) fn complete_migration(&mut self) -> Option<Text> {
        let migration = self.active_migration()?;
        let target = migration.request.target.clone();
        for part in migration.request.workloads.iter().map(Workload::to_string) {
            self.edit_part(&part, |part| *part = part.next_epoch(&target, None, CopyState::InSync));
        }
        self.edit_migration(&migration.id, |migration| migration.phase = MigrationPhase::Completed);
        Some(target)
    }

    pub(crate) fn advance(&mut self, seconds: u64) {
        self.elapsed += Duration::from_secs(seconds);
    }

    pub(crate) fn wall_time(&self) -> Timestamp {
        Timestamp::from_unix_millis(0).after(self.elapsed)
    }

    pub(crate) fn plan(&mut self) -> Vec<ViewChange> {
        let wall_time = self.wall_time();
        self.controller.plan(&self.view, Monotonic::default().after(self.elapsed), wall_time)
    }

    pub(crate) fn apply(&mut self, change: ViewChange) {
        match change {
            ViewChange::Part { id, expected, value } => {
                let started = self.view.parts.get(&id).map(|old| &old.value).filter(|old| old.epoch > 0);
                if let Some((old, new)) = started.zip(value.as_ref()) {
                    assert_eq!(
                        (&old.owner, old.epoch),
                        (&new.owner, new.epoch),
                        "only hosts change the owner"
                    );
                }
                write(&mut self.view.parts, id, expected, value);
            }
            ViewChange::Migration { id, expected, value } => {
                write(&mut self.view.migrations, id, expected, value);
            }
            ViewChange::Flow { name, expected, value } => {
                self.view.successions.remove(&name);
                write(&mut self.view.flows, name, expected, value);
            }
            ViewChange::ChangedFlow { name, expected, value } => {
                self.view.successions.remove(&name);
                self.view.successions.extend(value.succession.map(|succession| (name.clone(), succession)));
                self.view.ancestors.insert(name.clone(), value.ancestors);
                write(&mut self.view.flows, name, expected, Some(value.present));
            }
            other => panic!("the controller wrote {other:?}"),
        }
    }

    /// Applies plans until one is empty, while the hosts do nothing.
    pub(crate) fn settle(&mut self) {
        for _ in 0..10 {
            let changes = self.plan();
            if changes.is_empty() {
                return;
            }
            changes.into_iter().for_each(|change| self.apply(change));
        }
        panic!("the controller keeps writing: {:#?}", self.plan());
    }

    /// Settles while the hosts start their parts and fill their standbys.
    pub(crate) fn run(&mut self) {
        for _ in 0..20 {
            self.settle();
            let before = self.view.parts.clone();
            let leases = &self.view.leases;
            for stored in self.view.parts.values_mut().filter(|part| leases.contains_key(&part.value.owner)) {
                let mut next = Assignment::clone(&stored.value);
                next.epoch = next.epoch.max(1);
                next.running = next.suspended.is_none().then_some(next.version);
                for (host, state) in &mut next.standbys {
                    *state = if leases.contains_key(host) { CopyState::InSync } else { CopyState::Failed };
                }
                if next != *stored.value {
                    *stored = Revised::new(stored.revision + 1, next);
                }
            }
            if self.view.parts == before {
                return;
            }
        }
        panic!("the cluster does not become stable: {:#?}", self.view.parts);
    }
}
