//! The functions of one host.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex},
};

use kailash_core::{
    Result, Text, Value,
    exec::{Clock, SystemClock},
    locks::MutexExt,
};
use serde::Serialize;

use crate::{CallMetrics, CallStats, DeployedFunction, EdgeFunction, FunctionLog, LogLine, errors};

/// The totals of a host's functions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RuntimeSummary {
    /// The host.
    pub node_id: Text,
    /// The number of functions.
    pub functions_deployed: usize,
    /// Their calls, including the failed ones.
    pub total_invocations: u64,
    /// Their cold starts.
    pub cold_starts: u64,
    /// The number of functions that are warm.
    pub warm_functions: usize,
}

/// Holds the functions of one host and calls them. Clones share the functions.
///
/// It runs whatever is deployed to it: its caller decides whether a host has the capabilities and the capacity.
#[derive(Clone)]
pub struct FunctionRuntime {
    host: Text,
    clock: Arc<dyn Clock>,
    metrics: CallMetrics,
    functions: Arc<Mutex<BTreeMap<Text, Arc<DeployedFunction>>>>,
}

impl fmt::Debug for FunctionRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FunctionRuntime").field("host", &self.host).finish_non_exhaustive()
    }
}

impl FunctionRuntime {
    /// Creates the runtime of `host` with the system clock and its own metrics.
    pub fn new(host: impl Into<Text>) -> Self {
        Self::with(host, Arc::new(SystemClock::default()), CallMetrics::default())
    }

    /// Creates the runtime of `host`, which measures calls with `clock` and counts them in `metrics`.
    pub fn with(host: impl Into<Text>, clock: Arc<dyn Clock>, metrics: CallMetrics) -> Self {
        Self { host: host.into(), clock, metrics, functions: Arc::default() }
    }

    /// Returns the id of the host.
    #[must_use]
    pub fn host(&self) -> &Text {
        &self.host
    }

    /// Returns the metrics in which calls are counted.
    #[must_use]
    pub fn metrics(&self) -> &CallMetrics {
        &self.metrics
    }

    /// Adds a function, or atomically replaces the one with its id. It starts cold, with empty statistics.
    ///
    /// # Errors
    /// `function.invalid` if [its definition is not valid](crate::FunctionSpec::validate).
    pub fn deploy(&self, function: EdgeFunction) -> Result<()> {
        function.spec.validate()?;
        let id = function.spec.id.clone();
        let mut functions = self.functions.locked();
        // The log is kept, so that it still shows why a version was taken back.
        let log = functions.get(&id).map(|previous| previous.log().clone());
        let log = log.unwrap_or_else(|| FunctionLog::new(Arc::clone(&self.clock)));
        let stats = self.metrics.restart(&id, &self.host);
        let deployed = DeployedFunction::new(function, Arc::clone(&self.clock), stats, log);
        let previous = functions.insert(id, Arc::new(deployed));
        // Freeing a body can be slow, and must not delay calls.
        drop(functions);
        drop(previous);
        Ok(())
    }

    /// Removes a function with its statistics and log, and returns whether it was deployed.
    pub fn undeploy(&self, id: &str) -> bool {
        let mut functions = self.functions.locked();
        let Some((id, _removed)) = functions.remove_entry(id) else { return false };
        self.metrics.remove(&id, &self.host);
        drop(functions);
        true
    }

