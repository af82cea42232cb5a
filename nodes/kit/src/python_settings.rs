//! The settings of the Python worker pool.

use std::num::NonZero;
use std::path::PathBuf;
use std::time::Duration;

/// The settings of a `PythonPool`.
#[derive(Debug, Clone)]
pub struct PythonSettings {
    /// The interpreter to run; `None` uses `python3` from the `PATH`.
    pub interpreter: Option<PathBuf>,
    /// The maximum number of worker processes; 0 counts as 1. Default: the available cores, at least 2.
    pub max_workers: usize,
    /// The address space limit (`RLIMIT_AS`) of one worker, in bytes. Default: 512 MiB. The interpreter needs about 50
    /// MiB, and numpy about 100 MiB more.
    pub memory: u64,
    /// The maximum JSON size of one reply, in bytes. Default: 64 MiB.
    pub max_reply: usize,
    /// The maximum captured output of one call, in bytes. Default: 64 KiB.
    pub max_captured_output: usize,
    /// The idle time after which a worker is killed. Default: 60 s.
    pub idle_timeout: Duration,
    /// The number of calls after which a worker is replaced; 0 counts as 1. Default: 10 000.
    pub calls_per_worker: u32,
    /// The timeout of a call that specifies none. Default: 30 s.
    pub default_timeout: Duration,
    /// Resolved paths that restricted code may not read, even if they are on the module path of the interpreter.
    pub closed: Vec<PathBuf>,
}

impl Default for PythonSettings {
    fn default() -> Self {
        Self {
            interpreter: None,
            max_workers: std::thread::available_parallelism().map_or(2, NonZero::get).max(2),
            memory: 512 << 20,
            max_reply: 64 << 20,
            max_captured_output: 64 << 10,
            idle_timeout: Duration::from_secs(60),
            calls_per_worker: 10_000,
            default_timeout: Duration::from_secs(30),
            closed: Vec::new(),
        }
    }
}
