//! The faults, the hosts that they hit, and their ends.

use kailash_cluster::orchestration::{Assignment, Migration, ViewChange};

use crate::failover::{
    environment::WorldEvent,
    flow::{PARTS, part_id, part_of},
    scenario::{FAULTS_END, FaultPlan, host_index},
    world::FailoverWorld,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostFault {
    /// `kill -9`, with the loss of unsynced writes.
    Kill,
    Terminate,
    Pause,
    /// Cuts the host, and sometimes a second one, off from the rest.
    Partition,
    /// Cuts some links of the host in one direction.
    OneWayPartition,
    FullDisk,
    LostDisk,
    /// The host sees the store late, and the writes of all hosts may apply after their timeout.
    SlowStore,
    /// A partition during which the host trusts its lease for too long.
    SlowClock,
    PartFailure,
    /// A kill without a restart.
    HostLoss,
    LostTail,
}

/// The faults of [`FaultPlan::Mixed`].
pub(crate) const MIXED_FAULTS: [HostFault; 10] = [
    HostFault::Kill,
    HostFault::Terminate,
    HostFault::Pause,
    HostFault::Partition,
    HostFault::OneWayPartition,
    HostFault::FullDisk,
    HostFault::LostDisk,
    HostFault::SlowStore,
    HostFault::SlowClock,
    HostFault::PartFailure,
];

pub(crate) enum FaultEnd {
    Restart(usize),
    Reconnect(Vec<(usize, usize)>),
}

impl FailoverWorld {
    /// Schedules a fault of the world's plan after `min..=max` milliseconds.
    pub(crate) fn schedule_fault(&mut self, min: u64, max: u64) {
        let fault = match self.env.scenario.faults {
            FaultPlan::None => return,
            FaultPlan::HostLoss => HostFault::HostLoss,
            FaultPlan::LostTail => HostFault::LostTail,
            FaultPlan::Mixed if self.env.rng.chance(20) => HostFault::Kill,
            FaultPlan::Mixed => self.env.rng.choose(&MIXED_FAULTS).expect("a fault"),
        };
        self.env.schedule(min, max, WorldEvent::Fault(fault));
    }

    pub(crate) fn inject(&mut self, fault: HostFault) {
        let now = self.env.now;
        let snapshot = self.env.store.current().clone();
        let migration =
            snapshot.view.migrations.values().map(|record| &*record.value).find(|it| it.is_active());
        let (host, role) = match migration {
            Some(migration) if fault == HostFault::FullDisk && self.env.rng.chance(60) => {
                (host_index(&migration.request.target), "target")
            }
            _ => self.choose_victim(migration),
        };
        if now >= FAULTS_END || self.hosts[host].process.is_none() {
            return;
        }
        let longest = if self.env.rng.chance(40) { 600 } else { 4_500 };
        let duration = self.env.rng.between(50, longest).min(FAULTS_END - now);
        if self.hit(fault, host, duration) {
            self.env.log(format_args!("FAULT {fault:?} of h{host} for {duration} ms"));
            self.env.count(format!("{fault:?}"));
            if let Some(phase) = migration.map(|migration| migration.phase.as_str()) {
                self.env.count(format!("{fault:?} in {phase}"));
                self.env.count(format!("{fault:?} of the {role} in {phase}"));
            }
        }
    }

    pub(crate) fn end_fault(&mut self, end: FaultEnd) {
        match end {
            FaultEnd::Restart(host) if self.hosts[host].process.is_some() => {
                self.env.schedule(100, 100, WorldEvent::FaultEnd(end));
            }
            FaultEnd::Restart(host) => {
                self.env.log(format_args!("h{host} starts"));
                self.hosts[host].start(host, &mut self.env);
            }
            FaultEnd::Reconnect(links) => {
                links.into_iter().for_each(|(from, to)| self.env.network.cuts[from][to] -= 1);
            }
        }
    }

    fn choose_victim(&mut self, migration: Option<&Migration>) -> (usize, &'static str) {
        let snapshot = self.env.store.current();
        let mut victims = Vec::new();
        if let Some(request) = migration.map(|migration| &migration.request) {
            victims
                .extend([(host_index(&request.source), "source"), (host_index(&request.target), "target")]);
            let record = snapshot.parts[part_of(&request.workloads[0])].iter();
            let mut standbys = record.flat_map(|record| record.value.standbys.keys());
            let standby = standbys.find(|host| **host != request.source && **host != request.target);
            victims.extend(standby.map(|host| (host_index(host), "standby")));
        } else {
            let owners = snapshot.parts.iter().flatten().map(|record| host_index(&record.value.owner));
            victims.extend(owners.chain(0..self.hosts.len()).map(|host| (host, "host")));
        }
        self.env.rng.choose(&victims).expect("a host")
    }

    /// Applies a fault, and returns false if it is outside of what the cluster promises to survive.
    fn hit(&mut self, fault: HostFault, host: usize, duration: u64) -> bool {
        let now = self.env.now;
        let until = self.env.now + duration;
        let is_allowed = match fault {
            HostFault::LostDisk => self.can_spare(host) && !self.is_any_draining(),
            HostFault::HostLoss => self.can_spare(host) && self.hosts.iter().all(|host| !host.is_lost),
            // A hand-over gives up the old copy, so the new one must not be lost already.
            HostFault::Terminate => self.has_all_copies(),
            _ => true,
        };
        let victim = &mut self.hosts[host];
        let Some(process) = victim.process.as_mut().filter(|it| is_allowed && it.draining_since.is_none())
        else {
            return false;
        };
        match fault {
            HostFault::Kill | HostFault::LostDisk | HostFault::HostLoss => {
                victim.kill(host, &mut self.env);
                victim.is_lost = fault == HostFault::HostLoss;
                if fault == HostFault::LostDisk {
                    victim.copies = Default::default();
                }
            }
            HostFault::Terminate => process.draining_since = Some(now),
            HostFault::Pause => process.paused_until = until,
            HostFault::FullDisk => victim.disk_full_until = until,
            HostFault::SlowStore => {
                self.env.slow_writes_until = until;
                if self.env.rng.chance(50) {
                    victim.lags_until = until;
                }
            }
            HostFault::PartFailure => {
                let Some(part) = process.parts.iter_mut().find(|part| part.epoch().is_some()) else {
                    return false;
                };
                part.resign();
            }
            HostFault::SlowClock => {
                victim.slow_clock_until = until;
                self.partition(host, false, duration);
            }
            HostFault::Partition => self.partition(host, false, duration),
            HostFault::OneWayPartition => self.partition(host, true, duration),
            HostFault::LostTail => return self.lose_tail(host),
        }
        if matches!(fault, HostFault::Kill | HostFault::LostDisk | HostFault::Terminate) {
            self.env.schedule(duration, duration, WorldEvent::FaultEnd(FaultEnd::Restart(host)));
        }
        true
    }

    fn partition(&mut self, host: usize, is_one_way: bool, duration: u64) {
        let rng = &mut self.env.rng;
        let mut others: Vec<_> = (0..self.hosts.len()).filter(|other| *other != host).collect();
        rng.shuffle(&mut others);
        let links: Vec<_> = if is_one_way {
            others.truncate(rng.between(1, others.len() as u64) as usize);
            let is_outgoing = rng.chance(50);
            others.iter().map(|other| if is_outgoing { (host, *other) } else { (*other, host) }).collect()
        } else {
            let companion = if rng.chance(30) { others.pop() } else { None };
            let pairs = companion
                .into_iter()
                .chain([host])
                .flat_map(|one| others.iter().map(move |other| (one, *other)));
            pairs.flat_map(|(one, other)| [(one, other), (other, one)]).collect()
        };
        links.iter().for_each(|(from, to)| self.env.network.cuts[*from][*to] += 1);
        self.env.log(format_args!("links cut: {links:?}"));
        self.env.schedule(duration, duration, WorldEvent::FaultEnd(FaultEnd::Reconnect(links)));
    }

    /// Restarts a part of `host` without records that all its standbys know to be released.
    fn lose_tail(&mut self, host: usize) -> bool {
        let snapshot = self.env.store.current().clone();
        let is_intact = self.hosts.iter().flat_map(|host| &host.copies).all(|copy| !copy.is_damaged);
        let victim = snapshot.parts.iter().enumerate().find_map(|(part, record)| {
            let assignment = &record.as_ref()?.value;
            let standbys =
                assignment.standbys.keys().map(|id| self.hosts[host_index(id)].copies[part].released);
            let is_stable =
                assignment.running.is_some() && assignment.in_sync().eq(assignment.standbys.keys());
            let known = standbys.min().filter(|known| *known > 0 && is_stable && is_intact)?;
            (host_index(&assignment.owner) == host).then_some((part, known))
        });
        let Some((part, known)) = victim else { return false };
        let victim = &mut self.hosts[host];
        victim.process.as_mut().expect("a process").parts[part].resign();
        victim.copies[part].truncate(self.env.rng.below(known as u64) as usize);
        victim.copies[part].is_damaged = true;
        true
    }

    /// Returns the assignments of `part` that are stored, or that a write in flight may still store.
    fn possible_assignments(&self, part: usize) -> impl Iterator<Item = &Assignment> {
        let stored = self.env.store.current().parts[part].as_ref();
        let in_flight = self.env.queue.values().filter_map(move |event| {
            let WorldEvent::Write { change, .. } = event else { return None };
            let ViewChange::Part { id, expected, value } = &**change else { return None };
            value
                .as_ref()
                .filter(|_| *id == part_id(part) && *expected == stored.map(|record| record.revision))
        });
        stored.map(|record| &*record.value).into_iter().chain(in_flight)
    }

    /// Returns whether each part keeps a copy that may lead without `host`.
    fn can_spare(&self, host: usize) -> bool {
        let has_other_copy = |assignment: &Assignment| leading_hosts(assignment).any(|other| other != host);
        self.has_all_copies()
            && (0..PARTS.len()).all(|part| self.possible_assignments(part).all(has_other_copy))
    }

    /// Returns whether each part is placed, and each copy that may lead is complete.
    fn has_all_copies(&self) -> bool {
        (0..PARTS.len()).all(|part| {
            let mut hosts = self.possible_assignments(part).flat_map(leading_hosts).peekable();
            hosts.peek().is_some() && hosts.all(|host| self.hosts[host].copies[part].is_complete)
        })
    }

    fn is_any_draining(&self) -> bool {
        self.hosts.iter().flat_map(|host| &host.process).any(|process| process.draining_since.is_some())
    }
}

fn leading_hosts(assignment: &Assignment) -> impl Iterator<Item = usize> {
    assignment.in_sync().chain([&assignment.owner]).map(|id| host_index(id))
}
