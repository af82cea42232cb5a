//! The phases of a simulation: bootstrap, fault injection, recovery and final checks.

use kailash_cluster::{
    coordination::{
        Consistency,
        state::{Command, Expect},
    },
    testing::linearizability::{self, DEFAULT_MAX_STEPS},
};
use kailash_core::{Error, ErrorKind, Text, Value};

use crate::{
    clients::{ClientPool, encoded},
    oracle::Violation,
    world::World,
};

/// Minimum number of responses for a meaningful world.
const MIN_RESPONSES: u64 = 50;
/// Time limit for the cluster to start.
const BOOTSTRAP_TIMEOUT_MS: u64 = 20_000;
/// Time limit for pending operations to finish after the faults end.
const SETTLE_TIMEOUT_MS: u64 = 60_000;
/// Time limit for the cluster to respond.
const RESPONSE_TIMEOUT_MS: u64 = 15_000;
/// Time limit for all members to reach the same state.
const CONVERGE_TIMEOUT_MS: u64 = 30_000;

impl World {
    /// Runs all phases.
    pub(crate) fn run_phases(&mut self, clients: &mut ClientPool) -> Result<(), Violation> {
        self.bootstrap_cluster()?;
        let deadline = self.now + self.scenario.fault_phase;
        while self.now < deadline {
            self.step_faults();
            self.tick()?;
            clients.step(self, true)?;
        }
        self.heal_all();
        self.trace.log(self.now, "all faults ended");
        self.wait(SETTLE_TIMEOUT_MS, "all pending operations finish", |world| {
            clients.step(world, false)?;
            Ok(clients.are_idle() && world.is_settled())
        })?;
        self.check_writable()?;
        self.check_leases_expire()?;
        self.wait(CONVERGE_TIMEOUT_MS, "all members have the same state", Self::has_converged)?;
        self.check_lists()?;
        self.check_history(clients)
    }

    fn bootstrap_cluster(&mut self) -> Result<(), Violation> {
        while self.hosts.len() < self.scenario.members {
            self.add_host();
            self.wait(BOOTSTRAP_TIMEOUT_MS, "the cluster starts", |world| Ok(world.is_settled()))?;
        }
        self.trace.log(self.now, "the cluster is ready");
        Ok(())
    }

    /// Checks that every register can be written through some host.
    fn check_writable(&mut self) -> Result<(), Violation> {
        let keys: Vec<Text> = (0..self.scenario.registers).map(|n| format!("r{n}").into()).collect();
        for key in keys {
            let deadline = self.now + RESPONSE_TIMEOUT_MS;
            loop {
                let serving = self.serving_hosts();
                let host = self.rng.choose(&serving).ok_or("no host runs")?;
                let value = encoded(&Value::from("the end"));
                let put =
                    Command::Put { key: key.clone(), value, expect: Expect::Any, ttl: None, fence: None };
                let task =
                    self.hosts[host].spawn(move |coordinator| async move { coordinator.propose(put).await });
                let task = task.ok_or("no process runs")?;
                let mut result = None;
                self.wait(RESPONSE_TIMEOUT_MS, "a write completes without faults", |_| {
                    result = task.try_take();
                    Ok(result.is_some())
                })?;
                match result {
                    Some(Ok(_)) => break,
                    Some(Err(error)) if error.kind() != ErrorKind::Unavailable => {
                        return Err(error.to_string());
                    }
                    _ if self.now > deadline => {
                        return Err(format!("`{key}` cannot be written without faults"));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Checks that all leases expire once they are no longer renewed.
    fn check_leases_expire(&mut self) -> Result<(), Violation> {
        let deadline = self.now + RESPONSE_TIMEOUT_MS;
        while self.now < deadline {
            let serving = self.serving_hosts();
            let host = self.rng.choose(&serving).ok_or("no host runs")?;
            let held = self.hosts[host].spawn(|coordinator| async move {
                Ok::<_, Error>(coordinator.leases("", "", 100, Consistency::Linearizable).await?.value)
            });
            let held = held.ok_or("no process runs")?;
            let mut result = None;
            self.wait(RESPONSE_TIMEOUT_MS, "listing the leases completes without faults", |_| {
                result = held.try_take();
                Ok(result.is_some())
            })?;
            if result.is_some_and(|held| held.is_ok_and(|held| held.is_empty())) {
                return Ok(());
            }
        }
        Err(format!("a lease is still held after {RESPONSE_TIMEOUT_MS} ms without renewal"))
    }

    /// Checks that every host returns all acknowledged items of every list.
    fn check_lists(&mut self) -> Result<(), Violation> {
        for host in self.serving_hosts() {
            for list in 0..self.scenario.lists {
                let key = Text::from(format!("list{list}"));
                let task = self.spawn_list_read(host, &key).ok_or("no process runs")?;
                let mut result = None;
                self.wait(RESPONSE_TIMEOUT_MS, "a read completes without faults", |_| {
                    result = task.try_take();
                    Ok(result.is_some())
                })?;
                let list = result.transpose().map_err(|error| format!("`{key}` at host {host}: {error}"))?;
                let count = self.writes.check_list(&key, &list.unwrap_or_default())?;
                self.coverage.add("items found in lists at the end", count);
            }
        }
        Ok(())
    }

    /// Checks all recorded responses and changes against the oracles.
    fn check_history(&mut self, clients: &ClientPool) -> Result<(), Violation> {
        self.watchers.finish()?;
        let observed_to = self.watchers.observed_to();
        let end = self.logs.last_index();
        let changes = || {
            self.watchers
                .changes
                .range(..observed_to)
                .flat_map(|(_, (at, group))| group.iter().map(move |change| (*at, change)))
        };
        self.writes.finish(changes().map(|(_, change)| change), observed_to >= end)?;
        let lapses = self.leases.finish(changes(), &self.logs)?;
        self.coverage.add("leases lapsed", lapses.count);
        self.coverage.add("worlds in which every change is known", u64::from(observed_to >= end));
        let verdict = linearizability::check(&clients.history, DEFAULT_MAX_STEPS);
        if !verdict.is_linearizable() {
            return Err(verdict.to_string());
        }
        self.coverage.add("histories checked", 1);
        let completed = clients.history.completed_count() as u64;
        self.coverage.add("operations in histories", completed);
        self.coverage.add("worlds with too little load", u64::from(completed < MIN_RESPONSES));
        Ok(())
    }
}
