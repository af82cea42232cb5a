//! Polls: sources that repeat a request, and remember how far they have read.
//!
//! ```text
//! position ──> tags of the inputs ──> request ──> page ──> the items that are new, and the next position
//! ```
//! The position is part of the source's state, so one checkpoint stores it together with those items.

mod by_answer;
mod by_cursor;
mod config;
mod rank;
mod source;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    exec::Timestamp,
    node::{Body, Context, Inputs, StageState},
};

pub use self::config::{Poll, PollConfig};
use self::source::PollFactory;

/// The names under which the tags of a poll read its position.
pub const FIELDS: &[&str] = &[CURSOR, LIMIT];
const CURSOR: &str = "cursor";
const LIMIT: &str = "limit";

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
    /// Makes the request with these `inputs`, whose tags have read `position` already. Returns the content of the answer.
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

/// Tells the new items of a page from those that were emitted, and keeps in a state what that needs.
trait Tracker: Send {
    fn position(&self) -> Position;

    /// Sets the time of the next page.
    fn set_time(&mut self, _now: Timestamp) {}

    /// Takes the `items` of the `answer` to the request at [`Tracker::position`]. An error changes nothing.
    fn take_page(&mut self, answer: &Value, items: Vec<Value>, state: &mut StageState) -> Result<Step>;
}

impl Poll {
    /// Returns the body of a node that repeats `request`.
    #[must_use]
    pub fn body(self, request: impl Fetch + 'static) -> Body {
        Body::source(PollFactory { poll: Arc::new(self), request: Arc::new(request) })
    }
}
