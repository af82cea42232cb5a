//! What a protocol provides, so that its machines can be polled and written to.
//!
//! A *point* is a named value of a machine, such as a register of Modbus.

use std::{ops::Range, time::Duration};

use async_trait::async_trait;
use kailash_core::{Error, Result, Text, Value, node::Context};

use crate::{machine_write::WriteDeadline, reading::Measured};

/// Where a point is stored. Points are merged into requests in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PointLocation {
    /// The device behind the connection. Each one fails by itself.
    pub(crate) unit: u8,
    pub(crate) area: u32,
    pub(crate) start: u32,
}

pub(crate) trait Point: Clone + Send + Sync + 'static {
    /// What the protocol calls a point. Its plural is the parameter that lists them.
    const NOUN: &'static str;
    /// The code of the error for a point that is described wrongly.
    const CONFIG_CODE: &'static str;
    /// The code of the error for a value that cannot be written.
    const VALUE_CODE: &'static str;

    fn name(&self) -> &Text;

    fn location(&self) -> PointLocation;

    /// Returns the error for a value that is not written because of `problem`.
    fn unwritable(name: &str, problem: &str) -> Error {
        Error::invalid(Self::VALUE_CODE, format!("cannot write `{name}`: {problem}"))
    }
}

/// Why a request has read nothing.
#[derive(Debug)]
pub(crate) enum ReadFailure {
    /// No request to the machine can succeed now.
    Unreachable(Error),
    /// No usable answer has come. Either the unit is gone, or it cannot serve this request.
    Unanswered(Error),
    /// The unit has answered that it does not serve this request.
    Refused(Error),
    /// The unit has answered that it may serve the request later.
    Busy(Error),
    /// The machine has announced a limit, under which these points must be merged again.
    Oversized,
}

impl ReadFailure {
    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::Unreachable(cause) | Self::Unanswered(cause) | Self::Refused(cause) | Self::Busy(cause) => {
                cause
            }
            Self::Oversized => Error::internal("the request for a single point is oversized"),
        }
    }
}

/// Why a write was not confirmed.
pub(crate) struct WriteFailure {
    pub(crate) cause: Error,
    pub(crate) is_in_doubt: bool,
}

/// A machine as a config describes it.
#[async_trait]
pub(crate) trait Machine: Send + Sync + 'static {
    type Point: Point;
    type Client: MachineClient<Point = Self::Point>;

    /// Returns a client, which connects at its first request, and at least one point.
    async fn open(&self, cx: &Context) -> Result<(Self::Client, Vec<Self::Point>)>;
}

/// A handle of the connection to a machine.
#[async_trait]
pub(crate) trait MachineClient: Send + Sync + 'static {
    type Point: Point;
    /// A value in the form in which it is sent.
    type Write: Send;

    /// Returns the wait for an answer.
    fn timeout(&self) -> Duration;

    /// Returns the points of each request. `points` are sorted by their location.
    fn merge(&self, points: &[Self::Point]) -> Vec<Range<usize>>;

    /// Returns a result for each of `points`, which are neighbours in one result of [`Self::merge`].
    async fn read(&mut self, points: &[Self::Point]) -> Result<Vec<Result<Measured>>, ReadFailure>;

    /// Checks and converts `value`. It may read, but never writes.
    async fn prepare(&self, point: &Self::Point, value: &Value) -> Result<Self::Write>;

    /// Sends `write` at most once. It checks `deadline` after all waits.
    async fn write(
        &self,
        point: &Self::Point,
        write: Self::Write,
        deadline: WriteDeadline,
    ) -> Result<(), WriteFailure>;

    /// Checks that the connection is open or can be opened, without a read.
    async fn check_connection(&self) -> Result<()>;

    /// Keeps the connection for a while after this client is dropped.
    fn keep_open(&self, cx: &Context);
}
