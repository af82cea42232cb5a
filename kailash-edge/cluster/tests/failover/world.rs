//! One simulation run: the event loop, elections, failure detection and the application of writes.

use kailash_cluster::orchestration::{Assignment, Migration, MigrationPhase, ViewChange};
use kailash_core::workflow::PlaceRules;

use crate::failover::{
    environment::{FailoverCoverage, SimEnvironment, WorldEvent},
    flow::{FLOW, PARTS, flow_spec},
    host::SimHost,
    network::HostMessage,
    oracle::check_recovery,
    rng::SimRng,
    scenario::{FAULTS_END, FailoverScenario, FaultPlan, HostDefect, host_id},
};

/// The time by which the cluster must have recovered.
const DEADLINE: u64 = FAULTS_END + 60_000;
/// The silence after which the failure detector declares a host offline.
const OFFLINE_TIMEOUT: u64 = 1_500;

pub(crate) struct FailoverWorld {
    pub(crate) env: SimEnvironment,
    pub(crate) hosts: Vec<SimHost>,
    /// When the leader last heard from each host.
    heard_at: Vec<u64>,
    unavailable: Vec<Option<&'static str>>,
}

pub(crate) struct WorldOutcome {
    pub(crate) violation: Option<String>,
    pub(crate) coverage: FailoverCoverage,
    pub(crate) trace_hash: blake3::Hash,
    pub(crate) trace_tail: String,
}

pub(crate) fn run(seed: u64, defect: Option<HostDefect>) -> WorldOutcome {
    let mut world = FailoverWorld::new(seed, defect);
    while world.env.oracle.violation.is_none() {
        let ((at, _), event) = world.env.queue.pop_first().expect("a periodic event");
        world.env.now = at;
        if world.handle(event) {
            break;
        }
    }
    let SimEnvironment { oracle, trace, mut coverage, .. } = world.env;
    coverage.insert("side effects repeated".into(), oracle.repeated_effects);
    let trace_tail = if oracle.violation.is_some() { trace.tail() } else { String::new() };
    WorldOutcome { violation: oracle.violation, coverage, trace_hash: trace.hash(), trace_tail }
}

impl FailoverWorld {
    fn new(seed: u64, defect: Option<HostDefect>) -> Self {
        let mut rng = SimRng::new(seed);
        let scenario = FailoverScenario::new(&mut rng, defect);
        let mut env = SimEnvironment::new(scenario.clone(), SimRng::new(rng.seed()));
        env.log(format_args!("{scenario:?}"));
        env.count(format!("worlds with faults: {:?}", scenario.faults));
        let mut rules = PlaceRules::default();
        rules.standbys = Some(scenario.standbys);
        rules.prefer.extend(scenario.preferred.map(host_id));
        let flow = ViewChange::Flow { name: FLOW.into(), expected: None, value: Some(flow_spec(&rules)) };
        env.store.compare_and_set(flow, 0);
        let mut hosts: Vec<_> = (0..scenario.hosts).map(|_| SimHost::default()).collect();
        for host in (0..scenario.hosts).filter(|host| scenario.previous_release != Some(*host)) {
            hosts[host].start(host, &mut env);
        }
        env.schedule(0, 0, WorldEvent::Membership);
        env.schedule(FAULTS_END, FAULTS_END, WorldEvent::Inspection);
        let mut world =
            Self { env, heard_at: vec![0; hosts.len()], unavailable: vec![None; hosts.len()], hosts };
        if scenario.faults != FaultPlan::LostTail {
            world.schedule_users();
        }
        for _ in 0..world.env.rng.between(1, 4) {
            world.schedule_fault(100, FAULTS_END - 500);
        }
        world
    }

    /// Returns whether the world has ended.
    fn handle(&mut self, event: WorldEvent) -> bool {
        let is_current = |host: &SimHost, id| host.process.as_ref().is_some_and(|process| process.id == id);
        let env = &mut self.env;
        match event {
            WorldEvent::Turn { host, process } if is_current(&self.hosts[host], process) => {
                let released = env.oracle.releases;
                self.hosts[host].take_turn(host, env);
                if env.oracle.releases != released {
                    env.oracle.check_copies(env.store.current(), &self.hosts);
                }
                env.schedule(20, 60, event);
            }
            WorldEvent::Turn { .. } => {}
            WorldEvent::Renewal { host, process, held, sent_at } => {
                let token = env.store.renew(host, held, env.now);
                if let Some((token, leader)) = token.zip(env.store.leader)
                    && is_current(&self.hosts[host], process)
                {
                    env.network.send(leader, host, HostMessage::Lease { token, sent_at });
                }
            }
            WorldEvent::Write { host, change, sent_at } => self.apply(host, *change, sent_at),
            WorldEvent::Membership => self.update_membership(),
            WorldEvent::Fault(fault) => self.inject(fault),
            WorldEvent::FaultEnd(end) => self.end_fault(end),
            WorldEvent::User(action) => self.act(action),
            WorldEvent::Inspection => match check_recovery(env, &self.hosts) {
                Ok(()) => return true,
                Err(problem) if env.now >= DEADLINE => env.oracle.fail(format!("no recovery: {problem}")),
                Err(_) => env.schedule(250, 250, event),
            },
        }
        false
    }

