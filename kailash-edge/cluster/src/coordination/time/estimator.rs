//! The estimator of the cluster time. It does no I/O; all times are microseconds, and `now` is the member's monotonic
//! clock.
//!
//! The wall time moves only if a majority of the voters' clocks is ahead of it, or behind it (as in K. Marzullo's
//! fault-tolerant intersection). The leader's own clock is one vote. The steady time never jumps: it follows the wall time
//! at a bounded rate while both are close, which cancels the drift of monotonic clocks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::coordination::raft::MemberId;

const SECOND: i64 = 1_000_000;
/// A larger correction is a jump.
const MAX_ADJUSTMENT: i64 = SECOND;
/// How long a majority must demand a jump. Reports that were delayed are replaced within this time.
const JUMP_DELAY: i64 = 2 * SECOND;
const REPORT_LIFETIME: i64 = 3 * SECOND;
/// How long a leader without a cluster time waits for more reports before it uses the available ones.
const START_TIMEOUT: i64 = 4 * SECOND;
/// The steady time gains or loses one part in this many at most: 500 ppm, as with NTP.
const SLEW_DIVISOR: i64 = 2000;
/// 2026-01-01T00:00:00Z. This software is newer, so a clock that shows an earlier time is not set.
const CLOCK_IS_SET: i64 = 1_767_225_600 * SECOND;

/// The cluster time as members exchange it, in microseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    pub(super) wall: i64,
    pub(super) steady: i64,
}

impl Times {
    fn plus(self, micros: i64) -> Self {
        Self { wall: self.wall.saturating_add(micros), steady: self.steady.saturating_add(micros) }
    }
}

/// A member's clock report to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeReport {
    /// The member's wall clock, and its guess of the steady time.
    own: Times,
    /// The cluster time, if the member knows it.
    cluster: Option<Times>,
}

impl TimeReport {
    fn plus(self, micros: i64) -> Self {
        Self { own: self.own.plus(micros), cluster: self.cluster.map(|times| times.plus(micros)) }
    }
}

/// One member's estimate. Times are stored as of the monotonic time zero.
#[derive(Debug)]
pub(super) struct TimeEstimator {
    steady_guess: i64,
    cluster: Option<Times>,
    /// The last report of each member, and when it arrived.
    reports: BTreeMap<MemberId, (i64, TimeReport)>,
    /// Since when the leader has been waiting to start, or to jump.
    pending_since: Option<i64>,
    updated: i64,
}

impl TimeEstimator {
    pub(super) fn new(now: i64, steady_guess: i64) -> Self {
        let steady_guess = steady_guess.saturating_sub(now);
        Self { steady_guess, cluster: None, reports: BTreeMap::new(), pending_since: None, updated: now }
    }

    pub(super) fn times(&self, now: i64) -> Option<Times> {
        self.cluster.map(|times| times.plus(now))
    }

    pub(super) fn report(&self, wall: i64, now: i64) -> TimeReport {
        let own = Times { wall, steady: self.steady_guess.saturating_add(now) };
        TimeReport { own, cluster: self.times(now) }
    }

    pub(super) fn record(&mut self, member: MemberId, report: TimeReport, now: i64) {
        self.reports.retain(|_, (arrived, _)| now - *arrived < REPORT_LIFETIME);
        self.reports.insert(member, (now, report.plus(-now)));
    }

    /// Adopts the leader's time, which it read between `sent` and `received`. An estimate within that range is
    /// unchanged.
    pub(super) fn follow(&mut self, leader: Times, sent: i64, received: i64) {
        let earliest = leader.plus(-received);
        let latest = leader.plus(-sent);
        let own = self.cluster.unwrap_or_else(|| leader.plus(-sent.midpoint(received)));
        let wall = own.wall.max(earliest.wall).min(latest.wall);
        let steady = own.steady.max(earliest.steady).min(latest.steady);
        self.cluster = Some(Times { wall, steady });
        self.pending_since = None;
        self.updated = received;
    }

