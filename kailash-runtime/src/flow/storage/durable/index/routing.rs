//! What the index of a ledger does for routed readers, which sleep while no item concerns them.
//!
//! Such a reader takes no room in its link. Its checkpoint still keeps old records from being purged, so a *sweep* wakes
//! it to write a new one.

use std::sync::Arc;

use kailash_core::{Path, expr::Selector, locks::MutexExt};
use tokio::time::timeout;

use super::{IndexState, LedgerIndex, LedgerReader, MAX_SKIPPED_BYTES, PACING_PATIENCE, Wakeups};
use crate::flow::storage::{
    durable::{batch_cache::MAX_CACHED_BYTES, routed_readers::Position},
    router::RoutingSwitch,
};

/// What a routed reader does next.
pub(in crate::flow) struct RouteStep {
    /// Where it continues, unless it is further already.
    pub(in crate::flow) start: Position,
    /// The number of items of its output up to which it reads, or `None` if nothing is there for it.
    pub(in crate::flow) end: Option<u64>,
    /// It must write a checkpoint if its last one is before this record.
    pub(in crate::flow) overdue_before: u64,
}

impl LedgerIndex {
    /// Lets `reader`, whose link has `path`, get only the items that its selector may choose from now on. Returns the
    /// number of items so far.
    pub(in crate::flow) fn route(
        &self,
        reader: usize,
        path: Option<&Path>,
        routing: (&Selector, &RoutingSwitch),
    ) -> u64 {
        let state = &mut *self.state.locked();
        let LedgerReader { output, committed, .. } = state.readers[reader];
        let route =
            state.routed.add(reader, (output, path), (committed.into(), state.emitted[output]), routing);
        state.readers[reader].route = Some(route);
        if state.routed.first_span(route).is_none() {
            state.active.retain(|other| *other != reader);
        }
        state.emitted[output]
    }

    /// Replaces the selector of a routed reader that has read `consumed` items.
    pub(in crate::flow) fn select(&self, reader: usize, selector: Option<&Selector>, consumed: u64) {
        let state = &mut *self.state.locked();
        if let LedgerReader { route: Some(route), output, .. } = state.readers[reader] {
            state.routed.select(route, selector, consumed, state.emitted[output]);
        }
    }

    /// Returns the next step of a reader that has read `consumed` items, if it is routed.
    pub(in crate::flow) fn route_step(&self, reader: usize, consumed: u64) -> Option<RouteStep> {
        let state = self.state.locked();
        let reader = &state.readers[reader];
        let visible_end = state.visible_end(reader);
        let (start, end) = match state.routed.span_after(reader.route?, consumed) {
            Some(span) if span.start.record < visible_end => (span.start, Some(span.end)),
            _ => (state.start_of(visible_end, reader.output), None),
        };
        Some(RouteStep { start, end, overdue_before: state.sweeps[0] })
    }

    /// Returns the number of items that a reader has passed without getting them, because of its route.
    pub(in crate::flow) fn left_out(&self, reader: usize) -> u64 {
        let state = self.state.locked();
        state.readers[reader].route.map_or(0, |route| state.routed.left_out(route))
    }

    /// Waits for a while if a routed reader is about to fall behind the cache. It would then decode whole records for its
    /// few items, and so would each of its siblings.
    pub(super) async fn wait_for_routed_readers(&self) {
        let outruns = IndexState::outruns_routed_reader;
        if outruns(&self.state.locked()) && timeout(PACING_PATIENCE, self.wait_while(outruns)).await.is_err()
        {
            let mut state = self.state.locked();
            state.paced_from = state.next_record;
        }
    }
}

impl IndexState {
    /// Returns the position before which `reader` has committed every item that concerns it.
    pub(super) fn position(&self, reader: &LedgerReader) -> Position {
        let Some(route) = reader.route else { return reader.committed.into() };
        match self.routed.first_span(route) {
            Some(span) => span.start.max(reader.committed.into()),
            None => self.start_of(self.next_record + self.unflushed_records, reader.output),
        }
    }

    /// Returns the position of a routed reader of `output` before a `record` that is not on disk.
    fn start_of(&self, record: u64, output: usize) -> Position {
        let later = self.unflushed_starts.partition_point(|(other, _)| *other < record);
        let emitted = self.unflushed_starts.get(later).map_or(&self.emitted[..], |(_, emitted)| emitted);
        Position { record, item: 0, consumed: emitted[output] }
    }

    fn outruns_routed_reader(&self) -> bool {
        self.active_readers().filter(|reader| reader.route.is_some()).any(|reader| {
            let record = self.position(reader).record;
            let unread = self.cache.bytes_from(record).unwrap_or(0);
            record >= self.paced_from && unread > MAX_CACHED_BYTES as u64 / 2
        })
    }

    /// If a sweep is due, adds the routed readers to `wakeups` whose checkpoints are from before the last one.
    pub(super) fn sweep(&mut self, wakeups: &mut Wakeups) {
        if self.bytes_since_sweep < MAX_SKIPPED_BYTES {
            return;
        }
        self.bytes_since_sweep = 0;
        self.sweeps = [self.sweeps[1], self.next_record];

        let overdue = self.stored.range(..(self.sweeps[0], 0)).map(|(_, reader)| &self.readers[*reader]);
        wakeups
            .extend(overdue.filter(|reader| reader.route.is_some()).map(|reader| Arc::clone(&reader.wakeup)));
    }
}
