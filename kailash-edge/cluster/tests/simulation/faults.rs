//! Fault kinds, and their scheduling, injection and repair.

use std::sync::atomic::Ordering;

use crate::{net::NetworkConditions, world::World};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A process is killed.
    Kill,
    /// A host loses power.
    PowerLoss,
    /// A host loses power during a write.
    PowerLossInWrite,
    /// All hosts lose power at once.
    PowerLossOfAll,
    /// A host, often the leader, is partitioned in both directions.
    Isolation,
    /// Two halves cannot reach each other.
    Split,
    /// A host can send but not receive.
    InboundBlocked,
    /// A host can receive but not send.
    OutboundBlocked,
    /// Two halves cannot reach each other, but both reach one host.
    Bridge,
    /// Connections break.
    Resets,
    /// Segments are lost and retransmitted.
    Loss,
    /// Network latency is high.
    SlowNetwork,
    /// A process, often the leader, is paused while time passes.
    Pause,
    /// Disk writes are slow.
    SlowDisk,
    /// A disk is full for a while.
    FullDisk,
    /// Syncs fail: the member stops, and restarts when the disk is repaired.
    BrokenDisk,
    /// The wall clock of a host jumps by up to an hour.
    ClockJump,
    /// A host joins.
    Join,
    /// A member is removed.
    Leave,
    /// Leadership is transferred twice in quick succession.
    LeadershipTransfer,
    /// A process is killed between a write and its sync.
    KillInWrite,
    /// Writing the log takes longer than an election.
    StalledDisk,
}

pub(crate) const ALL: [Fault; 22] = [
    Fault::Kill,
    Fault::PowerLoss,
    Fault::PowerLossInWrite,
    Fault::PowerLossOfAll,
    Fault::Isolation,
    Fault::Split,
    Fault::InboundBlocked,
    Fault::OutboundBlocked,
    Fault::Bridge,
    Fault::Resets,
    Fault::Loss,
    Fault::SlowNetwork,
    Fault::Pause,
    Fault::SlowDisk,
    Fault::FullDisk,
    Fault::BrokenDisk,
    Fault::ClockJump,
    Fault::Join,
    Fault::Leave,
    Fault::LeadershipTransfer,
    Fault::KillInWrite,
    Fault::StalledDisk,
];

/// The active faults with their end times, and the time of the next fault.
#[derive(Default)]
pub(crate) struct FaultSchedule {
    next_at: u64,
    active: Vec<(u64, Fault, usize)>,
}

impl FaultSchedule {
    /// Returns whether `host` has an active `BrokenDisk` fault.
    pub(crate) fn is_disk_broken(&self, host: usize) -> bool {
        self.active.iter().any(|(_, fault, at)| *at == host && matches!(fault, Fault::BrokenDisk))
    }
}

impl World {
    /// Schedules the restart of `host` after a crash during a write.
    pub(crate) fn schedule_restart(&mut self, host: usize) {
        let (min, max) = self.scenario.fault_duration;
        let until = self.now + self.rng.between(min, max);
        self.faults.active.push((until, Fault::PowerLossInWrite, host));
    }

    /// Repairs expired faults, and injects the next fault when it is due.
    pub(crate) fn step_faults(&mut self) {
        let mut faults = std::mem::take(&mut self.faults);
        let expired: Vec<_> = faults.active.extract_if(.., |(until, ..)| *until <= self.now).collect();
        self.faults = faults;
        for (_, fault, host) in expired {
            self.trace.log(self.now, format_args!("{fault:?} of host {host} ended"));
            self.undo(fault, host);
        }
        if self.faults.next_at > self.now {
            return;
        }
        let (min, max) = self.scenario.fault_interval;
        self.faults.next_at = self.now + self.rng.between(min, max);
        let Some(fault) = self.rng.choose(&self.scenario.faults) else { return };
        let (min, max) = self.scenario.fault_duration;
        let until = self.now + self.rng.between(min, max);
        if let Some(host) = self.inject(fault) {
            self.trace.log(self.now, format_args!("{fault:?} of host {host} until {until}"));
            // These two are counted when the crash happens.
            if !matches!(fault, Fault::PowerLossInWrite | Fault::KillInWrite) {
                self.coverage.add(name(fault), 1);
                self.faults.active.push((until, fault, host));
            }
        }
    }

