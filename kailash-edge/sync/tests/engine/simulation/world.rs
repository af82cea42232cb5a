//! A world: its hosts, its virtual time, and the checks while it runs and at its end.

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use kailash_sync::{ConflictStrategy, MergeType};

use super::{
    faults::{Backup, FAULTS, Fault, HostDefect},
    network::Network,
    oracle::{Knowledge, Operations, Oracle, Reading, each},
};
use crate::{
    rng::SimRng,
    site::{MERGE_TYPES, Site, settings},
};

pub(super) const HOSTS: [&str; 5] = ["a", "b", "c", "d", "e"];
pub(super) const KEYS: [&str; 3] = ["k0", "k1", "k2"];
pub(super) const STRATEGIES: [ConflictStrategy; 3] =
    [ConflictStrategy::LatestWins, ConflictStrategy::LocalWins, ConflictStrategy::RemoteWins];

/// The number of ticks with writes and faults.
const TICKS: u64 = 140;
const TICK_MILLIS: i64 = 10;

pub(super) type Coverage = BTreeMap<Cow<'static, str>, u64>;

/// The description of a violation, if there is one.
pub(super) type Verdict = Result<(), String>;

pub(super) struct SimHost {
    pub(super) site: Site,
    pub(super) known: Knowledge,
    /// The values that this host has written, as far as its disk remembers.
    pub(super) written: Operations,
    pub(super) backups: Vec<Backup>,
    pub(super) full_until: u64,
    /// What each key read as after the last change.
    pub(super) readings: Vec<Reading>,
}

pub(super) struct World {
    pub(super) rng: SimRng,
    pub(super) tick: u64,
    pub(super) hosts: Vec<SimHost>,
    pub(super) network: Network,
    pub(super) oracle: Oracle,
    /// The kinds of fault that may still happen. Each world has only some, so that none hides another.
    pub(super) faults: Vec<Fault>,
    pub(super) defect: Option<HostDefect>,
    /// The stored operations that a restore has removed from the disk of their author.
    pub(super) forgotten: Operations,
    pub(super) was_restored: bool,
    /// Whether a restored host knows that it was restored.
    pub(super) notices_restores: bool,
    /// Whether the hosts collect garbage.
    pub(super) collects: bool,
    /// The tick until which the first host has a release that does not.
    pub(super) upgrade_at: u64,
    pub(super) coverage: Coverage,
    pub(super) trace: Vec<String>,
    prints_trace: bool,
}

impl World {
    pub(super) fn new(seed: u64, defect: Option<HostDefect>) -> Self {
        let mut rng = SimRng::new(seed);
        let merge = MERGE_TYPES[(seed % 6) as usize];
        let strategy = STRATEGIES[(seed / 6 % 3) as usize];
        let replicas = rng.between(2, 5) as usize;
        let keys = rng.between(1, 3) as usize;
        let hosts = HOSTS[..replicas].iter().map(|host| {
            let mut settings = settings(host, merge);
            settings.strategy = strategy;
            settings.home = HOSTS[0].into();
            settings.min_garbage = 1;
            settings.max_absence = Duration::from_millis(rng.between(20, 400));
            let mut site = Site::starting_at(settings, rng.seed());
            site.now_millis += rng.below(500) as i64;
            SimHost {
                site,
                known: Knowledge::default(),
                written: 0,
                backups: vec![Backup::default()],
                full_until: 0,
                readings: vec![Reading { entry: None, conflict: None }; keys],
            }
        });
        let worlds = [format!("worlds of {merge:?}, {strategy:?}"), format!("worlds of {replicas} replicas")];
        Self {
            hosts: hosts.collect(),
            faults: FAULTS.into_iter().filter(|_| rng.chance(60)).collect(),
            was_restored: false,
            notices_restores: seed.count_ones().is_multiple_of(2),
            collects: rng.chance(60),
            upgrade_at: if rng.chance(15) { rng.below(TICKS) } else { 0 },
            rng,
            tick: 0,
            network: Network::default(),
            oracle: Oracle { merge, operations: Vec::new() },
            defect,
            forgotten: 0,
            trace: worlds.to_vec(),
            coverage: worlds.into_iter().map(|name| (name.into(), 1)).collect(),
            prints_trace: std::env::var_os("KAILASH_TRACE").is_some(),
        }
    }

    pub(super) fn run(&mut self) -> Verdict {
        while self.tick < TICKS {
            self.tick += 1;
            self.hosts.iter_mut().for_each(|host| host.site.now_millis += TICK_MILLIS);
            let host = self.any_host();
            self.inject_fault(host)?;
            if self.rng.chance(35) {
                let host = self.any_host();
                self.write(host)?;
            }
            let requester = self.any_host();
            let peer = self.any_host();
            if requester != peer && self.rng.chance(60) {
                self.send_pull(requester, peer);
            }
            self.deliver_until(self.tick)?;
            if self.collects && self.rng.chance(50) {
                let is_careless = self.rng.chance(20);
                self.collect(host, is_careless)?;
            }
            if self.folds() && self.rng.chance(15) {
                self.restart(host)?;
            }
        }
        self.end_faults()?;
        self.log(format!("the last interval starts after tick {}", self.tick));
        self.sync_interval()?;
        self.check_end()?;
        if self.collects && self.rng.chance(30) {
            self.collect_all()?;
            self.check_end()?;
        }
        Ok(())
    }

