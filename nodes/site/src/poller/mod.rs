//! Reads all points of a node, and keeps a failing unit or point from spoiling the others.
//!
//! A request that fails is halved until the cause is found, and stays so. If it had no answer, the poller first reads a
//! single point. That tells a unit that is gone from one that ignores this request.

#[cfg(test)]
mod tests;
mod unit;

use std::{collections::HashMap, ops::Range};

use kailash_core::{Error, Result, Text, Value, exec::Clock};
use tokio::time::Instant;

use self::unit::{Backoff, UnitState};
use crate::{
    machine::{MachineClient, Point, ReadFailure},
    reading::{Measured, reading},
};

/// How many unanswered requests a poll halves, each of which has cost a timeout. A run has only the first poll.
const SPLITS_IN_FIRST_POLL: usize = 16;
const SPLITS_IN_LATER_POLLS: usize = 4;
/// After this many timeouts for single points, a unit that has never answered counts as gone.
const TEST_TIMEOUTS: u32 = 3;

/// The result of a poll.
#[derive(Default)]
pub(crate) struct PollResult {
    /// A point that cannot be read has one bad reading, and then none until it is back.
    pub(crate) readings: Vec<Value>,
    pub(crate) has_answers: bool,
    /// Why the first of those points cannot be read.
    pub(crate) failure: Option<Error>,
}

/// A request for some of the points.
struct ReadRequest {
    points: Range<usize>,
    /// The points of the request from which this one was split.
    merged: Range<usize>,
    last_result: RequestResult,
    /// Since when it has no answer.
    silent_at: Option<Instant>,
}

#[derive(Default)]
enum RequestResult {
    /// It was not sent yet, or had no answer for an unknown reason.
    #[default]
    Unknown,
    Read,
    Refused,
    /// Its unit answers other requests.
    Ignored(Error),
}

impl ReadRequest {
    fn new(points: Range<usize>, merged: Range<usize>) -> Self {
        Self { points, merged, last_result: RequestResult::Unknown, silent_at: None }
    }

    /// Requests without an answer go last. The first of them are those that may still be halved, and then the oldest.
    fn turn(&self) -> (bool, bool, Option<Instant>, usize) {
        let is_silent = self.silent_at.is_some();
        let awaits_split = matches!(self.last_result, RequestResult::Ignored(_)) && self.points.len() > 1;
        (is_silent, !awaits_split, self.silent_at, self.points.start)
    }
}

enum Attempt {
    Read(Vec<Result<Measured>>),
    Failed(Error),
    /// The request was replaced by smaller ones.
    Split,
}

/// What a poll has learned so far.
struct PollProgress {
    started: Instant,
    /// Why there is no connection.
    unreachable: Option<Error>,
    splits_left: usize,
    /// The merged requests of which a refused point is back.
    recovered: Vec<Range<usize>>,
}

pub(crate) struct Poller<C: MachineClient> {
    pub(crate) client: C,
    points: Vec<C::Point>,
    /// Whether each point has had its bad reading.
    is_failing: Vec<bool>,
    requests: Vec<ReadRequest>,
    units: HashMap<u8, UnitState>,
    has_polled: bool,
}

impl<C: MachineClient> Poller<C> {
    pub(crate) fn new(client: C, mut points: Vec<C::Point>) -> Self {
        points.sort_by_key(Point::location);
        let merged = client.merge(&points).into_iter();
        let requests = merged.map(|points| ReadRequest::new(points.clone(), points)).collect();

        let mut units = HashMap::new();
        for (index, point) in points.iter().enumerate() {
            let first = || UnitState { points: index..index, ..UnitState::default() };
            units.entry(point.location().unit).or_insert_with(first).points.end = index + 1;
        }
        Self { client, is_failing: vec![false; points.len()], points, requests, units, has_polled: false }
    }

    pub(crate) async fn poll(&mut self, clock: &dyn Clock) -> PollResult {
        let mut result =
            PollResult { readings: Vec::with_capacity(self.points.len()), ..PollResult::default() };
        let splits_left = if self.has_polled { SPLITS_IN_LATER_POLLS } else { SPLITS_IN_FIRST_POLL };
        let mut progress =
            PollProgress { started: Instant::now(), unreachable: None, splits_left, recovered: Vec::new() };
        self.has_polled = true;
        self.requests.sort_by_key(ReadRequest::turn);

        let mut index = 0;
        while let Some(request) = self.requests.get(index) {
            let points = request.points.clone();
            let values = match self.attempt(index, &mut progress).await {
                Attempt::Read(values) => values,
                Attempt::Failed(error) => vec![Err(error); points.len()],
                Attempt::Split => continue,
            };
            let time = Text::from(clock.now().to_string());
            for (point, value) in points.zip(values) {
                self.report(point, value, &time, &mut result);
            }
            index += 1;
        }

        // The machine has changed, so the reason for these splits may be gone.
        for merged in progress.recovered {
            self.requests.retain(|request| request.merged != merged);
            self.requests.push(ReadRequest::new(merged.clone(), merged));
        }
        result
    }

    fn report(&mut self, point: usize, value: Result<Measured>, time: &Text, result: &mut PollResult) {
        let name = self.points[point].name();
        let was_failing = std::mem::replace(&mut self.is_failing[point], value.is_err());
        match value {
            Ok(measured) => {
                result.has_answers = true;
                result.readings.push(reading(name, measured, time));
            }
            Err(error) => {
                result.failure.get_or_insert(error);
                if !was_failing {
                    result.readings.push(reading(name, Measured::Bad, time));
                }
            }
        }
    }

    /// Returns the unit of the request at `index`.
    fn unit(&mut self, index: usize) -> &mut UnitState {
        let first = &self.points[self.requests[index].points.start];
        self.units.entry(first.location().unit).or_default()
    }