    /// Uses this member's own wall clock, if the leader does not support the cluster time.
    pub(super) fn follow_own_clock(&mut self, wall: i64, now: i64) {
        let steady = self.cluster.map_or(self.steady_guess, |times| times.steady);
        self.follow(Times { wall, steady: steady.saturating_add(now) }, now, now);
    }

    /// Moves the time to where the reports of `voters` put it. Runs on the leader.
    pub(super) fn decide(&mut self, voters: &[MemberId], now: i64) {
        let elapsed = now - std::mem::replace(&mut self.updated, now);
        if elapsed > REPORT_LIFETIME {
            self.pending_since = None;
        }
        let reports = voters.iter().filter_map(|voter| self.reports.get(voter));
        let reports: Vec<Times> = reports.map(|(_, report)| report.own).collect();
        let mut walls: Vec<i64> = reports.iter().map(|own| own.wall).collect();
        // A clock that is not set abstains, unless none is set.
        let is_set = |wall: &i64| wall.saturating_add(now) >= CLOCK_IS_SET;
        if walls.iter().any(is_set) {
            walls.retain(is_set);
        }
        let range = majority_range(&mut walls, voters.len(), reports.len());
        // A leader that has just started learns the time from a member that kept running.
        let known = self.cluster.or_else(|| self.reports.values().find_map(|(_, report)| report.cluster));
        let Some(Times { mut wall, mut steady }) = known else {
            return self.start(&reports, range, voters.len(), now);
        };
        let target = range.map_or(wall, |(earliest, latest)| wall.max(earliest).min(latest));
        if is_close(target, wall) || voters.len() == 1 || self.has_waited(JUMP_DELAY, now) {
            wall = target;
            self.pending_since = None;
        }
        if is_close(wall, steady) {
            let max_step = elapsed / SLEW_DIVISOR;
            steady += (wall - steady).min(max_step).max(-max_step);
        }
        self.cluster = Some(Times { wall, steady });
    }

    /// Sets the time when no member knows it. Of two guesses the earlier one counts: a wait may end late, never early.
    fn start(&mut self, reports: &[Times], range: Option<(i64, i64)>, voters: usize, now: i64) {
        let is_clear = range.is_some_and(|(earliest, latest)| is_close(earliest, latest));
        if !(is_clear || reports.len() == voters || self.has_waited(START_TIMEOUT, now)) {
            return;
        }
        let mut guesses: Vec<i64> = reports.iter().map(|own| own.steady).collect();
        let steady = majority_range(&mut guesses, voters, reports.len()).map(|(earliest, _)| earliest);
        let wall = range.map(|(earliest, _)| earliest).or_else(|| reports.iter().map(|own| own.wall).min());
        let steady = steady.or_else(|| guesses.first().copied());
        self.cluster = wall.zip(steady).map(|(wall, steady)| Times { wall, steady });
        self.pending_since = None;
    }

    fn has_waited(&mut self, time: i64, now: i64) -> bool {
        now - *self.pending_since.get_or_insert(now) >= time
    }
}

fn is_close(a: i64, b: i64) -> bool {
    a.saturating_sub(b).saturating_abs() <= MAX_ADJUSTMENT
}

