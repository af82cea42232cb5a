//! Shared code of the Python nodes: builds pool calls and converts their replies and errors.

mod body;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Services, Value,
    node::{Body, BuildContext, Context, Effect, Output, Role, Setup, Spec},
    validate::Issue,
    workflow::DocumentFolder,
};
use kailash_nodes_kit::{files::WorkDir, policy::NodePolicy};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::body::ScriptBody;
use crate::{
    environment::ScriptEnvironment,
    non_finite,
    python::{Call, CallAnswer, Mode, PythonError, PythonPool, Sandbox},
};

/// The name of the pool service in error messages.
pub(crate) const POOL_SERVICE: &str = "python";

/// `tempfile` hides the refusal of the sandbox behind an error of its own.
pub(crate) const TEMPORARY_FILE_HINT: &str = "the sandbox allows no temporary file: use `io.BytesIO`, or set `sandbox_mode: trusted` if you trust the code";

/// Returns the spec shared by all node types that run Python statements.
pub(crate) fn spec(name: &'static str, summary: &'static str) -> Spec {
    let result = "The value of the variable `result` after the last statement.";
    Spec::new(name, "code", summary)
        .open_inputs()
        .outputs([Output::new("result", Kind::Any, result)])
        .requires::<PythonPool>(POOL_SERVICE)
}

/// The trust level of user code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(transform = Role::Sandbox)]
pub enum SandboxMode {
    /// The kernel denies the code access to files, sockets and processes.
    #[default]
    Restricted,
    /// The code has the same permissions as this process.
    Trusted,
}

impl SandboxMode {
    /// Returns the effect of code in this mode: restricted code has no side effects.
    pub(crate) fn effect(self) -> Effect {
        match self {
            Self::Restricted => Effect::Pure,
            Self::Trusted => Effect::Effectful,
        }
    }

    /// Returns the working folder of trusted code, unless its document keeps the root, as format 1 does.
    pub(crate) fn folder(self, is_short_form: bool, cx: &BuildContext<'_>) -> Option<PathBuf> {
        let has_folder = is_short_form || cx.services.get::<DocumentFolder>().is_some();
        if self == Self::Restricted || !has_folder {
            return None;
        }
        std::path::absolute(Path::new(".").join(WorkDir::of(cx).0)).ok()
    }

    pub(crate) fn sandbox(self) -> Sandbox {
        match self {
            Self::Restricted => Sandbox::Restricted,
            Self::Trusted => Sandbox::Trusted,
        }
    }

    /// Returns the label of the worker process in the warmup report.
    fn process_label(self) -> &'static str {
        match self {
            Self::Restricted => "1 Python process (restricted)",
            Self::Trusted => "1 Python process (trusted)",
        }
    }

    /// Ensures that `pool` has an idle worker for this mode.
    async fn warm_up(self, pool: PythonPool, cx: Context) -> Result<()> {
        let environment = ScriptEnvironment::default();
        let noop =
            Script { code: "result = 0".into(), mode: Mode::Exec, sandbox: self, timeout: None, environment };
        noop.run(&pool, &Map::new(), &cx).await.map(drop)
    }
}

/// Python source and its execution settings.
#[derive(Clone)]
pub struct Script {
    /// The Python source.
    pub code: Arc<str>,
    /// How the code is run.
    pub mode: Mode,
    /// Whether the code is confined.
    pub sandbox: SandboxMode,
    /// The time limit of a call, if the node sets one.
    pub timeout: Option<Duration>,
    /// What the code finds when it starts.
    pub environment: ScriptEnvironment,
}

impl Script {
    /// Builds a node body that runs the script with all inputs that are present.
    pub(crate) fn body(mut self, cx: &BuildContext<'_>) -> Result<Body> {
        let policy = NodePolicy::of(cx.services);
        if self.sandbox == SandboxMode::Trusted {
            policy.check_trusted_python()?;
        }
        let limit = policy.settings().map(|settings| settings.python.timeout());
        if let (Some(timeout), Some(limit)) = (&mut self.timeout, limit) {
            *timeout = limit.min(*timeout);
        }
        let pool = pool(cx.services)?.clone();
        let idle = pool.clone();
        let sandbox = self.sandbox;
        let body = Body::future_with(ScriptBody::new(self, pool, cx.inputs, limit.is_some()));
        Ok(body.with_warmup(sandbox.process_label(), move |cx| sandbox.warm_up(idle.clone(), cx)))
    }

