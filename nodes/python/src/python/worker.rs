//! A single Python worker process: startup, calls and termination.

use std::borrow::Cow;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kailash_nodes_kit::python_settings::PythonSettings;
use serde::de::IgnoredAny;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::interpreter::Interpreter;
use super::protocol::{
    self, HarnessFailure, INIT, NODE, ReceiveError, ResponseLimits, SEPARATOR, WorkerRequest, WorkerResponse,
    WorkerState,
};
use super::supervisor::{ProcessSupervisor, SpawnedProcess, spawn_worker};
use super::{Call, CallAnswer, PythonError, Sandbox, sandbox};

/// The time limit for a worker to become ready.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A worker process. Dropping it kills the process, for example when a call is cancelled.
#[derive(Debug)]
pub(crate) struct PythonWorker {
    supervisor: ProcessSupervisor,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    pub(super) confinement: Sandbox,
    /// The number of calls it has served.
    calls: usize,
    /// When it last became idle.
    pub(super) idle_since: Instant,
    /// The executor that its pipes are registered with.
    executor: tokio::runtime::Id,
    /// The id of the last request of a node.
    node_request: u64,
}

/// The outcome of a request.
pub(super) struct CallOutcome {
    /// The worker, if it can serve more calls.
    pub(super) worker: Option<PythonWorker>,
    /// The answers to the first calls, at least one. An error does not tell which call has caused it.
    pub(super) answers: Result<Vec<CallAnswer>, PythonError>,
}

impl CallOutcome {
    fn lost(error: PythonError) -> Self {
        Self { worker: None, answers: Err(error) }
    }
}

/// The worker died while idle, so the call can be retried on another one.
pub(super) struct StaleWorker;

impl PythonWorker {
    /// Spawns a process, sets its resource limits, installs the seccomp filter and verifies it. The worker of a node
    /// starts in `node_folder`, and has a file for shared memory.
    pub(crate) async fn start(
        interpreter: Arc<Interpreter>,
        settings: &PythonSettings,
        confinement: Sandbox,
        node_folder: Option<PathBuf>,
    ) -> Result<Self, PythonError> {
        let is_node = node_folder.is_some();
        let folder = node_folder.unwrap_or_else(|| "/".into());
        let SpawnedProcess { supervisor, stdin, stdout } =
            ProcessSupervisor::start(move || spawn_worker(&interpreter, confinement, &folder)).await?;
        let mut worker = Self {
            supervisor,
            stdin: ChildStdin::from_std(stdin)?,
            stdout: BufReader::new(ChildStdout::from_std(stdout)?),
            confinement,
            calls: 0,
            idle_since: Instant::now(),
            executor: Handle::current().id(),
            node_request: 0,
        };
        match timeout(START_TIMEOUT, worker.prepare(settings, is_node)).await {
            Ok(Ok(())) => {
                tracing::debug!(
                    target: "kailash_nodes::code::python::worker",
                    pid = worker.supervisor.pid(),
                    ?confinement,
                    "started a python worker"
                );
                Ok(worker)
            }
            Ok(Err(Some(error))) => {
                worker.supervisor.kill().await;
                Err(error)
            }
            Ok(Err(None)) => {
                Err(PythonError::WorkerDied { status: worker.supervisor.await_exit().await.text })
            }
            Err(_) => {
                worker.supervisor.kill().await;
                Err(PythonError::Timeout { after: START_TIMEOUT })
            }
        }
    }

    /// Initializes the worker. Fails with `None` if the process exited.
    async fn prepare(&mut self, settings: &PythonSettings, is_node: bool) -> Result<(), Option<PythonError>> {
        let pid = self.supervisor.pid();
        sandbox::limit(pid, self.confinement, settings).map_err(PythonError::Io)?;
        let (number, program) = match self.confinement {
            Sandbox::Restricted => sandbox::filter(pid)?,
            Sandbox::Trusted => (0, Vec::new()),
        };
        let init_config = serde_json::json!({
            "sandbox": self.confinement == Sandbox::Restricted,
            "seccomp": number,
            "memory": settings.memory,
            "printed": settings.max_captured_output,
            "shared": is_node,
        })
        .to_string();
        let request = WorkerRequest { id: new_id(), mode: INIT, code: &init_config, inputs: &program };
        match self.exchange(request, limits(settings)).await {
            Ok((WorkerResponse { body: Ok(_), .. }, true)) => {}
            Ok((WorkerResponse { body: Err(HarnessFailure::Unavailable { missing }), .. }, _)) => {
                return Err(Some(PythonError::SandboxUnavailable { missing }));
            }
            Ok((WorkerResponse { body: Err(HarnessFailure::Memory), .. }, _)) => {
                return Err(Some(PythonError::MemoryLimit));
            }
            Ok(_) => return Err(Some(io::Error::other("the python worker did not become ready").into())),
            Err(_) => return Err(None),
        }
        if self.confinement == Sandbox::Restricted {
            sandbox::verify(pid)?;
        }
        Ok(())
    }

