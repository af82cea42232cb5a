//! Turns counted calls into the samples that the gates of a rollout judge.

use std::time::Duration;

use kailash_cluster::desired::CallSample;
use kailash_functions::{CallStats, FunctionRuntime};

/// Returns the sample of the calls that have ended, and of those that have been `running` for these times.
#[must_use]
pub fn call_sample(mut stats: CallStats, running: &[Duration]) -> CallSample {
    let calls = stats.calls;
    let errors = stats.errors;
    // A running call takes at least as long as it has taken so far.
    running.iter().for_each(|elapsed| stats.record(*elapsed, true));
    let p95_ms = stats.quantile(0.95).unwrap_or_default().as_secs_f64() * 1e3;
    CallSample { calls, errors, running: running.len() as u64, p95_ms, is_stream: false }
}

/// Returns the sample of the version of a function that `runtime` has now.
#[must_use]
pub fn function_sample(runtime: &FunctionRuntime, id: &str) -> CallSample {
    let Some(deployed) = runtime.get(id) else { return CallSample::default() };
    // In this order, a call that ends meanwhile is counted twice instead of never.
    let running = deployed.running_times();
    call_sample(deployed.stats(), &running)
}