/// Sorts `votes`, and returns the latest time that a majority has reached and the earliest that a majority has not passed.
/// Voters that have `reported` and are not among the votes abstain.
fn majority_range(votes: &mut [i64], voters: usize, reported: usize) -> Option<(i64, i64)> {
    votes.sort_unstable();
    let majority = (voters - (reported - votes.len())) / 2 + 1;
    Some((votes[votes.len().checked_sub(majority)?], votes[majority - 1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3600 * SECOND;
    /// The true time at the monotonic time zero.
    const EPOCH: i64 = CLOCK_IS_SET + 1000 * HOUR;

    /// Members with one monotonic clock, and the error of each wall clock.
    struct TestGroup {
        members: Vec<TimeEstimator>,
        errors: Vec<i64>,
        down: Option<usize>,
        leader: usize,
        now: i64,
    }

    impl TestGroup {
        fn new(errors: &[i64]) -> Self {
            let members = errors.iter().map(|error| TimeEstimator::new(0, EPOCH + error)).collect();
            Self { members, errors: errors.to_vec(), down: None, leader: 0, now: 0 }
        }

        fn restart(&mut self, at: usize) {
            self.members[at] = TimeEstimator::new(self.now, EPOCH + self.now + self.errors[at]);
        }

        fn run(&mut self, seconds: i64) {
            let voters: Vec<MemberId> = (0..self.members.len() as u64).collect();
            for _ in 0..2 * seconds {
                self.now += SECOND / 2;
                let now = self.now;
                let leader = self.leader;
                for at in (0..voters.len()).filter(|at| self.down != Some(*at)) {
                    let report = self.members[at].report(EPOCH + now + self.errors[at], now);
                    self.members[leader].record(voters[at], report, now);
                    if at == leader {
                        self.members[leader].decide(&voters, now);
                    } else if let Some(times) = self.members[leader].times(now) {
                        self.members[at].follow(times, now, now);
                    }
                }
            }
        }

        /// Asserts the errors of wall time and steady time at every running member.
        #[track_caller]
        fn assert_errors(&self, wall: i64, steady: i64) {
            for at in (0..self.members.len()).filter(|at| self.down != Some(*at)) {
                let errors = self.members[at].times(self.now).map(|times| times.plus(-EPOCH - self.now));
                assert_eq!(errors, Some(Times { wall, steady }), "member {at}");
            }
        }
    }

    #[test]
    fn one_wrong_clock_moves_nothing_under_any_leader_for_any_duration() {
        for (leader, error) in [(0, HOUR), (0, -HOUR), (1, HOUR), (1, 7 * SECOND), (0, -EPOCH)] {
            let mut group = TestGroup::new(&[0; 3]);
            group.run(2);
            group.leader = leader;
            group.errors[0] = error;
            group.run(600);
            group.assert_errors(0, 0);
            group.down = Some(2);
            group.run(600);
            group.assert_errors(0, 0);
        }
    }

    #[test]
    fn a_jump_of_the_majority_moves_the_wall_time_and_not_the_steady_time() {
        let mut group = TestGroup::new(&[0; 3]);
        group.run(2);
        group.errors = vec![0, -HOUR, -HOUR];
        group.run(1);
        group.assert_errors(0, 0);
        group.run(3);
        group.assert_errors(-HOUR, 0);
    }

    #[test]
    fn a_leader_that_restarts_with_a_wrong_clock_learns_the_time_from_a_follower() {
        let mut group = TestGroup::new(&[0; 3]);
        group.run(2);
        group.errors[0] = HOUR;
        group.down = Some(2);
        group.restart(0);
        group.run(2);
        group.assert_errors(0, 0);
    }

    #[test]
    fn a_cold_start_takes_the_majority_or_else_the_earlier_clock() {
        let mut group = TestGroup::new(&[HOUR, 0, 0]);
        group.run(2);
        group.assert_errors(0, 0);
        let mut group = TestGroup { down: Some(2), ..TestGroup::new(&[HOUR, 0, 0]) };
        group.run(2);
        assert_eq!(group.members[0].times(group.now), None, "the third member may still report");
        group.run(4);
        group.assert_errors(0, 0);
    }

    #[test]
    fn one_clock_that_is_set_outweighs_those_in_1970() {
        let mut group = TestGroup::new(&[-EPOCH; 3]);
        group.run(2);
        group.errors[2] = 0;
        group.run(4);
        group.assert_errors(0, -EPOCH);
    }

    #[test]
    fn the_steady_time_follows_small_corrections_at_a_bounded_rate() {
        let mut group = TestGroup::new(&[0]);
        group.run(1);
        group.errors[0] = SECOND / 2;
        group.run(100);
        group.assert_errors(SECOND / 2, 50_000);
        group.run(1000);
        group.assert_errors(SECOND / 2, SECOND / 2);
    }

    #[test]
    fn delayed_response_does_not_move_a_follower() {
        let mut group = TestGroup::new(&[0; 3]);
        group.run(2);
        let sent = group.now;
        let response = group.members[0].times(group.now).unwrap();
        group.now += 6 * SECOND;
        group.members[1].follow(response, sent, group.now);
        group.assert_errors(0, 0);
    }
}
