//! A simulated world: hosts, network, clients and faults, advanced in 1 ms steps on one thread.

use kailash_cluster::coordination::{Consistency, raft::MemberId};
use kailash_core::Text;

use crate::{
    clients::ClientPool,
    coverage::CoverageCounters,
    faults::{self, Fault, FaultSchedule},
    host::{SimHost, SimProcess, TaskHandle, address},
    net::SimNetwork,
    oracle::{
        Violation, leases::LeaseOracle, logs::LogOracle, resource::FencedResource, watch::WatchOracle,
        writes::WriteOracle,
    },
    rng::SimRng,
    scenario::{Mutant, Scenario},
    trace::EventTrace,
};

/// Interval between invariant checks of the members.
const CHECK_INTERVAL_MS: u64 = 4;

/// The membership state of a host.
pub(crate) enum MembershipState {
    /// The host is requesting to join.
    Joining(Option<TaskHandle<kailash_core::Result<()>>>),
    Member,
    /// Another host is requesting its removal.
    Leaving(Option<TaskHandle<kailash_core::Result<()>>>),
    Removed,
}

/// The state of one simulation run.
pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) rng: SimRng,
    pub(crate) scenario: Scenario,
    pub(crate) net: SimNetwork,
    pub(crate) hosts: Vec<SimHost>,
    pub(crate) roles: Vec<MembershipState>,
    /// The member ID of each host.
    ids: Vec<MemberId>,
    pub(crate) faults: FaultSchedule,
    pub(crate) trace: EventTrace,
    pub(crate) coverage: CoverageCounters,
    pub(crate) logs: LogOracle,
    pub(crate) watchers: WatchOracle,
    pub(crate) writes: WriteOracle,
    pub(crate) leases: LeaseOracle,
    pub(crate) resource: FencedResource,
    /// A violation found where it could not be returned. The next tick reports it.
    deferred_violation: Option<Violation>,
}

impl World {
    pub(crate) fn new(seed: u64, scenario: Scenario) -> Self {
        let mut rng = SimRng::new(seed);
        let mut trace = EventTrace::new();
        trace.log(0, format_args!("{scenario:?}"));
        Self {
            now: 0,
            net: SimNetwork::new(rng.seed(), scenario.network),
            rng,
            hosts: Vec::new(),
            roles: Vec::new(),
            ids: Vec::new(),
            faults: FaultSchedule::default(),
            trace,
            coverage: CoverageCounters::default(),
            logs: LogOracle::default(),
            watchers: WatchOracle::default(),
            writes: WriteOracle::default(),
            leases: LeaseOracle::new(scenario.ttl),
            resource: FencedResource::new(scenario.mutant != Some(Mutant::TokensAreNotChecked)),
            scenario,
            deferred_violation: None,
        }
    }

    /// Returns the hosts that have a process, paused or not.
    pub(crate) fn running_hosts(&self) -> Vec<usize> {
        self.filter_hosts(|host, _| host.process.is_some())
    }

    /// Returns the running hosts that are members.
    pub(crate) fn serving_hosts(&self) -> Vec<usize> {
        self.filter_hosts(|host, role| {
            host.process.is_some() && matches!(role, MembershipState::Member | MembershipState::Leaving(_))
        })
    }

    /// Returns the hosts that are members or are joining.
    pub(crate) fn hosts_in_use(&self) -> Vec<usize> {
        self.filter_hosts(|_, role| !matches!(role, MembershipState::Removed))
    }

    fn filter_hosts(&self, filter_hosts: impl Fn(&SimHost, &MembershipState) -> bool) -> Vec<usize> {
        let all = self.hosts.iter().zip(&self.roles).enumerate();
        all.filter(|(_, (host, role))| filter_hosts(host, role)).map(|(index, _)| index).collect()
    }

