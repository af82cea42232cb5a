//! The faults of hosts, disks and clocks.

use bytes::Bytes;
use kailash_sync::{Applied, Record};

use super::{
    oracle::{Knowledge, Operations},
    world::{HOSTS, Verdict, World},
};
use crate::site::YEAR_MILLIS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Loss,
    Duplication,
    LongDelay,
    Corruption,
    Partition,
    Crash,
    CrashBeforeStoring,
    CrashAfterStoring,
    Snapshot,
    FullDisk,
    Restore,
    RestoreInMidRound,
    ClockAhead,
    ClockBehind,
}

pub(super) const FAULTS: [Fault; 14] = [
    Fault::Loss,
    Fault::Duplication,
    Fault::LongDelay,
    Fault::Corruption,
    Fault::Partition,
    Fault::Crash,
    Fault::CrashBeforeStoring,
    Fault::CrashAfterStoring,
    Fault::Snapshot,
    Fault::FullDisk,
    Fault::Restore,
    Fault::RestoreInMidRound,
    Fault::ClockAhead,
    Fault::ClockBehind,
];

/// A deliberate misuse of the engine, which the oracle must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostDefect {
    /// Applies and acknowledges a record that the disk has refused.
    IgnoresFullDisk,
    /// Resolves a conflict without showing it to the client.
    ResolvesUnseen,
    /// Serves a causal read without asking whether it has the causes.
    SkipsCausalCheck,
}

#[derive(Clone, Default)]
pub(super) struct Backup {
    records: Vec<Bytes>,
    known: Knowledge,
    written: Operations,
}

impl World {
    /// Decides whether `fault` happens now, with a probability of `per_mille`, and counts it.
    pub(super) fn strikes(&mut self, fault: Fault, per_mille: u64) -> bool {
        let strikes = self.faults.contains(&fault) && self.rng.below(1000) < per_mille;
        if strikes {
            self.count(format!("{fault:?}"), 1);
        }
        strikes
    }

    pub(super) fn inject_fault(&mut self, index: usize) -> Verdict {
        if self.rng.chance(8) {
            let host = &mut self.hosts[index];
            let backup =
                Backup { records: host.site.records.clone(), known: host.known, written: host.written };
            host.backups.push(backup);
        }
        if self.strikes(Fault::Partition, 15) {
            let side = self.rng.seed();
            let ticks = self.rng.between(10, 80);
            self.network.partition = (side, self.tick + ticks);
        }
        if self.strikes(Fault::Snapshot, 30) {
            self.hosts[index].site.compact();
        }
        // This fault is counted when it refuses a record.
        if self.faults.contains(&Fault::FullDisk) && self.rng.chance(1) {
            self.hosts[index].full_until = self.tick + self.rng.between(5, 40);
        }
        for (fault, offset) in [(Fault::ClockAhead, YEAR_MILLIS), (Fault::ClockBehind, -YEAR_MILLIS)] {
            if self.strikes(fault, 10) {
                self.log(format!("{}: {fault:?}", HOSTS[index]));
                self.hosts[index].site.now_millis += offset;
            }
        }
        if self.strikes(Fault::Crash, 30) {
            self.restart(index)?;
        }
        if self.strikes(Fault::Restore, 8) {
            self.restore(index)?;
        }
        Ok(())
    }

    /// Restarts a host between two records, which must change nothing.
    pub(super) fn restart(&mut self, index: usize) -> Verdict {
        self.log(format!("{} restarts", HOSTS[index]));
        let site = &mut self.hosts[index].site;
        let digest = site.replica.digest();
        let head = site.replica.head();
        let merged = site.replica.merged().clone();
        site.restart();
        let is_same =
            (digest, head, &merged) == (site.replica.digest(), site.replica.head(), site.replica.merged());
        self.observe(index)?;
        if is_same { Ok(()) } else { Err(format!("a restart has changed {}", HOSTS[index])) }
    }

    /// Replaces the disk of a host with any of its backups. The first one is empty.
    pub(super) fn restore(&mut self, index: usize) -> Verdict {
        let chosen = self.rng.below(self.hosts[index].backups.len() as u64) as usize;
        if self.folds() && !self.notices_restores {
            self.hosts[index].backups.truncate(chosen + 1);
            self.network.lose_replies_of(index);
        }
        let host = &mut self.hosts[index];
        let Backup { records, known, written } = host.backups[chosen].clone();
        self.was_restored = true;
        self.forgotten |= host.written & !written;
        host.known = known;
        host.written = written;
        host.site.restore(records);
        host.site.commit(host.site.replica.start_line().filter(|_| self.notices_restores));
        self.log(format!("{} is restored to {:x}", HOSTS[index], known.complete));
        self.observe(index)
    }

    /// Stores and applies a record, unless a fault prevents that. Returns `None` if it is not on the disk. After a crash,
    /// the record is there but its effect is not reported.
    pub(super) fn commit(&mut self, index: usize, record: Record) -> Option<Applied> {
        if !record.needs_storage() {
            return Some(self.hosts[index].site.replica.apply(record));
        }
        if self.tick < self.hosts[index].full_until {
            self.count("FullDisk", 1);
            let is_applied = self.defect == Some(HostDefect::IgnoresFullDisk);
            return is_applied.then(|| self.hosts[index].site.replica.apply(record));
        }
        if self.strikes(Fault::CrashBeforeStoring, 15) {
            self.hosts[index].site.restart();
            return None;
        }
        self.hosts[index].site.store(&record);
        if self.strikes(Fault::CrashAfterStoring, 15) {
            self.hosts[index].site.restart();
            return Some(Applied::default());
        }
        Some(self.hosts[index].site.replica.apply(record))
    }

    /// Stops all faults, and delivers the delayed messages without answering them.
    pub(super) fn end_faults(&mut self) -> Verdict {
        self.faults.clear();
        self.hosts.iter_mut().for_each(|host| host.full_until = 0);
        self.flush_network()
    }
}
