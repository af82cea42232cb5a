//! Function bodies in Python, which run in confined worker processes.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Map, Result, Value};
use kailash_functions::{CallContext, FunctionBody, FunctionSpec, Grants, errors};
use kailash_nodes_kit::policy::NodePolicy;
use kailash_nodes_python::python::{
    Call, Mode, Preparation, PythonError, PythonPool, PythonSettings, Reply, START_TIMEOUT, Sandbox,
};
use serde_json::json;

/// The address space that the interpreter needs before it runs a function.
const INTERPRETER_BYTES: u64 = 48 << 20;

/// The source is sent to the worker with each call.
const MAX_SOURCE_BYTES: usize = 1 << 20;

/// The time that a module has to load, even if the timeout of its function is shorter.
const MIN_LOAD_LIMIT: Duration = Duration::from_secs(30);

/// A Python module with a function `handler`, or the one that `entry` names.
pub(super) struct PythonFunction {
    spec: FunctionSpec,
    source: String,
    driver: Arc<str>,
    /// Not shared with other functions: calls in one worker could read each other's environment, and the memory limit
    /// is that of the worker.
    pool: PythonPool,
}

impl PythonFunction {
    /// Checks the function against `policy`, and loads its module once.
    pub(super) async fn load(code: &[u8], spec: &FunctionSpec, policy: &NodePolicy) -> Result<Self> {
        let settings = pool_settings(spec, policy)?;
        let source = std::str::from_utf8(code).ok().filter(|source| source.len() <= MAX_SOURCE_BYTES);
        let source = source.ok_or_else(|| {
            errors::invalid_module(&spec.id, "it is not UTF-8 of at most 1 MiB (a fixed limit)")
        })?;
        let driver = include_str!("handler.py").into();
        let pool = PythonPool::new(settings.clone());
        let checked = Self {
            spec: spec.clone(),
            source: source.trim_start_matches('\u{feff}').to_owned(),
            driver,
            pool,
        };
        let loaded = checked.load_module().await;
        // A function that is not called keeps no process.
        checked.pool.shutdown().await;
        match loaded {
            Ok(_) => Ok(Self { pool: PythonPool::new(settings), ..checked }),
            Err(error @ PythonError::Raised { .. }) => Err(errors::invalid_module(&spec.id, error)),
            Err(error) => Err(checked.start_error(error)),
        }
    }

    /// Loads the module in a worker, without calling it.
    async fn load_module(&self) -> Result<Reply, PythonError> {
        self.pool.call(self.request(None)?).await.map_err(without_driver_line)
    }

    /// Returns the request that calls the function, or that only loads its module if there are no `arguments`.
    fn request(&self, arguments: Option<&Value>) -> Result<Call, PythonError> {
        let mut inputs = Map::new();
        let mut timeout = load_limit(&self.spec);
        if let Some(arguments) = arguments {
            inputs.insert("arguments", arguments.clone());
            timeout = self.spec.limits().timeout;
        }
        inputs.insert("environment", json!(self.spec.environment));
        inputs.insert("source", self.source.as_str());
        inputs.insert("entry", self.spec.entry.as_deref().unwrap_or("handler"));

        let inputs = serde_json::to_vec(&inputs)
            .map_err(|error| PythonError::NotJson { message: error.to_string() })?;
        let code = Arc::clone(&self.driver);
        Ok(Call { code, mode: Mode::Exec, inputs, sandbox: Sandbox::Restricted, timeout: Some(timeout) })
    }

    /// Like [`Self::error`], for the time before the function is called.
    fn start_error(&self, error: PythonError) -> Error {
        let PythonError::Timeout { after } = error else { return self.error(error) };
        let reason = format!("Python did not start and load its module within {} s", after.as_secs());
        errors::failed(&self.spec.id, reason)
            .with_hint("do less when the module is imported, or raise the timeout")
    }

