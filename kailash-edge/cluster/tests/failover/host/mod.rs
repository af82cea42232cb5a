//! A simulated host: its disk, and the process that feeds the real decision code and applies its steps.

mod mover;
mod part;
mod session;

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use kailash_cluster::orchestration::{Controller, ControllerSettings};
use kailash_core::{
    Text,
    exec::{FencingToken, Monotonic},
};

use self::{mover::MigrationTask, part::PartRunner};
use crate::failover::{
    environment::{SimEnvironment, WorldEvent},
    flow::{PARTS, PartCopy},
    network::HostMessage,
    scenario::host_id,
    store::{LEASE_TTL, StoreSnapshot},
};

/// The longest time that a process takes to hand its parts over after SIGTERM.
const DRAIN_TIMEOUT: u64 = 1_500;

#[derive(Default)]
pub(crate) struct SimHost {
    pub(crate) copies: [PartCopy; PARTS.len()],
    pub(crate) process: Option<HostProcess>,
    pub(crate) is_lost: bool,
    pub(crate) disk_full_until: u64,
    /// Until this time, its view is up to 1.5 s old.
    pub(crate) lags_until: u64,
    /// Until this time, its monotonic clock is so slow that it trusts an expired lease.
    pub(crate) slow_clock_until: u64,
}

pub(crate) struct HostProcess {
    pub(crate) id: u64,
    pub(crate) paused_until: u64,
    pub(crate) draining_since: Option<u64>,
    pub(crate) parts: [PartRunner; PARTS.len()],
    /// The index of its view in the history of the store. The first view comes from a linearizable read.
    view: Option<usize>,
    /// The lease, and when the process sent its last successful renewal.
    lease: Option<(FencingToken, u64)>,
    next_renewal: u64,
    tasks: BTreeMap<Text, MigrationTask>,
    leadership: Option<ControllerRun>,
}

/// The controller of a process that believes it leads the cluster.
struct ControllerRun {
    controller: Controller,
    planned_view: usize,
    planned_at: u64,
}

/// What a process knows during one turn.
struct HostTurn<'a> {
    env: &'a mut SimEnvironment,
    host: usize,
    id: Text,
    snapshot: &'a StoreSnapshot,
    lease: Option<FencingToken>,
    is_draining: bool,
    is_disk_full: bool,
}

impl SimHost {
    pub(crate) fn start(&mut self, host: usize, env: &mut SimEnvironment) {
        let id = env.next_id();
        self.process = Some(HostProcess {
            id,
            paused_until: 0,
            draining_since: None,
            parts: std::array::from_fn(|part| PartRunner::new(host, part)),
            view: None,
            lease: None,
            next_renewal: 0,
            tasks: BTreeMap::new(),
            leadership: None,
        });
        env.network.inboxes[host] = Some(Vec::new());
        env.schedule(1, 50, WorldEvent::Turn { host, process: id });
    }

    /// Ends the process. Each log keeps a random share of its unsynced tail.
    pub(crate) fn kill(&mut self, host: usize, env: &mut SimEnvironment) {
        self.process = None;
        env.network.inboxes[host] = None;
        for copy in &mut self.copies {
            let length = env.rng.between(copy.synced as u64, copy.log.len() as u64) as usize;
            if length < copy.log.len() {
                env.count("unsynced tails lost");
            }
            copy.truncate(length);
        }
    }

    pub(crate) fn is_responsive(&self, now: u64) -> bool {
        self.process.as_ref().is_some_and(|process| process.paused_until <= now)
    }

    pub(crate) fn snapshot(&self, env: &SimEnvironment) -> Option<Rc<StoreSnapshot>> {
        Some(Rc::clone(&env.store.history[self.process.as_ref()?.view?]))
    }

