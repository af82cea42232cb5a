//! The faults of the seeded rounds. Each one starts on a settled flow, and leaves all hosts running and connected.

use std::{path::PathBuf, time::Duration};

use futures_util::future::join_all;
use jiff::Timestamp;
use serde_json::Value as Json;
use tokio::time::{Instant, sleep};

use super::{
    migrations::{PHASE_OF_WRITE, PlannedMove},
    scenario::{FlowParts, FlowScenario, WAIT_TIMEOUT, starts},
    schedule::{Fault, Outage, Round, Side},
    small_disks::SmallDisks,
};
use crate::faults::{
    clocks::{set_clock, wall_clock},
    harness::LinkFault,
};

/// The delay of all links during a migration. A phase ends with a write to the cluster, so it lasts at least twice as
/// long. Each further attempt adds half of it.
const LINK_DELAY: Duration = Duration::from_millis(20);
/// The bandwidth limit in Mbit/s that stretches `pre_sync`. A transfer has up to a megabyte, since the last snapshot.
const BANDWIDTH_LIMIT_MBPS: f64 = 4.0;
/// The latest moment of a fault in such a transfer.
const TRANSFER_SPAN: Duration = Duration::from_millis(600);

/// Injects faults into a cluster of three hosts.
pub(super) struct FaultInjector {
    pub(super) scenario: FlowScenario,
    pub(super) disks: SmallDisks,
    /// The file that sets the wall clock of each host.
    pub(super) clocks: Vec<PathBuf>,
}

impl FaultInjector {
    /// Injects the fault of `round` into the flow with these `parts`. Returns whether it hit the intended phase.
    pub(super) async fn inject(&mut self, round: &Round, parts: &FlowParts, attempt: u32) -> bool {
        let delay = LINK_DELAY * (attempt + 1) / 2;
        match round.fault {
            Fault::KillInPhase(phase) => return self.kill_in_phase(round, parts, phase, delay).await,
            Fault::KillInRollback => return self.kill_in_rollback(round, parts, delay).await,
            Fault::PartitionInCutover => return self.partition_in_cutover(round, parts, delay).await,
            Fault::FullDisk => return self.fill_target(round, parts).await,
            Fault::TwoMigrations => return self.migrate_twice(round, parts, delay).await,
            Fault::KillInPlanning => self.kill_in_planning(round, parts).await,
            Fault::ClockAhead => self.advance_clock(round, parts).await,
            Fault::KillOwner => self.kill_owner(round, parts).await,
            Fault::KillStandby => self.kill_standby(round, parts).await,
            Fault::PauseOwner => self.pause_owner(round, parts).await,
        }
        true
    }

    async fn kill_in_planning(&mut self, round: &Round, parts: &FlowParts) {
        let plan = self.scenario.plan(round.part, round.route(parts), None).await;
        let victim = round.victim(&plan);
        self.scenario.cluster.hosts[victim].kill().await;
        self.scenario.wait_for_failover().await;
        let scenario = &self.scenario;
        let host = scenario.reachable_hosts()[0];
        let refusal = scenario
            .wait_until("the cluster answers", async || {
                match scenario.command(host, &plan, "execute").await {
                    Err(problem)
                        if problem["kind"] == "unavailable" && problem["code"] != "migration.host_gone" =>
                    {
                        None
                    }
                    executed => Some(executed.err()),
                }
            })
            .await;
        let error = match refusal {
            Some(problem) => problem,
            None => scenario.wait_for_end(&plan).await["error"].take(),
        };
        assert!(
            has_code(&error, &["migration.host_gone", "migration.source", "place.unreachable"]),
            "{error}"
        );
        self.scenario.cluster.start(victim);
    }

    async fn kill_in_phase(
        &mut self,
        round: &Round,
        parts: &FlowParts,
        phase: &str,
        delay: Duration,
    ) -> bool {
        let limit = (phase == "pre_sync").then_some(BANDWIDTH_LIMIT_MBPS);
        let plan = self.scenario.plan(round.part, round.route(parts), limit).await;
        if !self.run_until_phase(&plan, phase, delay, round.moment).await {
            return false;
        }
        self.scenario.cluster.hosts[round.victim(&plan)].kill().await;
        let is_hit = !self.has_left_phase(&plan, phase).await;
        self.scenario.cluster.links.heal();
        self.restart_victim(round, &plan).await;
        is_hit
    }