    /// Ends all faults.
    pub(crate) fn heal_all(&mut self) {
        for (_, fault, host) in std::mem::take(&mut self.faults.active) {
            self.undo(fault, host);
        }
        self.net.block(Vec::new());
        self.net.set_conditions(self.scenario.network);
        for host in 0..self.hosts.len() {
            self.undo(Fault::FullDisk, host);
            self.undo(Fault::Pause, host);
            if let Some(process) = &self.hosts[host].process {
                process.disk.cancel_crash();
            }
            self.restart(host);
        }
    }

    /// Injects a fault. Returns the affected host, or `None` if the fault is not possible now.
    fn inject(&mut self, fault: Fault) -> Option<usize> {
        let up: Vec<usize> = self.running_hosts();
        let members: Vec<usize> = self.hosts_in_use();
        let any = self.rng.choose(&up)?;
        let target = match self.leader() {
            Some(leader) if self.rng.chance(60) => leader,
            _ => any,
        };
        if is_partition(fault) && self.faults.active.iter().any(|(_, other, _)| is_partition(*other)) {
            return None;
        }
        match fault {
            Fault::Kill => self.kill(target, None),
            Fault::PowerLoss => {
                let seed = self.rng.seed();
                self.kill(target, Some(seed));
            }
            Fault::PowerLossOfAll => {
                for host in up {
                    let seed = self.rng.seed();
                    self.kill(host, Some(seed));
                }
            }
            Fault::PowerLossInWrite => {
                let operations = self.rng.below(40);
                self.hosts[any].process.as_ref()?.disk.power_off_after(operations);
            }
            Fault::KillInWrite => {
                let operations = self.rng.below(40);
                self.hosts[any].process.as_ref()?.disk.kill_after(operations);
            }
            Fault::StalledDisk => {
                let delay = self.rng.between(1_000, 3_000);
                self.hosts[target].process.as_ref()?.disk.set_delay(delay);
            }
            Fault::Isolation => self.block(|a, b| (a == target) != (b == target)),
            Fault::InboundBlocked => self.block(|_, b| b == target),
            Fault::OutboundBlocked => self.block(|a, _| a == target),
            Fault::Split | Fault::Bridge => {
                let mut sides = members;
                self.rng.shuffle(&mut sides);
                let half = sides.split_off(sides.len() / 2);
                let bridge = half.first().copied().filter(|_| fault == Fault::Bridge);
                self.block(|a, b| {
                    half.contains(&a) != half.contains(&b) && bridge != Some(a) && bridge != Some(b)
                });
            }
            Fault::Resets => {
                let percent = self.rng.between(10, 100);
                self.net.reset(percent);
            }
            Fault::Loss => {
                let loss = self.rng.between(1, 30);
                self.net.set_conditions(NetworkConditions { loss, ..self.scenario.network });
            }
            Fault::SlowNetwork => {
                let delay = self.rng.between(20, 250);
                self.net.set_conditions(NetworkConditions { delay, jitter: delay / 2, loss: 0 });
            }
            Fault::Pause => self.hosts[target].paused = true,
            Fault::SlowDisk => {
                let delay = self.rng.between(20, 400);
                self.hosts[target].process.as_ref()?.disk.set_delay(delay);
            }
            Fault::FullDisk => {
                let free_bytes = usize::try_from(self.rng.below(3_000)).unwrap_or(0);
                self.limit_disk(target, free_bytes);
            }
            Fault::BrokenDisk => self.hosts[any].set_disk_broken(true),
            Fault::ClockJump => {
                let offset = i64::try_from(self.rng.below(7_200_000)).unwrap_or(0) - 3_600_000;
                self.hosts[any].clock_offset.store(offset, Ordering::SeqCst);
            }
            Fault::Join => return self.join(),
            Fault::Leave => return self.leave(),
            Fault::LeadershipTransfer => self.transfer_leadership(any),
        }
        Some(if targets_any_host(fault) { any } else { target })
    }