    fn update_membership(&mut self) {
        let env = &mut self.env;
        let hosts = &self.hosts;
        let now = env.now;
        let votes =
            |host: usize| hosts[host].is_responsive(now) || env.scenario.previous_release == Some(host);
        let hears = |leader: usize, host: usize| votes(host) && env.network.connects(leader, host);
        let can_lead = |leader: &usize| {
            let followers = (0..hosts.len()).filter(|host| hears(*leader, *host));
            hosts[*leader].is_responsive(now) && 2 * followers.count() > hosts.len()
        };
        if let Some(leader) = env.store.leader.filter(can_lead) {
            (0..hosts.len()).filter(|host| hears(leader, *host)).for_each(|host| self.heard_at[host] = now);
            for (index, host) in hosts.iter().enumerate() {
                if env.store.expire(index, now) {
                    env.log(format_args!("the lease of h{index} ends"));
                }
                let is_draining =
                    host.process.as_ref().is_some_and(|process| process.draining_since.is_some());
                let is_offline = now >= self.heard_at[index] + OFFLINE_TIMEOUT;
                let reason = is_offline.then_some("offline").or(is_draining.then_some("draining"));
                if std::mem::replace(&mut self.unavailable[index], reason) != reason {
                    env.log(format_args!("h{index} is {}", reason.unwrap_or("available")));
                    env.store.set_unavailable(index, reason, now);
                }
            }
        } else {
            let candidates: Vec<_> = (0..hosts.len()).filter(can_lead).collect();
            env.store.leader = env.rng.choose(&candidates).filter(|_| now == 0 || env.rng.chance(30));
            if let Some(leader) = env.store.leader {
                env.log(format_args!("h{leader} leads the cluster"));
                env.count("elections");
            }
        }
        env.schedule(100, 100, WorldEvent::Membership);
    }

    fn apply(&mut self, host: usize, change: ViewChange, sent_at: u64) {
        let before = self.env.store.current().clone();
        if !self.env.store.compare_and_set(change.clone(), self.env.now) {
            return self.env.count("writes that lost a race");
        }
        if self.env.has_timed_out(sent_at) {
            self.env.count("writes applied after their timeout");
        }
        match change {
            ViewChange::Part { id, value: Some(after), .. } => {
                let part = PARTS.iter().position(|name| id.part == *name).expect("a part of the flow");
                self.env.log(format_args!("h{host} writes {}: {}", id.part, describe(&after)));
                if let Some(before) = before.parts[part].as_ref().map(|record| &record.value) {
                    self.env.oracle.check_transition(part, before, &after);
                    if after.owner != before.owner && before.epoch > 0 && after.owner == host_id(host) {
                        self.env.count("takeovers");
                    }
                }
                self.env.oracle.check_copies(self.env.store.current(), &self.hosts);
            }
            ViewChange::Migration { id, value: Some(after), .. } => {
                let before = before.view.migrations.get(&id).map(|record| &*record.value);
                self.observe_migration(host, before, &after);
            }
            ViewChange::Flow { .. } => self.env.log(format_args!("h{host} deploys a new version")),
            other => self.env.log(format_args!("h{host} writes {other:?}")),
        }
    }

    /// Logs a change of a migration, and aims faults and commands at the phase that it has entered.
    fn observe_migration(&mut self, host: usize, before: Option<&Migration>, after: &Migration) {
        let Migration { id, request, control, finished, .. } = after;
        let phase = after.phase.as_str();
        let strategy = request.strategy.as_str();
        let code = after.failure.as_ref().map_or("", |failure| &failure.code);
        self.env.log(format_args!("h{host} writes {id}: {phase} {control:?} finished {finished} {code}"));
        if before.is_none() {
            let workloads: Vec<_> = request.workloads.iter().map(ToString::to_string).collect();
            let source = &request.source;
            let target = &request.target;
            let priority = request.priority;
            self.env.log(format_args!(
                "{id} is {strategy}, priority {priority}: {workloads:?} {source} -> {target}"
            ));
            if after.check_exclusive(&self.env.store.current().view).is_err() {
                self.env.count("second migrations of a node");
            }
            if after.cause.is_some() {
                self.env.count("migrations of the controller");
            }
        }
        if before.is_some_and(|before| before.phase == after.phase) {
            return;
        }
        if after.has_ended() {
            self.env.count(format!("{strategy} migrations {phase}"));
            self.env.count(format!("migrations ended with `{code}`"));
        } else {
            // Fewer migrations reach these phases, and they are short.
            let is_rare = matches!(after.phase, MigrationPhase::Cleanup | MigrationPhase::Rollback);
            if self.env.rng.chance(if is_rare { 70 } else { 28 }) {
                self.schedule_fault(0, if is_rare { 25 } else { 50 });
            }
        }
        self.schedule_command(id);
    }
}

fn describe(assignment: &Assignment) -> String {
    let Assignment { owner, epoch, standbys, version, running, .. } = assignment;
    let target = assignment.target.as_ref().map(|to| (&to.host, &to.migration, to.is_paused));
    format!("{owner} epoch {epoch} {standbys:?} version {version} running {running:?} target {target:?}")
}