    /// Runs the script with `variables`.
    ///
    /// # Errors
    /// Fails if the script or its worker fails.
    pub async fn run(&self, pool: &PythonPool, variables: &Map, cx: &Context) -> Result<Value> {
        cx.check()?;
        let answers = pool.call_several(&self.to_call(self.encode(variables)?), &[]).await;
        self.value_of(CallAnswer::only(answers), cx)
    }

    /// Returns the value of a call, and passes on what it has printed.
    pub(crate) fn value_of(&self, answer: CallAnswer, cx: &Context) -> Result<Value> {
        if !answer.printed.is_empty() {
            tracing::info!(target: "kailash::python", unit = %cx.unit(), "{}", answer.printed.trim_end());
            cx.print(&answer.printed);
        }

        let reply = answer.into_reply().map_err(|error| self.sandbox.error(error))?;
        let value = reply.to_value().map_err(|error| {
            let message = format!("cannot convert the result to a value: {}", error.message());
            Error::invalid("python.value", message).at("result")
        })?;
        let tagged = self.environment.objects && non_finite::has_tag(&reply.value);
        Ok(if tagged { non_finite::untag(&value) } else { value })
    }

    /// Returns the inputs of a call with `variables`.
    pub(crate) fn encode(&self, variables: &Map) -> Result<Vec<u8>> {
        let inputs = match serde_json::to_vec(variables) {
            Err(_) if self.environment.objects => serde_json::to_vec(&non_finite::tag_fields(variables)),
            encoded => encoded,
        };
        inputs.map_err(|error| {
            let unencodable = variables.iter().find(|(_, value)| value.to_json().is_err());
            let error = Error::invalid("python.value", format!("cannot pass an input to python: {error}"));
            match unencodable {
                Some((name, _)) => error.at(format!("input {name}")),
                None => error,
            }
        })
    }

    pub(crate) fn to_call(&self, inputs: Vec<u8>) -> Call {
        let code = Arc::clone(&self.code);
        Call { code, mode: self.mode, inputs, sandbox: self.sandbox.sandbox(), timeout: self.timeout }
    }
}

impl SandboxMode {
    /// Converts the error of a worker in this mode into a node error.
    pub(crate) fn error(self, error: PythonError) -> Error {
        let message = error.to_string();
        let new = |kind, code| Error::new(kind, code, message.clone());
        let permanent = |kind, code| new(kind, code).with_retry(Retry::Never);
        let mapped = match &error {
            PythonError::NoInterpreter { hint } => {
                permanent(ErrorKind::Unavailable, "python.missing").with_hint(hint.clone())
            }
            PythonError::SandboxUnavailable { .. } => permanent(ErrorKind::Unavailable, "python.sandbox")
                .with_hint(
                    "set `sandbox_mode` to trusted if you trust the code, or run it on a newer Linux kernel",
                ),
            PythonError::Syntax { line, .. } => {
                at_line(permanent(ErrorKind::Invalid, "python.syntax"), *line)
            }
            PythonError::Raised { exception, message, line, .. } => {
                at_line(self.raised(exception, message, &new), *line)
            }
            PythonError::Timeout { .. } => new(ErrorKind::Timeout, "python.timeout")
                .with_hint("increase the node's `timeout` (in seconds); `nodes.python.timeout_s` caps it"),
            PythonError::MemoryLimit => permanent(ErrorKind::Limit, "python.memory")
                .with_hint("process less data at once, or raise `nodes.python.memory_mb` of a host"),
            PythonError::OutputLimit { .. } => permanent(ErrorKind::Limit, "python.output")
                .with_hint("return less data; only a program can raise `PythonSettings::max_reply`"),
            PythonError::NoResult => permanent(ErrorKind::Invalid, "python.no_result")
                .with_hint("assign the node's output to the variable `result`"),
            PythonError::NotJson { .. } => permanent(ErrorKind::Invalid, "python.value"),
            PythonError::WorkerDied { .. } => new(ErrorKind::Node, "python.died"),
            PythonError::Closed => permanent(ErrorKind::Unavailable, "python.closed"),
            PythonError::Io(_) => new(ErrorKind::Unavailable, "python.io"),
        };
        mapped.with_source(error)
    }