    fn undo(&mut self, fault: Fault, host: usize) {
        match fault {
            Fault::Kill | Fault::PowerLoss | Fault::PowerLossInWrite | Fault::KillInWrite => {
                self.restart(host);
            }
            Fault::PowerLossOfAll => (0..self.hosts.len()).for_each(|host| self.restart(host)),
            Fault::Isolation
            | Fault::Split
            | Fault::InboundBlocked
            | Fault::OutboundBlocked
            | Fault::Bridge => {
                self.net.block(Vec::new());
            }
            Fault::Loss | Fault::SlowNetwork => self.net.set_conditions(self.scenario.network),
            Fault::Pause => self.hosts[host].paused = false,
            Fault::SlowDisk | Fault::StalledDisk => {
                if let Some(process) = &self.hosts[host].process {
                    process.disk.set_delay(self.scenario.disk_delay);
                }
            }
            Fault::FullDisk => self.hosts[host].storage.set_capacity(None),
            Fault::BrokenDisk => {
                self.hosts[host].set_disk_broken(false);
                // The state of its writes is unknown, so drop the unsynced data with the process.
                let seed = self.rng.seed();
                self.kill(host, Some(seed));
                self.restart(host);
            }
            Fault::LeadershipTransfer => self.transfer_leadership(host),
            Fault::Resets | Fault::ClockJump | Fault::Join | Fault::Leave => {}
        }
    }

    /// Requests a leadership transfer through `host`, and ignores the result.
    fn transfer_leadership(&self, host: usize) {
        drop(self.hosts[host].spawn(|coordinator| async move { coordinator.step_down().await }));
    }

    fn block(&mut self, blocked: impl Fn(usize, usize) -> bool) {
        let hosts = 0..self.hosts.len();
        let links = hosts.clone().flat_map(|a| hosts.clone().map(move |b| (a, b)));
        self.net.block(links.filter(|(a, b)| a != b && blocked(*a, *b)).collect());
    }
}

/// Returns whether a fault blocks network links. Only one such fault is active at a time.
fn is_partition(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::Isolation | Fault::Split | Fault::InboundBlocked | Fault::OutboundBlocked | Fault::Bridge
    )
}

/// Returns whether a fault picks its host uniformly, without favoring the leader.
fn targets_any_host(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::PowerLossInWrite
            | Fault::KillInWrite
            | Fault::BrokenDisk
            | Fault::ClockJump
            | Fault::LeadershipTransfer
    )
}

/// Returns the counter name of a fault.
pub(crate) fn name(fault: Fault) -> &'static str {
    match fault {
        Fault::Kill => "fault: process killed",
        Fault::PowerLoss => "fault: power lost",
        Fault::PowerLossInWrite => "fault: power lost while writing",
        Fault::PowerLossOfAll => "fault: power of all lost",
        Fault::Isolation => "fault: host isolated",
        Fault::Split => "fault: network split",
        Fault::InboundBlocked => "fault: inbound traffic blocked",
        Fault::OutboundBlocked => "fault: outbound traffic blocked",
        Fault::Bridge => "fault: network with a bridge",
        Fault::Resets => "fault: connections broken",
        Fault::Loss => "fault: segments lost",
        Fault::SlowNetwork => "fault: slow network",
        Fault::Pause => "fault: process paused",
        Fault::SlowDisk => "fault: slow disk",
        Fault::FullDisk => "fault: full disk",
        Fault::BrokenDisk => "fault: broken disk",
        Fault::ClockJump => "fault: wall clock jump",
        Fault::Join => "fault: host joins",
        Fault::Leave => "fault: member removed",
        Fault::LeadershipTransfer => "fault: leadership transferred",
        Fault::KillInWrite => "fault: process killed while writing",
        Fault::StalledDisk => "fault: stalled disk",
    }
}
