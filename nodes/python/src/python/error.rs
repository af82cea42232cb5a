//! The errors of a Python call.

use std::fmt::{self, Display, Formatter};
use std::io;
use std::time::Duration;

/// The error of a [`PythonPool::call`](super::PythonPool::call).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PythonError {
    /// No usable interpreter was found.
    #[error("no usable python3: {hint}")]
    NoInterpreter {
        /// What was tried and how to fix it.
        hint: String,
    },
    /// This host cannot sandbox a worker, so restricted code does not run.
    #[error("python code cannot be sandboxed on this host, which lacks {missing}")]
    SandboxUnavailable {
        /// The missing feature.
        missing: String,
    },
    /// The code does not compile.
    #[error("python syntax error{}: {message}", LineSuffix(*line))]
    Syntax {
        /// Python's message.
        message: String,
        /// The line of the user's source, from 1.
        line: Option<u32>,
    },
    /// The code raised an exception, also `SystemExit` or `KeyboardInterrupt`.
    #[error("python raised {exception}{}: {message}", LineSuffix(*line))]
    Raised {
        /// The name of the exception's type, such as `KeyError`.
        exception: String,
        /// The exception's message, truncated to 8192 characters.
        message: String,
        /// The innermost line of the user's source, from 1.
        line: Option<u32>,
        /// The traceback as Python prints it, with the frames of the user's code only.
        traceback: String,
    },
    /// The code exceeded its timeout; the worker was killed.
    #[error("python code timed out after {after:?}")]
    Timeout {
        /// The timeout.
        after: Duration,
    },
    /// The code exceeded the memory limit; the worker was killed.
    #[error("python code exceeded the memory limit of its worker")]
    MemoryLimit,
    /// The value exceeds the maximum reply size; the worker was killed.
    #[error("the result of the python code is longer than {limit} bytes")]
    OutputLimit {
        /// The maximum reply size, in bytes.
        limit: usize,
    },
    /// The code ended without setting `result`.
    #[error("the python code did not set `result`")]
    NoResult,
    /// A value has no JSON form, or the inputs are not a JSON object.
    #[error("unsupported value: {message}")]
    NotJson {
        /// The affected value and the reason.
        message: String,
    },
    /// The worker exited during the call, or violated the protocol and was killed.
    #[error("the python worker died: {status}")]
    WorkerDied {
        /// The exit status or the protocol violation.
        status: String,
    },
    /// The pool has been shut down.
    #[error("the python pool is shut down")]
    Closed,
    /// The worker could not be started or reached.
    #[error("cannot reach a python worker")]
    Io(#[from] io::Error),
}

impl PythonError {
    /// Returns whether a retry of the same call may succeed.
    #[must_use]
    pub fn retryable(&self) -> bool {
        match self {
            Self::Timeout { .. } | Self::WorkerDied { .. } | Self::Io(_) => true,
            Self::NoInterpreter { .. }
            | Self::SandboxUnavailable { .. }
            | Self::Syntax { .. }
            | Self::Raised { .. }
            | Self::MemoryLimit
            | Self::OutputLimit { .. }
            | Self::NoResult
            | Self::NotJson { .. }
            | Self::Closed => false,
        }
    }
}

/// Formats an optional line number as ` on line N`.
struct LineSuffix(Option<u32>);

impl Display for LineSuffix {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(line) => write!(f, " on line {line}"),
            None => Ok(()),
        }
    }
}