    /// Returns whether the worker was started on the current runtime. Its pipes only work on that runtime.
    pub(super) fn is_on_current_runtime(&self) -> bool {
        self.executor == Handle::current().id()
    }

    /// Runs `call`, and then its code with the first of the `further` inputs. They all share its timeout.
    pub(super) async fn call(
        mut self,
        call: &Call,
        further: &[Vec<u8>],
        settings: &PythonSettings,
    ) -> Result<CallOutcome, StaleWorker> {
        let max_calls = settings.calls_per_worker as usize;
        let further = &further[..further.len().min(max_calls.saturating_sub(self.calls + 1))];
        let mut inputs = Cow::from(&call.inputs);
        for next in further {
            inputs.to_mut().push(SEPARATOR);
            inputs.to_mut().extend_from_slice(next);
        }

        let after = call.timeout.unwrap_or(settings.default_timeout);
        let request =
            WorkerRequest { id: new_id(), mode: call.mode.code(), code: &call.code, inputs: &inputs };
        let used = self.calls > 0;
        let exchange = self.exchange_calls(request, 1 + further.len(), limits(settings));
        let (responses, fully_sent) = match timeout(after, exchange).await {
            Ok(Ok(received)) => received,
            Ok(Err(ExchangeError::NotSent)) if used => return Err(StaleWorker),
            Ok(Err(failure)) => return Ok(CallOutcome::lost(self.terminate(failure, settings).await)),
            Err(_) => {
                tracing::warn!(
                    target: "kailash_nodes::code::python::worker",
                    pid = self.supervisor.pid(),
                    ?after,
                    "killed a python worker after a timeout"
                );
                self.supervisor.kill().await;
                return Ok(CallOutcome::lost(PythonError::Timeout { after }));
            }
        };
        self.calls += responses.len();

        let reusable = fully_sent
            && self.calls < max_calls
            && !responses.iter().any(|response| self.needs_replacement(response, settings));
        let answers = Ok(responses.into_iter().map(CallAnswer::from).collect());
        if reusable {
            self.idle_since = Instant::now();
            return Ok(CallOutcome { worker: Some(self), answers });
        }
        self.supervisor.kill().await;
        Ok(CallOutcome { worker: None, answers })
    }

    /// Returns whether the `response` to a call requires a new process.
    fn needs_replacement(&self, response: &WorkerResponse, settings: &PythonSettings) -> bool {
        if matches!(response.body, Err(HarnessFailure::Memory)) {
            return true;
        }
        match response.state {
            WorkerState::Clean | WorkerState::Continues => false,
            WorkerState::Threads => true,
            WorkerState::Large => {
                sandbox::memory_in_use(self.supervisor.pid()).is_some_and(|used| used > settings.memory / 2)
            }
        }
    }

    /// Kills the process and waits for it to exit.
    pub(super) async fn kill(mut self) {
        self.supervisor.kill().await;
    }

    /// Sends a request and receives its response. The flag is `true` if the request was sent completely. A worker that
    /// responds earlier has not understood the request and cannot be reused.
    async fn exchange(
        &mut self,
        request: WorkerRequest<'_>,
        limits: ResponseLimits,
    ) -> Result<(WorkerResponse, bool), ExchangeError> {
        let response = protocol::receive(&mut self.stdout, request.id, limits);
        tokio::pin!(response);
        tokio::select! {
            biased;
            sent = protocol::send(&mut self.stdin, request) => match sent {
                Ok(()) => Ok((response.await?, true)),
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => match response.await {
                    Ok(response) => Ok((response, false)),
                    Err(_) => Err(ExchangeError::NotSent),
                },
                Err(error) => Err(ReceiveError::Io(error).into()),
            },
            early = &mut response => Ok((early?, false)),
        }
    }