    /// Returns whether an exception with `message` means that the sandbox has refused a temporary file.
    pub(crate) fn denies_temporary_file(self, message: &str) -> bool {
        self == Self::Restricted && message.contains("No usable temporary directory")
    }

    fn raised(self, exception: &str, message: &str, new: &dyn Fn(ErrorKind, &'static str) -> Error) -> Error {
        match exception {
            "PermissionError" if self == Self::Restricted => new(ErrorKind::Denied, "python.denied")
                .with_retry(Retry::Never)
                .with_hint("the sandbox forbids it; set `sandbox_mode` to trusted if you trust the code"),
            _ if self.denies_temporary_file(message) => new(ErrorKind::Denied, "python.denied")
                .with_retry(Retry::Never)
                .with_hint(TEMPORARY_FILE_HINT),
            "NameError" => {
                let name = message.split('\'').nth(1).unwrap_or("it");
                new(ErrorKind::Node, "python.raised")
                    .with_retry(Retry::Never)
                    .with_hint(format!("connect an input named `{name}`, or pass it as a run parameter"))
            }
            _ => new(ErrorKind::Node, "python.raised"),
        }
    }
}

fn at_line(error: Error, line: Option<u32>) -> Error {
    match line {
        Some(line) => error.at(format!("code line {line}")),
        None => error,
    }
}

fn pool(services: &Services) -> Result<&PythonPool> {
    services.require::<PythonPool>(POOL_SERVICE)
}

/// Warns of a `timeout` above the limit of the node policy. A host refuses to register a document with that warning.
/// It is no error, because stored flows and open runs must still build, with the limit as their timeout.
pub(crate) fn check_policy_timeout(seconds: Option<f64>, setup: &mut Setup<'_>) {
    let Some(seconds) = seconds else { return };
    if let Err(error) = setup.registry.check_value(Role::PythonTimeout, &seconds.into(), Path::new("")) {
        setup.issues.push(Issue::from_error(&error).at("config.timeout").tolerated_if_stored());
    }
}

/// Converts `seconds` to a timeout. Reports an invalid value as an issue of the parameter `timeout`.
pub(crate) fn time_limit(seconds: Option<f64>, setup: &mut Setup<'_>) -> Option<Duration> {
    let seconds = seconds?;
    let limit = Duration::try_from_secs_f64(seconds).ok().filter(|limit| !limit.is_zero());
    if limit.is_none() {
        let message = format!("timeout is {seconds}, but must be a positive number of seconds");
        setup.issues.push(Issue::error("config.timeout", message).at("config.timeout"));
    }
    limit
}

/// Replaces the output `result` with the outputs `names`.
pub(crate) fn set_outputs(names: Option<&[String]>, setup: &mut Setup<'_>) {
    let Some(names) = names else { return };
    let output = |name: &String| Output::new(name, Kind::Any, "The value of the variable of this name.");
    setup.ports.outputs = names.iter().map(output).collect();
    if let Some(duplicate) = names.iter().enumerate().find(|(index, name)| names[..*index].contains(name)) {
        let message = format!("output `{}` is listed twice", duplicate.1);
        setup.issues.push(Issue::error("python.outputs", message).at("config.outputs"));
    }
}

/// Reports source that is empty or longer than `max_lines`.
pub(crate) fn check_source(code: &str, max_lines: Option<usize>, setup: &mut Setup<'_>) {
    if code.trim().is_empty() {
        setup.issues.push(Issue::error("python.empty", "the code is empty").at("config.code"));
    }
    let lines = code.lines().count();
    if let Some(max_lines) = max_lines.filter(|max_lines| lines > *max_lines) {
        let message = format!("the code has {lines} lines, more than `max_code_lines` = {max_lines}");
        setup.issues.push(Issue::warning("python.long", message).at("config.code"));
    }
}
