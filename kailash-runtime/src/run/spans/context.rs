//! Enters a span on whichever thread runs a body.

use std::{borrow::Borrow, future::poll_fn, pin::Pin};

use tracing::{Span, dispatcher, level_filters::LevelFilter};

/// Returns the current span, for a body that runs elsewhere. Without a subscriber, it costs one atomic load.
pub(crate) fn current_span() -> Span {
    if LevelFilter::current() == LevelFilter::OFF { Span::none() } else { Span::current() }
}

/// Calls `body` inside `span`, with the span's subscriber as the default. The caller of a run may have installed that
/// subscriber for its own thread only. An owned span is dropped there too, because closing it releases its parent
/// through the default subscriber.
pub(crate) fn in_span<T>(span: impl Borrow<Span>, body: impl FnOnce() -> T) -> T {
    match span.borrow().with_subscriber(|(_, subscriber)| subscriber.clone()) {
        Some(subscriber) => dispatcher::with_default(&subscriber, move || span.borrow().in_scope(body)),
        None => body(),
    }
}

/// Polls `future` like [`in_span`] calls a body.
pub(crate) fn instrumented<F: Future + Unpin>(span: Span, mut future: F) -> impl Future<Output = F::Output> {
    poll_fn(move |task| in_span(&span, || Pin::new(&mut future).poll(task)))
}