    async fn kill_in_rollback(&mut self, round: &Round, parts: &FlowParts, delay: Duration) -> bool {
        let plan = self.scenario.migrate(round.part, round.route(parts)).await;
        self.delay_links(delay);
        self.scenario.command(plan.source, &plan, "rollback").await.unwrap();
        self.scenario.cluster.hosts[round.victim(&plan)].kill().await;
        self.scenario.cluster.links.heal();
        let is_hit = self.scenario.wait_for_migration(&plan, |_| true).await["phase"] == "rollback";
        self.restart_victim(round, &plan).await;
        is_hit
    }

    async fn partition_in_cutover(&mut self, round: &Round, parts: &FlowParts, delay: Duration) -> bool {
        let plan = self.scenario.plan(round.part, round.route(parts), None).await;
        if !self.run_until_phase(&plan, "cutover", delay, round.moment).await {
            return false;
        }
        let victim = round.victim(&plan);
        let links = self.scenario.cluster.links.clone();
        links.set(LinkFault::CUT, all_directions().filter(|(from, to)| *from == victim || *to == victim));
        let delayed_bytes = links.affected_bytes();
        let is_hit = !self.has_left_phase(&plan, "cutover").await;
        self.scenario.isolated = Some(victim);
        self.scenario.wait_for_failover().await;
        assert!(links.heal() > delayed_bytes, "the partition blocked traffic");
        self.scenario.isolated = None;
        report(&self.scenario.wait_for_end(&plan).await);
        is_hit
    }

    async fn fill_target(&self, round: &Round, parts: &FlowParts) -> bool {
        let scenario = &self.scenario;
        let repeats = scenario.repeats();
        let plan = scenario.plan(round.part, round.route(parts), None).await;
        let ballast = self.disks.fill(plan.target);
        scenario.command(plan.source, &plan, "execute").await.unwrap();
        let migration = scenario.wait_for_end(&plan).await;
        drop(ballast);
        report(&migration);
        // The target may have freed space, by purging a segment or deleting an old copy.
        if migration["phase"] == "completed" {
            return false;
        }
        assert!(has_code(&migration["error"], &["log.full", "migration.no_space"]), "{migration:#}");
        assert_eq!(
            scenario.settle().await[round.part].start(),
            parts[round.part].start(),
            "the source keeps serving"
        );
        assert_eq!(scenario.repeats(), repeats);
        true
    }

    /// Starts two migrations of one part at the same moment, each through its own target.
    async fn migrate_twice(&self, round: &Round, parts: &FlowParts, delay: Duration) -> bool {
        let scenario = &self.scenario;
        let part = &parts[round.part];
        let repeats = scenario.repeats();
        let first = scenario.plan(round.part, (part.owner(), part.standby()), None).await;
        let second = scenario.plan(round.part, (part.owner(), part.spare_host()), None).await;
        self.delay_links(delay);
        let execute = async |plan: &PlannedMove| scenario.command(plan.target, plan, "execute").await;
        let responses = tokio::join!(execute(&first), execute(&second));
        let has_completed = |plan| scenario.logged_phases(plan).iter().any(|phase| phase == "completed");
        let is_hit = !has_completed(&first) && !has_completed(&second);
        scenario.cluster.links.heal();
        let mut winners = Vec::new();
        for (plan, response) in [(first, responses.0), (second, responses.1)] {
            let error = match response {
                Ok(_) => scenario.wait_for_end(&plan).await["error"].take(),
                Err(problem) => problem,
            };
            if error.is_null() {
                winners.push(plan.target);
            } else {
                assert!(has_code(&error, &["migration.busy", "migration.source"]), "{error}");
            }
        }
        assert_eq!(winners, [scenario.settle().await[round.part].owner()], "exactly one migration completes");
        assert_eq!(scenario.repeats(), repeats, "a move without a fault repeats no effect");
        is_hit
    }

    /// Moves a part there and back while the clock of one side is an hour ahead. No lease expires because of that.
    async fn advance_clock(&self, round: &Round, parts: &FlowParts) {
        let scenario = &self.scenario;
        let (source, target) = round.route(parts);
        let host = if matches!(round.side, Side::Source) { source } else { target };
        set_clock(&self.clocks[host], "+1h");
        let skew = wall_clock(&scenario.cluster.hosts[host].url, &scenario.http).await
            - Timestamp::now().as_second();
        assert!(skew > 3000, "the clock is really ahead: {skew} s");
        scenario.migrate(round.part, (source, target)).await;
        scenario.migrate(round.part, (target, source)).await;
        set_clock(&self.clocks[host], "+0");
        let after = scenario.settle().await;
        let mut before = starts(parts);
        let mut after = starts(&after);
        before.remove(round.part);
        after.remove(round.part);
        assert_eq!(after, before, "the other parts were not interrupted");
    }