    pub(super) fn sync_interval(&mut self) -> Verdict {
        (0..self.hosts.len()).for_each(|host| self.notify_peers(host));
        self.deliver_until(u64::MAX)
    }

    fn any_host(&mut self) -> usize {
        self.rng.below(self.hosts.len() as u64) as usize
    }

    pub(super) fn count(&mut self, name: impl Into<Cow<'static, str>>, count: u32) {
        *self.coverage.entry(name.into()).or_default() += u64::from(count);
    }

    pub(super) fn log(&mut self, line: String) {
        if self.prints_trace {
            println!("{:>5} {line}", self.tick);
        }
        self.trace.push(line);
    }

    /// Reads all keys of a host that has changed, and checks its ordinary and its causal reads.
    pub(super) fn observe(&mut self, index: usize) -> Verdict {
        let SimHost { site, known, readings, .. } = &mut self.hosts[index];
        let oracle = &self.oracle;
        let host = HOSTS[index];
        for (key, reading) in readings.iter_mut().enumerate() {
            *reading =
                Reading { entry: site.replica.get(KEYS[key]).unwrap(), conflict: site.conflict(KEYS[key]) };
            known.observed |= oracle.sources(key, reading, known.possible);
        }
        let check =
            |known| readings.iter().enumerate().try_for_each(|(key, it)| oracle.check(key, it, known));
        check(*known).map_err(|problem| format!("on {host}, {problem}"))?;

        let mut causes = Knowledge { possible: known.possible, ..Knowledge::default() };
        let mut refused = 0;
        for (key, reading) in readings.iter().enumerate() {
            if site.causal_token(KEYS[key]).is_some() || self.defect == Some(HostDefect::SkipsCausalCheck) {
                causes = causes.union(oracle.causes(key, reading, known.possible));
            } else {
                refused += 1;
            }
        }
        check(causes).map_err(|problem| format!("{host} shows an effect without its cause: {problem}"))?;
        let served = readings.len() as u32 - refused;
        self.count("causal reads", served);
        self.count("causal reads refused", refused);
        Ok(())
    }

    fn check_end(&mut self) -> Verdict {
        let surviving = self.hosts.iter().fold(Knowledge::default(), |all, host| all.union(host.known));
        for index in 0..self.hosts.len() {
            self.hosts[index].known = surviving;
            self.observe(index)?;
            self.restart(index)?;
            if self.collects {
                // A write that meets a forgotten deletion on one replica may get another version number there.
                let entries =
                    self.hosts[index].readings.iter_mut().filter_map(|reading| reading.entry.as_mut());
                entries.for_each(|entry| entry.version = 0);
            }
        }
        let first = &self.hosts[0];
        let digest = first.site.replica.digest();
        let conflicts = first.site.replica.conflicts("", 10).unwrap();
        if !conflicts.iter().eq(first.readings.iter().filter_map(|reading| reading.conflict.as_ref())) {
            return Err(format!("the list of conflicts is wrong: {conflicts:?}"));
        }
        for SimHost { site, readings, .. } in &self.hosts {
            if site.replica.digest() != digest || *readings != first.readings {
                return Err(format!(
                    "{} has not converged: {readings:?}, not {:?}",
                    site.host(),
                    first.readings
                ));
            }
            if self.forgotten == 0 && KEYS.iter().any(|key| site.causal_token(key).is_none()) {
                return Err(format!("{} still refuses a causal read", site.host()));
            }
        }
        let missing = first.readings.iter().filter(|reading| reading.entry.is_none()).count();
        if self.oracle.merge == MergeType::Counter && self.forgotten == 0 {
            self.check_sums(surviving.complete)?;
        }
        self.count("conflicts at the end", conflicts.len() as u32);
        self.count("deleted entries at the end", missing as u32);
        let held = surviving.complete | surviving.observed;
        self.count("writes lost with a restored disk", (self.forgotten & !held).count_ones());
        self.count("writes that outlived a restore of their host", (self.forgotten & held).count_ones());
        Ok(())
    }

    /// Checks that each counter is the sum of the `stored` additions that no deletion has seen.
    fn check_sums(&self, stored: Operations) -> Verdict {
        let deleted = each(stored).fold(0, |all, id| all | self.oracle.operations[id].removes);
        for (key, reading) in self.hosts[0].readings.iter().enumerate() {
            let additions = self.oracle.select(stored & !deleted, |it| it.key == key && it.has_value);
            let sum = each(additions).map(super::oracle::amount).reduce(|sum, amount| sum + amount);
            if reading.entry.as_ref().and_then(|entry| entry.value.as_i64()) != sum {
                return Err(format!("counter {key} is not {sum:?}: {reading:?}"));
            }
        }
        Ok(())
    }
}
