//! The source that makes the requests of a poll, waits between them, and tries again after a failure.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    data_warnings::reporting,
    exec::RetryDelays,
    node::{
        BoxFuture, CallInputs, Context, Emit, Inputs, Item, MAIN_PORT, Progress, Source, SourceFactory,
        StageState,
    },
    value,
};
use tokio::time::{Instant, sleep_until};

use super::{Fetch, Poll, Position, Time, Tracker, names, resume_tracker};
use crate::pull::within_pull;

/// The state key of what the stored position depends on.
const SHAPE: &str = "shape";
/// The waits after failures in a row. A poll that is less frequent than these still tries again within a minute.
const FAILURE_DELAYS: RetryDelays = RetryDelays::from_millis(1000, 60_000);
/// The longest wait that a service can demand.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

pub(super) struct PollFactory {
    pub(super) poll: Arc<Poll>,
    pub(super) request: Arc<dyn Fetch>,
}

impl PollFactory {
    fn source(&self, inputs_of: CallInputs) -> Box<dyn Source> {
        Box::new(PollSource {
            poll: Arc::clone(&self.poll),
            request: Arc::clone(&self.request),
            inputs_of,
            state: StageState::default(),
            tracker: None,
            in_flight: None,
            started_at: Instant::now(),
            due: Instant::now(),
            has_backlog: true,
            has_succeeded: false,
            failure_delays: FAILURE_DELAYS,
        })
    }
}

impl SourceFactory for PollFactory {
    fn open(&self, inputs: Inputs, _: &Context) -> Result<Box<dyn Source>> {
        Ok(self.source(Arc::new(move |_, _| Ok(inputs.clone()))))
    }

    fn open_poll(&self, inputs_of: CallInputs) -> Option<Box<dyn Source>> {
        Some(self.source(inputs_of))
    }
}

struct PollSource {
    poll: Arc<Poll>,
    request: Arc<dyn Fetch>,
    inputs_of: CallInputs,
    state: StageState,
    /// Made by the first pull, before which the flow has restored the state.
    tracker: Option<Box<dyn Tracker>>,
    /// A request outlasts a pull that has to return, because a service may charge for each.
    in_flight: Option<BoxFuture<'static, Result<Value>>>,
    /// When the last request has started, and when the next one is due.
    started_at: Instant,
    due: Instant,
    has_backlog: bool,
    has_succeeded: bool,
    failure_delays: RetryDelays,
}

impl PollSource {
    fn has_position(&self) -> bool {
        self.state.get(super::CURSOR).is_some() || names::stored(&self.state).next().is_some()
    }

    /// Returns the tracker, which continues from the stored position.
    fn resume(&mut self) -> Result<Box<dyn Tracker>> {
        let shape = self.poll.shape();
        if self.state.get(SHAPE) != Some(&shape) {
            if self.has_position() {
                let error =
                    Error::invalid("flow.state", "the stored position belongs to another `cursor` or `next`");
                return Err(
                    error.with_hint("to read from `start` again, raise the node's `flow.state_version`")
                );
            }
            self.state.set(SHAPE, shape);
        }

        Ok(resume_tracker(&self.poll, &self.state))
    }

    fn start_request(&self, position: Position, cx: &Context) -> BoxFuture<'static, Result<Value>> {
        let fields = value!({"cursor": (position.cursor.clone()), "limit": (position.limit)});
        let inputs = (self.inputs_of)(&fields, cx);
        let request = Arc::clone(&self.request);
        let cx = cx.clone();
        Box::pin(async move { request.fetch(inputs?, position, cx).await })
    }

    /// Takes an answer. Returns its new items.
    fn take_answer(
        &mut self,
        tracker: &mut dyn Tracker,
        answer: Result<Value>,
        cx: &Context,
    ) -> Result<Vec<Value>> {
        let answer = answer?;
        // A poll that has read items before has fitting settings, so a strange answer is a fault of the service.
        self.has_succeeded = self.has_succeeded || self.has_position();

        let time = Time { started: self.started_at, wall: cx.clock().now() };
        let step = reporting(cx, || {
            let (answer, items) = self.poll.read_answer(answer, cx)?;
            tracker.take_page(&answer, items, time, &mut self.state)
        })?;

        self.has_backlog = step.has_more;
        self.due = if step.has_more { Instant::now() } else { self.started_at + self.poll.every };
        self.has_succeeded = true;
        self.failure_delays = FAILURE_DELAYS;
        Ok(step.new_items)
    }

    /// Plans the next attempt. The source stays open, so it keeps its position also without a durable link.
    fn take_failure(&mut self, error: Error, cx: &Context) -> Result<()> {
        // A wrong query or password fails the start, so that a host returns to the previous version of the flow.
        let is_mistake = !self.has_succeeded && error.retry() == Retry::Never;
        if is_mistake || error.kind() == ErrorKind::Cancelled {
            return Err(error);
        }

        cx.report_connection(Err(&error));
        let demanded =
            if let Retry::After(wait) = error.retry() { wait.min(MAX_RETRY_AFTER) } else { Duration::ZERO };
        self.due = Instant::now() + self.failure_delays.next_delay().max(demanded);
        self.has_backlog = false;
        Ok(())
    }

    async fn poll_once(&mut self, tracker: &mut dyn Tracker, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut request = match self.in_flight.take() {
            Some(request) => request,
            None if within_pull(out, sleep_until(self.due)).await.is_none() => return Ok(()),
            None => {
                self.started_at = Instant::now();
                self.start_request(tracker.position(), cx)
            }
        };
        let Some(answer) = within_pull(out, &mut request).await else {
            self.in_flight = Some(request);
            return Ok(());
        };

        match self.take_answer(tracker, answer, cx) {
            Ok(items) => {
                cx.report_connection(tracker.trouble().map_or(Ok(()), Err));
                out.emit(MAIN_PORT, Item::all(items)).await
            }
            Err(error) => self.take_failure(error, cx),
        }
    }
}

#[async_trait]
impl Source for PollSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let mut tracker = match self.tracker.take() {
            Some(tracker) => tracker,
            None => self.resume()?,
        };
        self.poll_once(&mut *tracker, cx, out).await?;
        self.tracker = Some(tracker);
        Ok(Progress::More)
    }

    fn has_backlog(&self) -> bool {
        self.has_backlog
    }

    /// Without a cursor, an outage loses the readings of its time, like that of a machine.
    fn peer_keeps_items(&self) -> bool {
        !self.poll.cursor.is_empty() || self.poll.next.is_some()
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}
