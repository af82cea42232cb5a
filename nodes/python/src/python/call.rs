//! The request to run user code, and its reply.

use std::sync::Arc;
use std::time::Duration;

use kailash_core::{Error, Value};

use super::PythonError;

/// How the code of a [`Call`] is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Statements. The inputs are global names, every call has fresh globals, and the value of the
    /// variable `result` is the reply.
    Exec,
    /// Like [`Mode::Exec`], but the statements may use `await`, `async for` and `async with` at the top level. They run
    /// in a separate event loop.
    AsyncExec,
    /// [`Call::code`] is a JSON list of sources that are applied in order, each to the result of the previous one. The
    /// first receives the input `data` (`None` if absent). The last result is the reply. A source is one of:
    ///
    /// - a lambda or a single `def`, which is called. A list is passed element by element if the function takes exactly
    ///   one parameter, so `lambda x: x * 2` turns `[1, 2, 3]` into `[2, 4, 6]`;
    /// - another expression, which is evaluated with the inputs as variables and the current value as `data` and `x`. A
    ///   callable result (`sorted`, `len`) is called with the current value;
    /// - statements, which see the same variables, see the current value also as `result`, and must set `result`.
    Transform,
}

impl Mode {
    pub(super) fn code(self) -> u8 {
        match self {
            Self::Exec => 0,
            Self::AsyncExec => 1,
            Self::Transform => 2,
        }
    }
}

/// The trust level of the code of a [`Call`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Sandbox {
    /// The kernel denies the code access to files, sockets, processes and signals. The code can read the files that
    /// Python needs (its library, shared libraries, time zones) and can use threads.
    Restricted,
    /// The code has the permissions of this process, with only `TMPDIR` and `TZ` of its environment, and the same memory, time and output
    /// limits. A child process that it moves to another process group outlives it.
    Trusted,
}

/// One request to run user code.
///
/// Values are encoded as JSON, with two single-key objects for types that JSON lacks. Bytes are `{"$bytes":
/// "<base64>"}`. A one-dimensional numeric array is `{"$array": {"dtype": "f64", "data": "<base64 of little endian
/// numbers>"}}`, where dtype is `f64`, `f32`, or `i` or `u` with 8, 16, 32 or 64. The code sees an array as a numpy
/// array if numpy can be imported, otherwise as an `array.array`. An input may also have a `shape`.
#[derive(Debug, Clone)]
pub struct Call {
    /// The Python source; for [`Mode::Transform`] a JSON list of sources.
    pub code: Arc<str>,
    /// How the code is run.
    pub mode: Mode,
    /// One JSON object of the inputs, by name.
    pub inputs: Vec<u8>,
    /// The trust level of the code.
    pub sandbox: Sandbox,
    /// The timeout, measured from when a worker is ready. `None` uses
    /// [`PythonSettings::default_timeout`](kailash_nodes_kit::python_settings::PythonSettings::default_timeout).
    pub timeout: Option<Duration>,
}

/// The result of a successful [`Call`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The value, as JSON.
    ///
    /// Bytes and arrays are encoded as in [`Call`], multi-dimensional arrays as nested lists. Tuples and sets become
    /// lists (sets sorted if possible), numpy scalars and `Decimal` become numbers, and dates and times use ISO format.
    /// A pandas data frame becomes a list of records, which include its labels. Keys that are numbers, booleans or `None` become strings, as in
    /// Python's `json`. An integer beyond 64 bits is refused, because a reader would round it.
    /// The value may be nested as deeply as Python can write it, which exceeds the limit of many parsers.
    pub value: Vec<u8>,
    /// The captured standard output and standard error, in order. Output beyond
    /// [`PythonSettings::max_captured_output`](kailash_nodes_kit::python_settings::PythonSettings::max_captured_output) is truncated, and a final
    /// line reports that.
    pub printed: String,
}

/// What a worker has answered to one call. The code may have printed even if it has failed.
#[derive(Debug)]
pub(crate) struct CallAnswer {
    pub(crate) value: Result<Vec<u8>, PythonError>,
    pub(crate) printed: String,
}

impl CallAnswer {
    pub(crate) fn into_reply(self) -> Result<Reply, PythonError> {
        Ok(Reply { value: self.value?, printed: self.printed })
    }

    /// Returns the answer to a request of one call. If the request as a whole has failed, that is the call's failure.
    pub(crate) fn only(answers: Result<Vec<Self>, PythonError>) -> Self {
        let none = || PythonError::WorkerDied { status: "it sent no answer".to_owned() };
        let answer = answers.and_then(|mut answers| answers.pop().ok_or_else(none));
        answer.unwrap_or_else(|error| Self { value: Err(error), printed: String::new() })
    }
}

impl Reply {
    /// Parses the result.
    ///
    /// # Errors
    /// Kind `Invalid` if a [`Value`] cannot hold it.
    pub fn to_value(&self) -> kailash_core::Result<Value> {
        // The JSON reader would take an array of these types for a map.
        let json = String::from_utf8_lossy(&self.value);
        let mut dtypes =
            json.split(r#"{"$array":{"dtype":""#).skip(1).filter_map(|rest| rest.split('"').next());
        if let Some(dtype) = dtypes.find(|dtype| ["i8", "u16", "u32", "u64"].contains(dtype)) {
            let message =
                format!("an array of `{dtype}` cannot be returned: convert it to a list or to `i64`");
            return Err(Error::invalid("python.value", message));
        }
        Value::from_json_slice(&self.value)
    }
}
