//! The backtracking search for a linearization.
//!
//! The calls and responses of one key form a list in time order. The search picks a call from the front whose operation
//! is valid in the current state, removes it and its response, and restarts at the front. It backtracks when it reaches
//! the response of an operation that is not yet linearized. Each pair of linearized set and state is visited once.
//! Operations with an unknown outcome have no response: they may take effect at any time after their call, or never.

use std::collections::{BTreeMap, HashMap};

use kailash_core::Text;

use super::{
    bit_set::BitSet,
    history::{History, MapRequest, Operation, Outcome},
    model::{EntryState, apply},
    verdict::{Verdict, Violation},
};

/// A step limit that suffices for a few thousand operations per key.
pub const DEFAULT_MAX_STEPS: u64 = 5_000_000;

/// Searches for an order that explains every response in `history`, with at most `steps` steps per key.
#[must_use]
pub fn check(history: &History, steps: u64) -> Verdict {
    let mut keys: BTreeMap<&Text, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        let is_unknown_read = operation.request == MapRequest::Get && operation.outcome == Outcome::Unknown;
        if !is_unknown_read {
            keys.entry(&operation.key).or_default().push(operation);
        }
    }
    let mut verdict = Verdict::Linearizable;
    for (key, operations) in keys {
        match LinearizationSearch::new(&operations).run(steps) {
            SearchResult::Linearized => {}
            SearchResult::StepLimit => verdict = Verdict::Inconclusive { key: key.clone() },
            SearchResult::None { unplaced, order } => {
                return Verdict::Violation(Box::new(violation(key, &operations, unplaced, &order)));
            }
        }
    }
    verdict
}

fn violation(key: &Text, operations: &[&Operation], unplaced: usize, order: &[usize]) -> Violation {
    let last = operations[unplaced].completed_at().unwrap_or(u64::MAX);
    let is_open = |at: &usize| *at != unplaced && !order.contains(at) && operations[*at].called <= last;
    let operation_at = |at: usize| operations[at].clone();
    Violation {
        key: key.clone(),
        unplaced: operation_at(unplaced),
        order: order.iter().copied().map(operation_at).collect(),
        open: (0..operations.len()).filter(is_open).map(operation_at).collect(),
    }
}

/// The result of the search for one key.
enum SearchResult {
    Linearized,
    StepLimit,
    None { unplaced: usize, order: Vec<usize> },
}

/// A call or response in the linked list. Index 0 is the sentinel.
#[derive(Clone, Copy)]
struct HistoryEvent {
    operation: usize,
    /// Index of the call's response, or 0 if it has none. `None` if this event is a response.
    response: Option<usize>,
    before: usize,
    after: usize,
}

struct LinearizationSearch<'o> {
    operations: &'o [&'o Operation],
    events: Vec<HistoryEvent>,
    linearized: BitSet,
    state: EntryState,
    /// The linearized calls, each with the preceding state.
    stack: Vec<(usize, EntryState)>,
    /// Visited states, by set of linearized operations.
    visited: HashMap<BitSet, Vec<EntryState>>,
    /// Number of completed operations that are not yet linearized.
    remaining: usize,
    /// The latest response that forced backtracking, and an order that reached it.
    dead_end: Option<(usize, Vec<usize>)>,
}

impl<'o> LinearizationSearch<'o> {
    fn new(operations: &'o [&'o Operation]) -> Self {
        let mut times: Vec<(u64, bool, usize)> = Vec::new();
        for (at, operation) in operations.iter().enumerate() {
            // Calls sort before responses with the same time, so those operations overlap.
            times.push((operation.called, false, at));
            times.extend(operation.completed_at().map(|answered| (answered.max(operation.called), true, at)));
        }
        times.sort_unstable();
        let count = times.len();
        let end = HistoryEvent { operation: usize::MAX, response: None, before: count, after: count.min(1) };
        let mut events = vec![end];
        let mut calls = vec![0; operations.len()];
        for (at, (_, is_response, operation)) in (1..).zip(times) {
            let response = (!is_response).then_some(0);
            events.push(HistoryEvent { operation, response, before: at - 1, after: (at + 1) % (count + 1) });
            if is_response {
                events[calls[operation]].response = Some(at);
            } else {
                calls[operation] = at;
            }
        }
        Self {
            operations,
            events,
            linearized: BitSet::with_capacity(operations.len()),
            state: None,
            stack: Vec::new(),
            visited: HashMap::new(),
            remaining: operations.iter().filter(|operation| operation.response().is_some()).count(),
            dead_end: None,
        }
    }

    fn run(mut self, steps: u64) -> SearchResult {
        let mut at = self.events[0].after;
        for _ in 0..steps {
            if self.remaining == 0 {
                return SearchResult::Linearized;
            }
            let HistoryEvent { response, after, .. } = self.events[at];
            if response.is_some() {
                at = if self.try_linearize(at) { self.events[0].after } else { after };
                continue;
            }
            self.record_dead_end(at);
            let Some((call, before)) = self.stack.pop() else {
                let (at, order) = self.dead_end.unwrap_or_default();
                return SearchResult::None { unplaced: self.events[at].operation, order };
            };
            self.backtrack(call, before);
            at = self.events[call].after;
        }
        if self.remaining == 0 { SearchResult::Linearized } else { SearchResult::StepLimit }
    }

    /// Linearizes the operation of `call` next, if it is valid there and the result has not been visited.
    fn try_linearize(&mut self, call: usize) -> bool {
        let number = self.events[call].operation;
        let operation = self.operations[number];
        let (state, expected) = apply(&self.state, &operation.request);
        let is_consistent = match operation.response() {
            Some(actual) => *actual == expected,
            // An unknown operation without effect is equivalent to one that never happened.
            None => state != self.state,
        };
        if !is_consistent {
            return false;
        }
        self.linearized.insert(number);
        let visited = self.visited.entry(self.linearized.clone()).or_default();
        if visited.contains(&state) {
            self.linearized.remove(number);
            return false;
        }
        visited.push(state.clone());
        self.remaining -= usize::from(operation.response().is_some());
        self.stack.push((call, std::mem::replace(&mut self.state, state)));
        self.unlink(call);
        if let Some(response) = self.events[call].response.filter(|response| *response != 0) {
            self.unlink(response);
        }
        true
    }

    /// Undoes the last linearization step.
    fn backtrack(&mut self, call: usize, before: EntryState) {
        let HistoryEvent { operation: number, response, .. } = self.events[call];
        if let Some(response) = response.filter(|response| *response != 0) {
            self.link(response);
        }
        self.link(call);
        self.state = before;
        self.linearized.remove(number);
        self.remaining += usize::from(self.operations[number].response().is_some());
    }

    /// Records that the search reached the response at `at` before linearizing its operation. Events are in time order.
    fn record_dead_end(&mut self, at: usize) {
        let latest = self.dead_end.as_ref().map(|(at, order)| (*at, order.len()));
        if latest.is_none_or(|latest| (at, self.stack.len()) > latest) {
            let order = self.stack.iter().map(|(call, _)| self.events[*call].operation);
            self.dead_end = Some((at, order.collect()));
        }
    }

    fn unlink(&mut self, at: usize) {
        let HistoryEvent { before, after, .. } = self.events[at];
        self.events[before].after = after;
        self.events[after].before = before;
    }

    /// Undoes the last `unlink`, which must have removed this event.
    fn link(&mut self, at: usize) {
        let HistoryEvent { before, after, .. } = self.events[at];
        self.events[before].after = at;
        self.events[after].before = at;
    }
}
