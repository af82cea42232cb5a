//! The settings of a runtime: limits, failure policy, hooks, clocks and journal.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    DEFAULT_MAX_VALUE_BYTES, Error, Result,
    exec::{Clock, FailurePolicy, SystemClock},
};

use super::{TimerClock, events::Hook};
use crate::{journal::Journal, trace::Tracer};

/// Which outputs are retained after their last read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutputRetention {
    /// Retain the outputs of every node for the results.
    #[default]
    All,
    /// Retain only declared outputs and those of nodes without outgoing connections. Other outputs are dropped after
    /// their last read.
    Leaves,
}

/// The settings of a runtime. A workflow's own failure policy takes precedence. If both set a timeout, the shorter one
/// applies.
///
/// ```
/// # use std::time::Duration;
/// # use kailash_runtime::{LocalRuntime, Settings};
/// let settings = Settings { timeout: Some(Duration::from_secs(60)), ..Settings::default() };
/// let runtime = LocalRuntime::with_settings(kailash_core::Services::default(), settings)?;
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
pub struct Settings {
    /// The maximum number of async nodes in flight per run.
    pub max_concurrency: usize,
    /// The timeout of a run.
    pub timeout: Option<Duration>,
    /// How a node failure affects the rest of a run.
    pub on_failure: FailurePolicy,
    /// Which outputs are retained after their last read.
    pub keep: OutputRetention,
    /// The memory that the values of one run may take, in bytes; 16 GiB by default. Data that several values share counts
    /// once. The node whose output exceeds the limit fails with kind `Limit`, code `value.memory`.
    pub max_value_bytes: u64,
    /// The number of batches that a stream connection buffers before it blocks its producer.
    pub link_capacity: usize,
    /// The number of threads that may be stuck in compute nodes past their timeout before such nodes are rejected.
    pub max_stuck: usize,
    /// Called with every event of every run.
    pub hooks: Vec<Hook>,
    /// Creates the spans of nodes, so that work on a worker belongs to the trace of its node.
    pub tracer: Option<Arc<dyn Tracer>>,
    /// The source of wall-clock and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// The clock for waits whose deadlines must carry over from one process to the next. Deadlines in journals and in
    /// [`RunError::Suspended`](crate::RunError::Suspended) use its steady time. Without it, a run ignores jumps of
    /// `clock` while it waits in this process.
    pub timer_clock: Option<Arc<dyn TimerClock>>,
    /// The journal that persists the progress of runs, so that they can resume after a crash. With `None`, nothing is
    /// persisted.
    pub journal: Option<Journal>,
    /// Whether to suspend idle runs. A run that only waits for a time or a signal then ends with
    /// [`RunError::Suspended`](crate::RunError::Suspended) and can be resumed later. Requires a journal. If `false`,
    /// such a run waits in memory.
    pub park: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            max_concurrency: 64,
            timeout: None,
            on_failure: FailurePolicy::default(),
            keep: OutputRetention::default(),
            max_value_bytes: DEFAULT_MAX_VALUE_BYTES,
            link_capacity: 4,
            max_stuck: 8,
            hooks: Vec::new(),
            tracer: None,
            clock: Arc::new(SystemClock::default()),
            timer_clock: None,
            journal: None,
            park: false,
        }
    }
}

impl Settings {
    /// Validates the settings.
    ///
    /// # Errors
    /// Kind `Invalid` for a limit of zero, or for `park` without a journal.
    pub fn validate(&self) -> Result<()> {
        if self.max_concurrency == 0 || self.link_capacity == 0 {
            return Err(Error::invalid(
                "settings.zero",
                "max_concurrency and link_capacity must be at least 1",
            ));
        }
        if self.max_value_bytes == 0 {
            return Err(Error::invalid("settings.zero", "max_value_bytes must be at least 1"));
        }
        if self.park && self.journal.is_none() {
            return Err(Error::invalid("settings.park", "`park` needs a journal"));
        }
        if self.timeout.is_some_and(|timeout| timeout.is_zero()) {
            return Err(Error::invalid("settings.timeout", "timeout must be greater than 0"));
        }
        Ok(())
    }
}
