//! What all operations of a case share: the clock, the cluster and a folder.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kailash::{
    exec::{Clock, Monotonic, Timestamp},
    functions::EdgeCluster,
};
use serde_json::{Value, json};
use tokio::time::Instant;

/// 2026-01-01T00:00:00Z, where the clock of each case starts.
const START_MILLIS: i64 = 1_767_225_600_000;

/// Follows tokio's paused time, so that sleeping bodies and timeouts move it too.
struct CaseClock(Instant);

impl Clock for CaseClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_unix_millis(START_MILLIS).after(self.0.elapsed())
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::default().after(self.0.elapsed())
    }
}

pub(crate) struct World {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster: EdgeCluster,
    /// An empty folder.
    pub(crate) folder: PathBuf,
}

impl World {
    pub(crate) fn new(folder: PathBuf) -> Self {
        let clock: Arc<dyn Clock> = Arc::new(CaseClock(Instant::now()));
        Self { cluster: EdgeCluster::with_clock(clock.clone()), clock, folder }
    }

    pub(crate) async fn set_clock(&self, seconds: f64) {
        // Calls that were dispatched start before the time moves.
        tokio::task::yield_now().await;
        tokio::time::advance(timestamp(seconds).saturating_since(self.clock.now())).await;
    }
}

/// Converts a time of the product to one of the cases.
pub(crate) fn seconds(time: Timestamp) -> f64 {
    time.saturating_since(timestamp(0.0)).as_secs_f64()
}

/// Converts a time of the cases to one of the product.
pub(crate) fn timestamp(seconds: f64) -> Timestamp {
    Timestamp::from_unix_millis(START_MILLIS).after(Duration::from_secs_f64(seconds))
}

/// Returns a required text field of an operation.
pub(crate) fn text<'a>(op: &'a Value, field: &str) -> &'a str {
    op[field].as_str().unwrap_or_else(|| panic!("`{field}` is not text in {op}"))
}

/// Returns the `args` or `kwargs` of an operation as the input of a function.
pub(crate) fn input(op: &Value) -> kailash::Value {
    op.get("kwargs").or(op.get("args")).cloned().unwrap_or_else(|| json!([])).into()
}

/// Converts an error to the form of the cases.
pub(crate) fn failure(error: &kailash::Error) -> Value {
    let kind = match (error.code(), error.kind()) {
        ("function.failed", _) => "function_failed",
        ("function.memory_limit", _) => "memory_limit",
        ("function.timeout", _) => "timeout",
        (_, kailash::ErrorKind::Missing) => "not_found",
        (_, kailash::ErrorKind::Unavailable) => "unavailable",
        (code, _) => code,
    };
    let cause = std::error::Error::source(error).map(ToString::to_string);
    json!({"error": {"kind": kind, "message": error.message(), "cause": cause}})
}

/// Converts a result to the form of the cases.
pub(crate) fn outcome(result: kailash::Result<impl serde::Serialize>) -> Value {
    result.map_or_else(|error| failure(&error), |value| json!(value))
}

/// Reads an optional field of an operation.
pub(crate) fn optional<T: serde::de::DeserializeOwned>(op: &Value, field: &str) -> Option<T> {
    op.get(field).map(|value| T::deserialize(value).unwrap())
}

/// Serializes a record of the product, with its field `time` as a time of the cases.
pub(crate) fn with_time(record: impl serde::Serialize, time: &str) -> Value {
    let mut record = json!(record);
    record[time] = json!(seconds(optional(&record, time).unwrap()));
    record
}
