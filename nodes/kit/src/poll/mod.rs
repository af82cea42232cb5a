//! Polls: sources that repeat a request, and remember how far they have read.
//!
//! ```text
//! position ──> tags of the inputs ──> request ──> page ──> the items that are new, and the next position
//! ```
//! The position is part of the source's state, so one checkpoint stores it together with those items.

mod by_answer;
mod by_cursor;
mod by_query;
mod by_sequence;
mod config;
mod names;
mod rank;
mod recent;
mod source;
#[cfg(test)]
mod tests;
mod xml_answer;

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    exec::Timestamp,
    node::{Body, Context, Inputs, StageState},
};
use tokio::time::Instant;

use self::{by_answer::AnswerTracker, by_cursor::CursorTracker, by_query::QueryTracker, source::PollFactory};
pub use self::{
    by_query::query_answer,
    config::{Poll, PollConfig},
};

/// The names under which the tags of a poll read its position.
pub const FIELDS: &[&str] = &[CURSOR, LIMIT];
const CURSOR: &str = "cursor";
const LIMIT: &str = "limit";

/// The most items from its cursor on that a poll remembers.
const MAX_SEEN: usize = 100_000;

/// Where the next request reads.
#[derive(Clone, Debug)]
pub struct Position {
    /// The value from which it reads, or the token. It is null before the first item, unless the poll has a `start`.
    pub cursor: Value,
    /// How many items it may ask for.
    pub limit: usize,
}

/// The request of a node that polls.
#[async_trait]
pub trait Fetch: Send + Sync {
    /// Makes the request with these `inputs`, whose tags have read `position` already. Returns the content of the answer,
    /// or the [`query_answer`] in a poll [of a query](Poll::of_query).
    ///
    /// # Errors
    /// Any failure of the request.
    async fn fetch(&self, inputs: Inputs, position: Position, cx: Context) -> Result<Value>;
}

/// What follows from a page.
struct Step {
    new_items: Vec<Value>,
    /// Whether more items may wait, so that the next request follows at once.
    has_more: bool,
}

/// The time of a request.
#[derive(Clone, Copy)]
struct Time {
    started: Instant,
    wall: Timestamp,
}

/// Tells the new items of a page from those that were emitted, and keeps in a state what that needs.
trait Tracker: Send {
    fn position(&self) -> Position;

    /// Returns why the poll may miss items although its requests succeed.
    fn trouble(&self) -> Option<&Error> {
        None
    }

    /// Takes the `items` of the `answer` to the request at [`Tracker::position`]. An error changes nothing.
    fn take_page(
        &mut self,
        answer: &Value,
        items: Vec<Value>,
        time: Time,
        state: &mut StageState,
    ) -> Result<Step>;
}

/// Returns the tracker that continues from the position in `state`.
fn resume_tracker(poll: &Arc<Poll>, state: &StageState) -> Box<dyn Tracker> {
    if poll.cursor.is_empty() {
        Box::new(AnswerTracker::resume(Arc::clone(poll), state))
    } else if poll.is_query {
        Box::new(QueryTracker::resume(poll, state))
    } else {
        Box::new(CursorTracker::resume(poll, state))
    }
}

fn too_many_to_remember() -> Error {
    let message = format!("the poll would have to remember more than {MAX_SEEN} items to drop their repeats");
    Error::new(ErrorKind::Limit, "poll.limit", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("shorten `poll.overlap`, or add a field such as `id` to `poll.cursor`")
}

impl Poll {
    /// Returns the body of a node that repeats `request`.
    #[must_use]
    pub fn body(self, request: impl Fetch + 'static) -> Body {
        Body::source(PollFactory { poll: Arc::new(self), request: Arc::new(request) })
    }
}
