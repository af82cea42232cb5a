//! What users ask for. Each request reaches a random host, which decides on its own view.

use kailash_cluster::orchestration::{
    Migration, MigrationCommand, MigrationRequest, MigrationStrategy, ViewChange,
};
use kailash_core::Text;

use crate::failover::{
    environment::WorldEvent,
    flow::{FLOW, PARTS, workload},
    scenario::{FAULTS_END, host_id},
    store::StoreSnapshot,
    world::FailoverWorld,
};

pub(crate) enum UserAction {
    /// Moves this part, and sometimes the others on its host.
    Migrate(usize),
    Command(Text, MigrationCommand),
    /// Rolls a migration back, sometimes only to one of its checkpoints.
    Rollback(Text),
    Deploy,
    SetMigrator(bool),
}

impl FailoverWorld {
    pub(crate) fn schedule_users(&mut self) {
        let env = &mut self.env;
        for _ in 0..env.rng.between(1, 3) {
            let part = env.rng.below(PARTS.len() as u64) as usize;
            let at = env.rng.between(700, FAULTS_END - 1_500);
            env.schedule(at, at, WorldEvent::User(UserAction::Migrate(part)));
            if env.rng.chance(25) {
                env.schedule(at, at + 60, WorldEvent::User(UserAction::Migrate(part)));
            }
        }
        if env.rng.chance(20) {
            env.schedule(700, FAULTS_END, WorldEvent::User(UserAction::Deploy));
        }
        if env.rng.chance(10) {
            env.schedule(700, FAULTS_END - 2_000, WorldEvent::User(UserAction::SetMigrator(false)));
        }
    }

    /// Sometimes sends a command to a migration that has just entered a phase.
    pub(crate) fn schedule_command(&mut self, id: &Text) {
        let command = |command| WorldEvent::User(UserAction::Command(id.clone(), command));
        match self.env.rng.below(100) {
            0..6 => {
                self.env.schedule(0, 60, command(MigrationCommand::Pause));
                if self.env.rng.chance(85) {
                    self.env.schedule(100, 1_500, command(MigrationCommand::Resume));
                }
            }
            6..12 => self.env.schedule(0, 60, WorldEvent::User(UserAction::Rollback(id.clone()))),
            _ => {}
        }
    }

    pub(crate) fn act(&mut self, action: UserAction) {
        if let UserAction::SetMigrator(true) = action {
            // The user repeats the request until it is certain.
            let current = self.env.store.current().view.migrator.clone();
            if current.as_ref().is_none_or(|record| !*record.value) && self.env.now < 2 * FAULTS_END {
                self.env.schedule(300, 300, WorldEvent::User(UserAction::SetMigrator(true)));
            }
        } else if self.env.now >= FAULTS_END {
            return;
        }
        let host = self.env.rng.below(self.hosts.len() as u64) as usize;
        let Some(snapshot) = self.hosts[host].snapshot(&self.env) else { return };
        if let Some(change) = self.request(action, host, &snapshot) {
            self.env.write(host, &snapshot.view, change);
        }
    }

    fn request(&mut self, action: UserAction, host: usize, snapshot: &StoreSnapshot) -> Option<ViewChange> {
        let view = &snapshot.view;
        match action {
            UserAction::Migrate(part) => self.plan(part, host, snapshot),
            UserAction::Command(id, command) => {
                let record = view.migrations.get(&id)?;
                let next = record.value.commanded(&command, view, self.env.wall_time(host)).ok()?;
                let name = match command {
                    MigrationCommand::Rollback { .. } => "Rollback".to_owned(),
                    other => format!("{other:?}"),
                };
                self.env.count(format!("command {name} in {}", record.value.phase.as_str()));
                Some(ViewChange::Migration { id, expected: Some(record.revision), value: Some(next) })
            }
            UserAction::Rollback(id) => {
                let migration = &view.migrations.get(&id)?.value;
                let index = self.env.rng.below(2 * migration.checkpoints.len() as u64) as usize;
                let checkpoint =
                    migration.checkpoints.get(index).map(|it| migration.checkpoint_id(it).into());
                self.request(
                    UserAction::Command(id, MigrationCommand::Rollback { checkpoint }),
                    host,
                    snapshot,
                )
            }
            UserAction::Deploy => {
                let record = view.flows.get(FLOW)?;
                let mut flow = (*record.value).clone();
                flow.version += 1;
                Some(ViewChange::Flow {
                    name: FLOW.into(),
                    expected: Some(record.revision),
                    value: Some(flow),
                })
            }
            UserAction::SetMigrator(value) => {
                if !value {
                    self.env.schedule(200, 2_000, WorldEvent::User(UserAction::SetMigrator(true)));
                }
                Some(ViewChange::Migrator { expected: view.migrator.as_ref().map(|it| it.revision), value })
            }
        }
    }

    fn plan(&mut self, part: usize, host: usize, snapshot: &StoreSnapshot) -> Option<ViewChange> {
        let id = Text::from(format!("m{}", self.env.next_id()));
        let now = self.env.wall_time(host);
        let rng = &mut self.env.rng;
        let owner = |part: usize| snapshot.parts[part].as_ref().map(|record| &record.value.owner);
        let source = owner(part)?;
        let targets: Vec<_> = (0..self.hosts.len()).filter(|target| host_id(*target) != *source).collect();
        let parts = (0..PARTS.len())
            .filter(|other| *other == part || owner(*other) == Some(source) && rng.chance(50));
        let workloads = parts.map(workload).collect();
        let mut request = MigrationRequest::new(source.clone(), host_id(rng.choose(&targets)?), workloads);
        request.strategy = rng.choose(&MigrationStrategy::ALL)?;
        request.priority = rng.between(1, 10) as u8;
        request.transfer.bandwidth_limit_mbps = rng.chance(40).then_some(1.0);
        request.validate().expect("a valid request");
        match Migration::planned(id.clone(), request, now).commanded(
            &MigrationCommand::Execute,
            &snapshot.view,
            now,
        ) {
            Ok(migration) => Some(ViewChange::Migration { id, expected: None, value: Some(migration) }),
            Err(error) => {
                self.env.count(format!("refused with {}", error.code()));
                None
            }
        }
    }
}