    pub(crate) fn take_turn(&mut self, host: usize, env: &mut SimEnvironment) {
        let Some(process) = self.process.as_mut().filter(|process| process.paused_until <= env.now) else {
            return;
        };
        let lag = if env.now < self.lags_until { env.rng.between(500, 1_500) } else { env.rng.below(20) };
        let Some(view) = process.refresh_view(host, lag, env) else { return };
        let snapshot = Rc::clone(&env.store.history[view]);
        let inbox = env.network.inboxes[host].replace(Vec::new()).unwrap_or_default();
        let ttl = if env.now < self.slow_clock_until { 3 * LEASE_TTL } else { LEASE_TTL };
        let mut turn = HostTurn {
            host,
            id: host_id(host),
            snapshot: &snapshot,
            lease: process.lease.filter(|(_, sent_at)| env.now < sent_at + ttl).map(|(token, _)| token),
            is_draining: process.draining_since.is_some(),
            is_disk_full: env.now < self.disk_full_until,
            env,
        };
        for message in inbox {
            match message {
                HostMessage::Lease { token, sent_at } => process.lease = Some((token, sent_at)),
                HostMessage::Input { part, records } => process.parts[part].receive_input(records),
                HostMessage::Session { from, part, session, message } => {
                    process.parts[part].receive(from, session, message, &mut self.copies[part], &mut turn);
                }
            }
        }
        // The data moves before the decisions, so a replaced owner works once more with what it knew before.
        for (part, copy) in process.parts.iter_mut().zip(&mut self.copies) {
            part.move_data(copy, &mut turn);
            part.decide(copy, &mut turn);
        }
        mover::run_migrations(&mut process.tasks, &mut process.parts, &self.copies, &mut turn);
        process.run_controller(view, &mut turn);
        process.renew_lease(&mut turn);
        let Some(since) = process.draining_since else { return };
        let mut is_drained = true;
        for (part, copy) in process.parts.iter_mut().zip(&self.copies) {
            is_drained &= part.drain(copy, &mut turn);
        }
        if is_drained || env.now >= since + DRAIN_TIMEOUT {
            env.log(format_args!("h{host} exits"));
            if env.has_quorum(host) {
                env.store.revoke(host);
            }
            self.kill(host, env);
        }
    }
}

impl HostProcess {
    fn refresh_view(&mut self, host: usize, lag: u64, env: &SimEnvironment) -> Option<usize> {
        let history = &env.store.history;
        match &mut self.view {
            None => self.view = env.has_quorum(host).then(|| history.len() - 1),
            Some(view) if env.store.leader.is_some_and(|leader| env.network.reaches(leader, host)) => {
                while history.get(*view + 1).is_some_and(|next| next.at + lag <= env.now) {
                    *view += 1;
                }
            }
            Some(_) => {}
        }
        self.view
    }

    fn renew_lease(&mut self, turn: &mut HostTurn<'_>) {
        let env = &mut *turn.env;
        let host = turn.host;
        if env.now >= self.next_renewal && turn.snapshot.view.needs_leases() && env.has_quorum(host) {
            self.next_renewal = env.now + if turn.lease.is_some() { LEASE_TTL / 4 } else { 150 };
            let held = self.lease.map(|(token, _)| token);
            env.schedule(1, 15, WorldEvent::Renewal { host, process: self.id, held, sent_at: env.now });
        }
    }

    fn run_controller(&mut self, view: usize, turn: &mut HostTurn<'_>) {
        let env = &mut *turn.env;
        let host = turn.host;
        let was_leader = self.leadership.is_some();
        if env.store.leader == Some(host) && !was_leader {
            let mut settings = ControllerSettings::default();
            settings.hold = Duration::from_secs(1);
            settings.cooldown = Duration::from_secs(2);
            settings.rebalances = env.scenario.preferred.is_some();
            let controller = Controller::new(settings);
            self.leadership = Some(ControllerRun { controller, planned_view: usize::MAX, planned_at: 0 });
        }
        let Some(run) = &mut self.leadership else { return };
        // A busy leader sees several changes at once. Planning is also what takes most of a world's time.
        let interval = if run.planned_view == view { 1_000 } else { env.rng.between(200, 1_000) };
        if run.planned_view == usize::MAX || env.now >= run.planned_at + interval {
            run.planned_view = view;
            run.planned_at = env.now;
            let now = Monotonic::from_nanos(env.now * 1_000_000);
            for change in run.controller.plan(&turn.snapshot.view, now, env.wall_time(host)) {
                if view + 1 < env.store.history.len() {
                    env.count("controller writes from a stale view");
                }
                env.write(host, &turn.snapshot.view, change);
            }
        }
        // A deposed leader plans until it hears from its successor, and once more then.
        if env.store.leader != Some(host) && env.has_quorum(host) {
            self.leadership = None;
        }
    }
}