    fn error(&self, error: PythonError) -> Error {
        let id = &self.spec.id;
        let limits = self.spec.limits();
        match error {
            PythonError::Timeout { .. } => errors::timeout(id, limits.timeout),
            PythonError::MemoryLimit => errors::memory_limit(id, limits.memory_bytes),
            PythonError::OutputLimit { limit } => errors::output_limit(id, limit),
            PythonError::Raised { exception, .. } if exception == "RecursionError" => errors::stack_limit(id),
            other => errors::failed(id, other),
        }
    }
}

#[async_trait]
impl FunctionBody for PythonFunction {
    async fn call(&self, input: Value, call: &CallContext<'_>) -> Result<Value> {
        let request = self.request(Some(&input)).map_err(|error| self.error(error))?;
        let reply = match self.pool.call_prepared(request, &ModuleLoad { function: self, call }).await {
            Ok(reply) => reply,
            Err(error) if call.is_starting() => return Err(self.start_error(without_driver_line(error))),
            Err(error) => return Err(self.error(without_driver_line(error))),
        };
        call.log(&reply.printed);
        reply.to_value()
    }

    async fn warm_up(&self) -> Result<()> {
        self.load_module().await.map(drop).map_err(|error| self.start_error(error))
    }
}

/// Loads the module in a new worker while the timeout of the call is paused.
struct ModuleLoad<'a> {
    function: &'a PythonFunction,
    call: &'a CallContext<'a>,
}

impl Preparation for ModuleLoad<'_> {
    fn begin(&self) -> Result<Call, PythonError> {
        self.call.begin_startup();
        self.function.request(None)
    }

    fn end(&self, took: Duration, printed: &str) {
        self.call.record_startup(took);
        self.call.log(printed);
    }
}

/// Returns how long the module of a function may take to load.
fn load_limit(spec: &FunctionSpec) -> Duration {
    spec.limits().timeout.max(MIN_LOAD_LIMIT)
}

/// Returns how long a call may wait for Python to start and to load the module.
pub(super) fn start_limit(spec: &FunctionSpec) -> Duration {
    START_TIMEOUT + load_limit(spec)
}

/// Removes the line of an exception whose only frame is the driver's, because that line would mislead.
fn without_driver_line(mut error: PythonError) -> PythonError {
    if let PythonError::Raised { line, traceback, .. } = &mut error
        && traceback.matches("\n  File ").count() == 1
    {
        *line = None;
    }
    error
}

/// Returns the settings of workers with the limits of `spec`, unless `policy` forbids them.
fn pool_settings(spec: &FunctionSpec, policy: &NodePolicy) -> Result<PythonSettings> {
    if spec.grants != Grants::default() || spec.fuel.is_some() {
        let error = errors::invalid(&spec.id, "`grants` and `fuel` apply only to WebAssembly");
        return Err(error.with_hint("remove them, or build a component with `kailash fn build`"));
    }
    let limits = spec.limits();
    let mut settings = policy.python_settings();
    if let Some(rules) = policy.settings() {
        let is_python = |name: &String| matches!(name.as_str(), "PythonCode" | "PythonCodeNode");
        if rules.types.as_ref().is_some_and(|types| !types.iter().any(is_python)) {
            let message =
                format!("the function `{}` is Python, and `nodes.types` lacks `PythonCode`", spec.id);
            return Err(Error::new(ErrorKind::Denied, "policy.type", message)
                .with_hint("list it in the host's config, or deploy WebAssembly"));
        }
        let memory_mb = rules.python.memory_mb;
        let timeout_s = rules.python.timeout_s;
        if spec.memory_mb > memory_mb || spec.timeout_seconds > f64::from(timeout_s) {
            let reason =
                format!("`nodes.python` of the host allows at most {memory_mb} MiB and {timeout_s} s");
            return Err(errors::invalid(&spec.id, reason).with_hint("lower `memory_mb` or `timeout_seconds`"));
        }
    }
    settings.memory = INTERPRETER_BYTES + limits.memory_bytes;
    settings.max_reply = settings.max_reply.min(limits.output_bytes);
    Ok(settings)
}