    /// Like [`Self::exchange`], for a request of several `calls`.
    async fn exchange_calls(
        &mut self,
        request: WorkerRequest<'_>,
        calls: usize,
        limits: ResponseLimits,
    ) -> Result<(Vec<WorkerResponse>, bool), ExchangeError> {
        let (first, fully_sent) = self.exchange(request, limits).await?;
        let responses = protocol::receive_rest(&mut self.stdout, request.id, limits, first, calls).await?;
        Ok((responses, fully_sent))
    }

    /// Terminates the worker and converts the failure into an error.
    async fn terminate(&mut self, failure: ExchangeError, settings: &PythonSettings) -> PythonError {
        let pid = self.supervisor.pid();
        let error = match failure {
            ExchangeError::NotSent | ExchangeError::Receive(ReceiveError::Closed) => {
                PythonError::WorkerDied { status: self.supervisor.await_exit().await.text }
            }
            ExchangeError::Receive(receive_error) => {
                self.supervisor.kill().await;
                match receive_error {
                    ReceiveError::TooLong => PythonError::OutputLimit { limit: settings.max_reply },
                    ReceiveError::Malformed(reason) => PythonError::WorkerDied { status: reason.to_owned() },
                    ReceiveError::Io(error) => error.into(),
                    ReceiveError::Closed => {
                        PythonError::WorkerDied { status: "it closed its pipe".to_owned() }
                    }
                }
            }
        };
        tracing::warn!(target: "kailash_nodes::code::python::worker", pid, %error, "terminated a python worker");
        error
    }
}

/// The worker of a `Python` node serves that node alone, and a source may wait long for its response.
impl PythonWorker {
    pub(crate) fn pid(&self) -> u32 {
        self.supervisor.pid()
    }

    pub(crate) fn interrupt(&self) {
        self.supervisor.interrupt();
    }

    /// Sends `message`, and the `modules` that handle it if it is the first. If the worker has ended,
    /// [`Self::receive_from_node`] says how.
    pub(crate) async fn send_to_node(&mut self, modules: &str, message: &[u8]) {
        self.node_request = new_id();
        let request = WorkerRequest { id: self.node_request, mode: NODE, code: modules, inputs: message };
        drop(protocol::send(&mut self.stdin, request).await);
    }

    /// Waits until the response begins or the worker ends. It is cancel safe.
    pub(crate) async fn wait_for_response(&mut self) {
        drop(self.stdout.fill_buf().await);
    }

    /// Returns the body of the response. After an error, the worker is unusable.
    pub(crate) async fn receive_from_node(
        &mut self,
        settings: &PythonSettings,
        printed: &mut String,
    ) -> Result<Vec<u8>, PythonError> {
        match protocol::receive(&mut self.stdout, self.node_request, limits(settings)).await {
            Ok(response) => {
                *printed = response.printed;
                Ok(response.body?)
            }
            Err(error) => Err(self.terminate(error.into(), settings).await),
        }
    }
}

/// The reason why a request got no response.
enum ExchangeError {
    /// The worker exited before it received the request.
    NotSent,
    Receive(ReceiveError),
}

impl From<ReceiveError> for ExchangeError {
    fn from(receive_error: ReceiveError) -> Self {
        Self::Receive(receive_error)
    }
}

impl From<WorkerResponse> for CallAnswer {
    fn from(response: WorkerResponse) -> Self {
        let value = match response.body {
            Ok(value) => match serde_json::from_slice::<IgnoredAny>(&value) {
                Ok(_) => Ok(value),
                Err(error) => Err(PythonError::NotJson { message: format!("result: {error}") }),
            },
            Err(failure) => Err(failure.into()),
        };
        Self { value, printed: response.printed }
    }
}

impl From<HarnessFailure> for PythonError {
    fn from(failure: HarnessFailure) -> Self {
        match failure {
            HarnessFailure::Syntax { message, line } => Self::Syntax { message, line },
            HarnessFailure::Raised { exception, message, line, traceback } => {
                Self::Raised { exception, message, line, traceback }
            }
            HarnessFailure::NotJson { message } => Self::NotJson { message },
            HarnessFailure::Unavailable { missing } => Self::SandboxUnavailable { missing },
            HarnessFailure::NoResult => Self::NoResult,
            HarnessFailure::Memory => Self::MemoryLimit,
        }
    }
}

fn limits(settings: &PythonSettings) -> ResponseLimits {
    ResponseLimits { reply: settings.max_reply, printed: settings.max_captured_output }
}

/// Returns an unpredictable id, so that user code cannot forge the response to the next call.
fn new_id() -> u64 {
    RandomState::new().build_hasher().finish()
}