    /// The host of the newest leader.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leader_term = |host: &&SimHost| {
            let metrics = host.coordinator()?.metrics();
            metrics.state.is_leader().then_some((metrics.current_term, host.number))
        };
        self.hosts.iter().filter_map(|host| leader_term(&host)).max().map(|(_, index)| index)
    }

    /// Adds a host that is not a member yet.
    pub(crate) fn add_host(&mut self) -> usize {
        let number = self.hosts.len();
        let drift = self.scenario.drift;
        let rate = 1000 - drift + self.rng.below(2 * drift + 1);
        self.hosts.push(SimHost::new(number, rate, self.scenario.profile.clone()));
        self.roles.push(MembershipState::Joining(None));
        self.ids.push(0);
        self.restart(number);
        number
    }

    /// Starts the process of a host that has none.
    pub(crate) fn restart(&mut self, host: usize) {
        if self.hosts[host].process.is_some() || matches!(self.roles[host], MembershipState::Removed) {
            return;
        }
        let seed = self.rng.seed();
        match self.hosts[host].start(&self.net, self.now, seed) {
            Ok(()) => {
                self.logs.restarted(host);
                self.watchers.restarted(&self.hosts[host]);
                if let Some(process) = &self.hosts[host].process {
                    process.disk.set_delay(self.scenario.disk_delay);
                    self.ids[host] = process.coordinator.member();
                }
                self.coverage.add("processes started", 1);
                self.trace.log(self.now, format_args!("host {host} runs"));
            }
            Err(error) => {
                self.trace.log(self.now, format_args!("host {host} cannot start: {error}"));
                // This is expected on a full or broken disk. The start is retried when the fault ends.
                if error.code() != "log.full"
                    && !(error.code() == "log.io" && self.hosts[host].is_disk_broken)
                {
                    self.deferred_violation = Some(format!("host {host} cannot start: {error}"));
                }
            }
        }
    }

    /// Kills the process of a host. With `power_loss_seed`, unsynced data is lost too.
    pub(crate) fn kill(&mut self, host: usize, power_loss_seed: Option<u64>) {
        self.hosts[host].kill(&self.net, power_loss_seed);
        if power_loss_seed.is_some() && self.scenario.mutant == Some(Mutant::DisksAreWiped) {
            self.hosts[host].wipe();
        }
    }

    /// Limits the free space on the disk of a host to `free_bytes`.
    pub(crate) fn limit_disk(&self, host: usize, free_bytes: usize) {
        let used = self.hosts[host].used_bytes();
        self.hosts[host].storage.set_capacity(Some(used + free_bytes));
    }

    /// Adds a host, unless the cluster is large enough or a membership change is in progress.
    pub(crate) fn join(&mut self) -> Option<usize> {
        let is_changing = self
            .roles
            .iter()
            .any(|role| matches!(role, MembershipState::Joining(_) | MembershipState::Leaving(_)));
        if is_changing || self.hosts_in_use().len() >= self.scenario.members + 2 || self.hosts.len() > 12 {
            return None;
        }
        Some(self.add_host())
    }

    /// Removes a member, unless too few remain or a membership change is in progress.
    pub(crate) fn leave(&mut self) -> Option<usize> {
        let is_changing = self
            .roles
            .iter()
            .any(|role| matches!(role, MembershipState::Joining(_) | MembershipState::Leaving(_)));
        let members = self.hosts_in_use();
        if is_changing || members.len() <= 3 {
            return None;
        }
        let host = self.rng.choose(&members)?;
        self.roles[host] = MembershipState::Leaving(None);
        Some(host)
    }

    /// Advances the world by one millisecond.
    pub(crate) fn tick(&mut self) -> Result<(), Violation> {
        self.now += 1;
        self.net.deliver(self.now);
        for host in &self.hosts {
            host.run_until(self.now);
        }
        for host in 0..self.hosts.len() {
            let Some(SimProcess { disk, .. }) = &self.hosts[host].process else { continue };
            if disk.vote_overtook() {
                return Err(format!("host {host} wrote a vote ahead of earlier entries"));
            }
            if disk.has_crashed() {
                let fault = if disk.is_kill() { Fault::KillInWrite } else { Fault::PowerLossInWrite };
                self.trace.log(self.now, format_args!("{fault:?} strikes host {host}"));
                self.coverage.add(faults::name(fault), 1);
                self.kill(host, (fault == Fault::PowerLossInWrite).then_some(0));
                self.schedule_restart(host);
            }
        }
        let changes = self.watchers.check(self.now)?;
        self.coverage.add("changes observed", changes);
        self.step_membership();
        let accesses = self.resource.process(self.now)?;
        self.coverage.add("accesses to the resource", accesses.accepted);
        self.coverage.add("accesses with an older token refused", accesses.rejected);
        if self.now.is_multiple_of(CHECK_INTERVAL_MS) {
            self.check_members()?;
        }
        let traffic = self.net.take_counters();
        self.trace.hash_numbers(&[
            self.now,
            changes,
            traffic.arrived,
            traffic.bytes,
            traffic.lost,
            traffic.held,
        ]);
        self.coverage.add("segments arrived", traffic.arrived);
        self.coverage.add("segments lost", traffic.lost);
        self.coverage.add("segments held back", traffic.held);
        self.coverage.add("connections reset", traffic.reset);
        self.deferred_violation.take().map_or(Ok(()), Err)
    }

    /// Checks the invariants of every member.
    fn check_members(&mut self) -> Result<(), Violation> {
        for host in &self.hosts {
            let Some(coordinator) = host.coordinator().filter(|_| !host.paused) else { continue };
            self.logs.check(self.now, host.number, coordinator)?;
            if let Err(fatal) = coordinator.metrics().running_state
                && !self.faults.is_disk_broken(host.number)
            {
                return Err(format!("host {} stopped with a fatal error: {fatal}", host.number));
            }
        }
        Ok(())
    }

    /// Advances pending joins and removals.
    fn step_membership(&mut self) {
        for host in 0..self.hosts.len() {
            let role = std::mem::replace(&mut self.roles[host], MembershipState::Removed);
            self.roles[host] = match role {
                MembershipState::Joining(None) => MembershipState::Joining(self.spawn_join(host)),
                MembershipState::Leaving(None) => MembershipState::Leaving(self.spawn_removal(host)),
                MembershipState::Joining(Some(task)) => match task.try_take() {
                    Some(Ok(())) => {
                        self.trace.log(self.now, format_args!("host {host} is a member"));
                        self.coverage.add("members joined", 1);
                        MembershipState::Member
                    }
                    None if !task.is_lost() => MembershipState::Joining(Some(task)),
                    _ => MembershipState::Joining(None),
                },
                MembershipState::Leaving(Some(task)) => match task.try_take() {
                    Some(Ok(())) => {
                        self.trace.log(self.now, format_args!("host {host} was removed"));
                        self.coverage.add("members left", 1);
                        self.kill(host, None);
                        MembershipState::Removed
                    }
                    None if !task.is_lost() => MembershipState::Leaving(Some(task)),
                    _ => MembershipState::Leaving(None),
                },
                role => role,
            };
        }
    }

    fn spawn_join(&mut self, host: usize) -> Option<TaskHandle<kailash_core::Result<()>>> {
        let mut seeds: Vec<Text> = self.serving_hosts().into_iter().map(address).collect();
        self.rng.shuffle(&mut seeds);
        if self.hosts.len() == 1 {
            return self.hosts[host].spawn(|coordinator| async move { coordinator.found().await.map(drop) });
        }
        self.hosts[host].spawn(|coordinator| async move { coordinator.join(&seeds, true).await.map(drop) })
    }

    fn spawn_removal(&mut self, host: usize) -> Option<TaskHandle<kailash_core::Result<()>>> {
        let others: Vec<usize> = self.serving_hosts().into_iter().filter(|other| *other != host).collect();
        let caller = self.rng.choose(&others)?;
        let id = self.ids[host];
        self.hosts[caller].spawn(move |coordinator| async move { coordinator.remove(id).await })
    }

    /// Returns whether no membership change is in progress.
    pub(crate) fn is_settled(&self) -> bool {
        self.roles.iter().all(|role| matches!(role, MembershipState::Member | MembershipState::Removed))
    }

    /// Advances time until `done` returns true, for at most `timeout` ms.
    pub(crate) fn wait(
        &mut self,
        timeout: u64,
        description: &str,
        mut done: impl FnMut(&mut Self) -> Result<bool, Violation>,
    ) -> Result<(), Violation> {
        let deadline = self.now + timeout;
        while !done(self)? {
            if self.now >= deadline {
                return Err(format!("{description}: not within {timeout} ms"));
            }
            self.tick()?;
        }
        Ok(())
    }

    /// Whether all members have the same state.
    pub(crate) fn has_converged(&mut self) -> Result<bool, Violation> {
        let mut indices = Vec::new();
        for host in self.serving_hosts() {
            if let Some(coordinator) = self.hosts[host].coordinator() {
                indices.push(self.logs.check_digest(host, coordinator)?);
            }
        }
        Ok(!indices.is_empty() && indices.iter().all(|index| *index == indices[0]))
    }

    /// Spawns a linearizable read of a list.
    pub(crate) fn spawn_list_read(
        &self,
        host: usize,
        key: &Text,
    ) -> Option<TaskHandle<kailash_core::Result<Vec<kailash_core::Value>>>> {
        let key = key.clone();
        self.hosts[host].spawn(move |coordinator| async move {
            let read = coordinator.get(&key, Consistency::Linearizable).await?;
            let value = read.value.map(|entry| entry.value.value()).transpose()?.unwrap_or_default();
            Ok(value.into_list().unwrap_or_default())
        })
    }
}

/// The outcome of a world.
pub(crate) struct WorldReport {
    pub(crate) coverage: CoverageCounters,
    pub(crate) hash: blake3::Hash,
    pub(crate) violation: Option<Violation>,
    pub(crate) trace_tail: String,
}

/// Runs the world of `seed` to completion.
pub(crate) fn run(seed: u64, scenario: Scenario) -> WorldReport {
    kailash_cluster::coordination::raft::with_seed(seed, || {
        let mut world = World::new(seed, scenario);
        let mut clients = ClientPool::new(world.scenario.clients);
        let result = world.run_phases(&mut clients);
        world.coverage.add("worlds", 1);
        world.coverage.add("snapshots made", world.logs.snapshots.0);
        world.coverage.add("logs purged", world.logs.snapshots.1);
        world.coverage.add("leaders elected", world.logs.leaders.len() as u64);
        world.coverage.add("milliseconds", world.now);
        WorldReport {
            hash: world.trace.hash(),
            violation: result.err(),
            trace_tail: world.trace.tail(),
            coverage: world.coverage,
        }
    })
}