    async fn kill_owner(&mut self, round: &Round, parts: &FlowParts) {
        let part = &parts[round.part];
        self.scenario.cluster.hosts[part.owner()].kill().await;
        let killed = Instant::now();
        assert_eq!(self.scenario.wait_for_failover().await[round.part].owner(), part.standby());
        println!("  new ticks arrived {:.1?} after the kill", killed.elapsed());
        self.scenario.cluster.start(part.owner());
    }

    async fn kill_standby(&mut self, round: &Round, parts: &FlowParts) {
        let part = &parts[round.part];
        self.scenario.cluster.hosts[part.standby()].kill().await;
        assert_eq!(self.scenario.wait_for_failover().await[round.part].owner(), part.owner());
        self.scenario.cluster.start(part.standby());
    }

    /// Pauses the owner until its standby has taken over. The resumed process still has its nodes and their items.
    async fn pause_owner(&mut self, round: &Round, parts: &FlowParts) {
        let part = &parts[round.part];
        self.scenario.cluster.hosts[part.owner()].pause();
        self.scenario.isolated = Some(part.owner());
        let promoted = self.scenario.wait_for_failover().await[round.part].start();
        assert_eq!(promoted.0, part.standby());
        self.scenario.cluster.hosts[part.owner()].resume();
        self.scenario.isolated = None;
        assert_eq!(
            self.scenario.settle().await[round.part].owner(),
            promoted.0,
            "the former owner stays fenced"
        );
    }

    /// Executes a plan on delayed links, and returns at `moment` of `phase`. If the phase is over by then, it lets the
    /// migration complete and returns false.
    async fn run_until_phase(&self, plan: &PlannedMove, phase: &str, delay: Duration, moment: f64) -> bool {
        let scenario = &self.scenario;
        let write = write_of(phase);
        let started = Instant::now();
        self.delay_links(delay);
        scenario.command(plan.source, plan, "execute").await.unwrap();
        while scenario.applied_writes(plan.source, plan).await < write && started.elapsed() < WAIT_TIMEOUT {
            sleep(Duration::from_millis(1)).await;
        }
        let logged = scenario.logged_phases(plan);
        if !logged.iter().any(|logged| logged == phase) {
            let migration = scenario.wait_for_migration(plan, |_| true).await;
            panic!("the source has logged {logged:?}, but not `{phase}`: {migration:#}");
        }
        let span = match phase {
            "pre_sync" => TRANSFER_SPAN,
            // It also writes the next epoch, and waits for the start on the target.
            "cutover" => LINK_DELAY * 5,
            _ => LINK_DELAY,
        };
        // Later attempts have a longer delay, and strike earlier.
        sleep(span.mul_f64(moment * LINK_DELAY.div_duration_f64(delay).powi(4))).await;
        if scenario.applied_writes(plan.source, plan).await == write {
            return true;
        }
        self.scenario.cluster.links.heal();
        assert_eq!(self.scenario.wait_for_end(plan).await["phase"], "completed");
        false
    }

    /// Restarts the killed host of a migration after its outage, and waits for the end of the migration.
    async fn restart_victim(&mut self, round: &Round, plan: &PlannedMove) {
        if round.outage != Outage::Brief {
            self.scenario.wait_for_failover().await;
        }
        if round.outage == Outage::UntilMigrationEnds {
            self.scenario.wait_for_end(plan).await;
        }
        self.scenario.cluster.start(round.victim(plan));
        report(&self.scenario.wait_for_end(plan).await);
    }

    /// Returns whether any host that still runs has applied the end of `phase`.
    async fn has_left_phase(&self, plan: &PlannedMove, phase: &str) -> bool {
        let hosts = self.scenario.reachable_hosts().into_iter();
        let writes = join_all(hosts.map(|host| self.scenario.applied_writes(host, plan))).await;
        writes.into_iter().any(|writes| writes > write_of(phase))
    }

    fn delay_links(&self, delay: Duration) {
        self.scenario.cluster.links.set(LinkFault { delay, ..LinkFault::default() }, all_directions());
    }
}

/// Returns the number of the write with which `phase` begins.
fn write_of(phase: &str) -> usize {
    PHASE_OF_WRITE.iter().position(|known| *known == phase).unwrap()
}

fn all_directions() -> impl Iterator<Item = (usize, usize)> {
    (0..3).flat_map(|from| (0..3).map(move |to| (from, to))).filter(|(from, to)| from != to)
}

fn has_code(error: &Json, codes: &[&str]) -> bool {
    codes.iter().any(|code| error["code"] == *code)
}

fn report(migration: &Json) {
    println!(
        "  the migration ended as {}, with the error {}",
        migration["phase"], migration["error"]["code"]
    );
}