    /// Returns the version of a function that is deployed now.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<Arc<DeployedFunction>> {
        self.functions.locked().get(id).cloned()
    }

    /// Returns the functions, ordered by id.
    #[must_use]
    pub fn list(&self) -> Vec<EdgeFunction> {
        self.functions.locked().values().map(|deployed| deployed.function().clone()).collect()
    }

    /// Calls a function. By convention, `input` is a list of arguments or an object of named arguments.
    ///
    /// # Errors
    /// One of [`errors`].
    pub async fn invoke(&self, id: &str, input: Value) -> Result<Value> {
        let deployed = self.get(id).ok_or_else(|| errors::not_found(id))?;
        Ok(deployed.invoke(input).await?.output)
    }

    /// Prepares a function without calling it, and returns whether it is deployed.
    ///
    /// # Errors
    /// If its body cannot be loaded.
    pub async fn warm_up(&self, id: &str) -> Result<bool> {
        let Some(deployed) = self.get(id) else { return Ok(false) };
        deployed.warm_up().await?;
        Ok(true)
    }

    /// Returns whether a function is deployed and warm.
    #[must_use]
    pub fn is_warm(&self, id: &str) -> bool {
        self.get(id).is_some_and(|deployed| deployed.is_warm())
    }

    /// Returns the statistics of a function, which are empty if it is not deployed.
    #[must_use]
    pub fn stats(&self, id: &str) -> CallStats {
        self.get(id).map(|deployed| deployed.stats()).unwrap_or_default()
    }

    /// Returns the log lines of a function after the one numbered `sequence`.
    #[must_use]
    pub fn logs(&self, id: &str, sequence: u64) -> Vec<LogLine> {
        self.get(id).map(|deployed| deployed.log().after(sequence)).unwrap_or_default()
    }

    /// Returns the totals of all functions.
    #[must_use]
    pub fn summary(&self) -> RuntimeSummary {
        let functions = self.functions.locked();
        let mut total = CallStats::default();
        functions.values().for_each(|deployed| total.merge(&deployed.stats()));
        RuntimeSummary {
            node_id: self.host.clone(),
            functions_deployed: functions.len(),
            total_invocations: total.calls,
            cold_starts: total.cold_starts,
            warm_functions: functions.values().filter(|deployed| deployed.is_warm()).count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::Notify;

    use super::*;
    use crate::FunctionSpec;

    fn runtime_with(function: EdgeFunction) -> FunctionRuntime {
        let runtime = FunctionRuntime::new("host");
        runtime.deploy(function).unwrap();
        runtime
    }

    #[tokio::test]
    async fn panic_fails_only_its_call() {
        let spec = FunctionSpec { max_concurrent: 1, ..FunctionSpec::new("f") };
        let runtime = runtime_with(EdgeFunction::native(spec, |input, _| {
            assert!(!input.is_null(), "no input");
            Ok(input)
        }));
        let error = runtime.invoke("f", Value::Null).await.unwrap_err();
        assert_eq!(error.code(), "function.failed");
        assert!(runtime.logs("f", 0)[0].text.contains("no input"));
        assert_eq!(runtime.invoke("f", true.into()).await.unwrap(), Value::from(true));
    }

    #[tokio::test]
    async fn blocking_body_that_ignores_its_timeout_cannot_take_more_threads() {
        let (release, released) = mpsc::channel::<()>();
        let released = Mutex::new(released);
        let spec = FunctionSpec { max_concurrent: 1, timeout_seconds: 0.01, ..FunctionSpec::new("f") };
        let runtime = runtime_with(EdgeFunction::native_blocking(spec, move |_, _| {
            Ok(released.locked().recv().is_ok().into())
        }));
        assert_eq!(runtime.invoke("f", Value::Null).await.unwrap_err().code(), "function.timeout");
        assert_eq!(runtime.invoke("f", Value::Null).await.unwrap_err().code(), "function.busy");
        assert_eq!(runtime.stats("f").calls, 1);
        drop(release);
    }

    #[tokio::test]
    async fn call_is_listed_while_it_runs_and_fails_if_its_caller_gives_up() {
        let never = |_, _| std::future::pending();
        let runtime = runtime_with(EdgeFunction::native_async(FunctionSpec::new("f"), never));
        let deployed = runtime.get("f").unwrap();
        tokio::select! {
            biased;
            _ = deployed.invoke(Value::Null) => unreachable!("the body never returns"),
            () = async { assert_eq!((deployed.running_times().len(), deployed.stats().calls), (1, 0)) } => {}
        }
        let stats = deployed.stats();
        assert_eq!((deployed.running_times().len(), stats.calls, stats.errors), (0, 1, 1));
        assert!(runtime.logs("f", 0)[0].text.contains("stopped waiting"));
    }

    #[tokio::test]
    async fn call_in_progress_keeps_its_version_and_is_not_counted_for_the_next() {
        let gate = Arc::new(Notify::new());
        let awaited = Arc::clone(&gate);
        let runtime = runtime_with(EdgeFunction::native_async(FunctionSpec::new("f"), move |_, _| {
            let gate = Arc::clone(&awaited);
            async move {
                gate.notified().await;
                Ok("old".into())
            }
        }));
        let (output, ()) = tokio::join!(biased; runtime.invoke("f", Value::Null), async {
            runtime.deploy(EdgeFunction::native(FunctionSpec::new("f"), |_, _| Ok("new".into()))).unwrap();
            gate.notify_one();
        });
        assert_eq!(output.unwrap(), Value::from("old"));
        assert_eq!(runtime.metrics().stats(Some("f"), None).calls, 0);
    }
}
