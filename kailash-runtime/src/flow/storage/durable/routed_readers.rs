//! Notes where the items of a ledger are that concern each of its routed readers.
//!
//! ```text
//! items of the output    n s s w n n s w w        reader `north`:  [n]     [n n]
//!                                                 reader `east`:   no span, so it counts as being at the end
//! ```
//! The notes are only in memory. After a start, a reader gets all items between its checkpoint and the end of the ledger.

use std::collections::VecDeque;

use kailash_core::{Path, Value, expr::Selector};

use super::record::LedgerOffset;
use crate::flow::storage::router::{Router, RoutingSwitch};

/// A place between two items of a ledger. The fields are those of a [`LedgerOffset`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::flow) struct Position {
    pub(super) record: u64,
    pub(super) item: u32,
    pub(super) consumed: u64,
}

impl From<LedgerOffset> for Position {
    fn from(offset: LedgerOffset) -> Self {
        Self { record: offset.record, item: offset.item, consumed: offset.consumed }
    }
}

/// Consecutive items of an output that a reader must read.
pub(super) struct Span {
    pub(super) start: Position,
    /// The number of items of the output up to its end.
    pub(super) end: u64,
    /// The number of items that were left out for the reader before it.
    left_out: u64,
}

/// Names a routed reader among the [`RoutedReaders`].
#[derive(Clone, Copy)]
pub(super) struct RouteId {
    siblings: usize,
    route: usize,
}

/// The routed readers of a ledger.
#[derive(Default)]
pub(super) struct RoutedReaders(Vec<Siblings>);

/// The readers whose links carry the same part of the items of one output.
struct Siblings {
    output: usize,
    path: Option<Path>,
    router: Router,
    /// For each route, the number of its reader, and the spans that this has not committed.
    readers: Vec<(usize, VecDeque<Span>)>,
}

impl RoutedReaders {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a `reader` that has to read all items from `start` to `end`.
    pub(super) fn add(
        &mut self,
        reader: usize,
        (output, path): (usize, Option<&Path>),
        (start, end): (Position, u64),
        (selector, switch): (&Selector, &RoutingSwitch),
    ) -> RouteId {
        let found = self.0.iter().position(|other| other.output == output && other.path.as_ref() == path);
        let index = found.unwrap_or_else(|| {
            let router = Router::new(switch);
            self.0.push(Siblings { output, path: path.cloned(), router, readers: Vec::new() });
            self.0.len() - 1
        });

        let mut spans = VecDeque::new();
        if start.consumed < end {
            spans.push_back(Span { start, end, left_out: 0 });
        }
        let siblings = &mut self.0[index];
        siblings.readers.push((reader, spans));
        RouteId { siblings: index, route: siblings.router.add(selector) }
    }

    /// Notes an `item` of `output` that begins at `start`. Calls `on_first_span` with each reader that had none.
    pub(super) fn note(
        &mut self,
        output: usize,
        item: &Value,
        start: Position,
        mut on_first_span: impl FnMut(usize),
    ) {
        for Siblings { path, router, readers, .. } in self.0.iter_mut().filter(|links| links.output == output)
        {
            let Ok(part) = path.as_ref().map(|path| path.resolve(item)).transpose() else { continue };

            router.route(part.as_ref().unwrap_or(item), |route, left_out| {
                let (reader, spans) = &mut readers[route];
                if spans.is_empty() {
                    on_first_span(*reader);
                }
                match spans.back_mut() {
                    Some(last) if last.end == start.consumed => last.end += 1,
                    _ => spans.push_back(Span { start, end: start.consumed + 1, left_out }),
                }
            });
        }
    }

    /// Returns the first span of a reader that it has not committed.
    pub(super) fn first_span(&self, id: RouteId) -> Option<&Span> {
        self.spans(id).front()
    }

    /// Returns the first span of a reader that ends after `consumed` items.
    pub(super) fn span_after(&self, id: RouteId, consumed: u64) -> Option<&Span> {
        let spans = self.spans(id);
        spans.get(spans.partition_point(|span| span.end <= consumed))
    }

    /// Forgets the spans of a reader that has committed `consumed` items. Returns whether that has removed its last one.
    pub(super) fn commit(&mut self, id: RouteId, consumed: u64) -> bool {
        let spans = &mut self.0[id.siblings].readers[id.route].1;
        let had_spans = !spans.is_empty();
        while spans.pop_front_if(|span| span.end <= consumed).is_some() {}
        had_spans && spans.is_empty()
    }

    /// Replaces the selector of a reader that has read `consumed` of the `emitted` items.
    ///
    /// From its next item on, it gets all that were noted so far. It thus judges each item by its old condition or by its
    /// new one, and changes between them once.
    pub(super) fn select(&mut self, id: RouteId, selector: Option<&Selector>, consumed: u64, emitted: u64) {
        let Siblings { router, readers, .. } = &mut self.0[id.siblings];
        router.select(id.route, selector);

        let spans = &mut readers[id.route].1;
        let next = spans.partition_point(|span| span.end <= consumed);
        spans.truncate(next + 1);
        if let Some(span) = spans.get_mut(next) {
            span.end = emitted;
            router.deliver_left_out(id.route, span.left_out);
        }
    }

    /// Returns the number of items that were left out for a reader before the first one that it has not committed.
    pub(super) fn left_out(&self, id: RouteId) -> u64 {
        match self.first_span(id) {
            Some(span) => span.left_out,
            None => self.0[id.siblings].router.left_out(id.route),
        }
    }

    fn spans(&self, id: RouteId) -> &VecDeque<Span> {
        &self.0[id.siblings].readers[id.route].1
    }
}