    async fn attempt(&mut self, index: usize, progress: &mut PollProgress) -> Attempt {
        if let Err(cause) = self.check_due(index, progress).await {
            return Attempt::Failed(cause);
        }

        let points = self.requests[index].points.clone();
        match self.client.read(&self.points[points.clone()]).await {
            Ok(values) => {
                if matches!(self.record_answer(index, RequestResult::Read), RequestResult::Refused) {
                    progress.recovered.push(self.requests[index].merged.clone());
                }
                Attempt::Read(values)
            }
            Err(ReadFailure::Refused(cause)) => {
                self.record_answer(index, RequestResult::Refused);
                if points.len() > 1 { self.halve(index) } else { Attempt::Failed(cause) }
            }
            Err(ReadFailure::Busy(cause)) => {
                self.unit(index).record_answer(points.start);
                Attempt::Failed(cause)
            }
            Err(ReadFailure::Unreachable(cause)) => {
                self.unit(index).record_outage(&cause);
                progress.unreachable = Some(cause.clone());
                Attempt::Failed(cause)
            }
            Err(ReadFailure::Unanswered(cause)) => self.find_cause(index, cause, progress).await,
            Err(ReadFailure::Oversized) => {
                let parts = self.client.merge(&self.points[points.clone()]).into_iter();
                let parts = parts.map(|part| points.start + part.start..points.start + part.end);
                self.requests.splice(index..=index, parts.map(|part| ReadRequest::new(part.clone(), part)));
                Attempt::Split
            }
        }
    }

    /// Returns why the request at `index` is not sent in this poll.
    async fn check_due(&mut self, index: usize, progress: &PollProgress) -> Result<()> {
        let unit = self.unit(index);
        if let Some(outage) = &unit.outage
            && outage.backoff.retry_at > progress.started
        {
            return Err(outage.cause.clone());
        }
        if let Some(cause) = &progress.unreachable {
            unit.record_outage(cause);
            return Err(cause.clone());
        }

        let Some(outage) = &unit.outage else {
            let is_waiting = unit.retries.as_ref().is_some_and(|retries| retries.retry_at > progress.started);
            return match &self.requests[index].last_result {
                RequestResult::Ignored(cause) if is_waiting => Err(cause.clone()),
                _ => Ok(()),
            };
        };

        // Every second attempt reads a single point, because the unit may be back and ignore long requests.
        let failures = outage.backoff.failures;
        if failures.is_multiple_of(2) {
            let points = unit.test_points();
            let point = points[(failures / 2 - 1) % points.len()];
            return self.test(index, point).await.inspect_err(|cause| self.unit(index).record_outage(cause));
        }
        Ok(())
    }

    /// Returns the result that the request had before.
    fn record_answer(&mut self, index: usize, result: RequestResult) -> RequestResult {
        let request = &mut self.requests[index];
        request.silent_at = None;
        let first = request.points.start;
        let previous = std::mem::replace(&mut request.last_result, result);

        let unit = self.unit(index);
        unit.record_answer(first);
        if matches!(previous, RequestResult::Unknown | RequestResult::Ignored(_)) {
            unit.retries = None;
        }
        previous
    }

    /// Decides whether the request at `index` had no answer by chance, because of its unit, or because of its points.
    async fn find_cause(&mut self, index: usize, cause: Error, progress: &mut PollProgress) -> Attempt {
        let request = &mut self.requests[index];
        request.silent_at = Some(Instant::now());
        let can_split = request.points.len() > 1 && progress.splits_left > 0;
        let previous = std::mem::take(&mut request.last_result);
        let had_answer = matches!(previous, RequestResult::Read | RequestResult::Refused);

        let unit = self.unit(index);
        let is_second_miss = std::mem::replace(&mut unit.has_missed, true);
        let is_known_outage = unit.outage.is_some();
        if had_answer && !is_second_miss && !is_known_outage {
            return Attempt::Failed(cause);
        }
        if had_answer || is_known_outage || !self.has_answering_unit(index).await {
            self.unit(index).record_outage(&cause);
            return Attempt::Failed(cause);
        }

        if can_split {
            progress.splits_left -= 1;
            return self.halve(index);
        }
        let unit = self.unit(index);
        unit.retries = Some(Backoff::after(unit.retries.take()));
        self.requests[index].last_result = RequestResult::Ignored(cause.clone());
        Attempt::Failed(cause)
    }

    /// Reads single points, until the unit of the request at `index` answers or has had its chances.
    async fn has_answering_unit(&mut self, index: usize) -> bool {
        let failed = self.requests[index].points.clone();
        let unit = self.unit(index);
        let mut points = unit.test_points();
        points.retain(|point| failed != (*point..point + 1));
        if unit.answered_point.is_some() {
            points.truncate(1);
        }

        let deadline = Instant::now() + TEST_TIMEOUTS * self.client.timeout();
        for point in points {
            if Instant::now() < deadline && self.test(index, point).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// Checks that the unit of the request at `index` answers a read of `point` in any way.
    async fn test(&mut self, index: usize, point: usize) -> Result<()> {
        let answer = self.client.read(&self.points[point..=point]).await;
        if let Err(ReadFailure::Unreachable(cause) | ReadFailure::Unanswered(cause)) = answer {
            return Err(cause);
        }
        self.unit(index).record_answer(point);
        Ok(())
    }

    fn halve(&mut self, index: usize) -> Attempt {
        let ReadRequest { points, merged, .. } = &self.requests[index];
        let middle = points.start.midpoint(points.end);
        let halves =
            [points.start..middle, middle..points.end].map(|half| ReadRequest::new(half, merged.clone()));
        self.requests.splice(index..=index, halves);
        Attempt::Split
    }
}
