//! Keeps the process of one replica: starts it when it is needed, and replaces it when its code changes.

use std::{
    fs,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use kailash_core::{Error, ErrorKind, Result, Retry, exec::RetryDelays, node::Context};
use tokio::time::{Instant, sleep, timeout};

use super::{CodeTraits, NodeProcess, ProcessNode};

const RESTART_DELAYS: RetryDelays = RetryDelays::from_millis(100, 2000);
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The least time that the code gets to load and to set up, which may include a model.
const MIN_START_TIMEOUT: Duration = Duration::from_secs(300);
/// The time that the code gets to release what it holds. `kailash flow run` waits 5 s for a node.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);

/// The service that makes `Python` and `Program` nodes reload their code when its files change.
#[derive(Clone, Copy, Debug)]
pub struct WatchCode;

/// The files of the code, each with its time of change and its size.
type CodeVersion = Vec<(PathBuf, Option<SystemTime>, u64)>;

pub(super) struct ProcessKeeper {
    pub(super) node: Arc<ProcessNode>,
    is_source: bool,
    process: Option<Box<dyn NodeProcess>>,
    /// Whether the process has a request that it has not answered.
    pub(super) is_busy: bool,
    /// Those of the code that was set up last.
    pub(super) traits: CodeTraits,
    code: Option<CodeVersion>,
    checked_at: Instant,
}

impl ProcessKeeper {
    pub(super) fn new(node: &Arc<ProcessNode>, is_source: bool) -> Self {
        let node = Arc::clone(node);
        Self {
            node,
            is_source,
            process: None,
            is_busy: false,
            traits: CodeTraits::default(),
            code: None,
            checked_at: Instant::now(),
        }
    }

    /// Returns the process, and starts it if there is none.
    pub(super) async fn process(&mut self, cx: &Context) -> Result<&mut dyn NodeProcess> {
        let process = match self.process.take() {
            Some(process) => process,
            None => {
                self.has_code_changed(cx).await?;
                let launched = self.launch(cx).await?;
                self.set_up(launched).await?
            }
        };
        Ok(&mut **self.process.insert(process))
    }

    /// Like [`Self::process`], but tries for the node's timeout: a device may still be busy just after a crash.
    pub(super) async fn restart(&mut self, cx: &Context) -> Result<()> {
        let started = Instant::now();
        let mut delays = RESTART_DELAYS;
        loop {
            let Err(error) = self.process(cx).await else { return Ok(()) };
            if started.elapsed() >= self.node.timeout || cx.check().is_err() {
                return Err(error);
            }
            tracing::warn!(target: "kailash::print", "{}: cannot start: {error}", self.node.id);
            sleep(delays.next_delay()).await;
        }
    }

    async fn launch(&mut self, cx: &Context) -> Result<Box<dyn NodeProcess>> {
        let limit = self.node.timeout.max(MIN_START_TIMEOUT);
        let launched = timeout(limit, self.node.launcher.launch(self.is_source, cx)).await;
        launched.unwrap_or_else(|_| Err(hung("load its code", limit)))
    }

    async fn set_up(&mut self, mut process: Box<dyn NodeProcess>) -> Result<Box<dyn NodeProcess>> {
        let limit = self.node.timeout.max(MIN_START_TIMEOUT);
        timeout(limit, process.set_up()).await.unwrap_or_else(|_| Err(hung("set up", limit)))?;
        self.traits = process.traits();
        Ok(process)
    }

    /// Kills the process. The next request starts another.
    pub(super) fn discard(&mut self) {
        self.process = None;
        self.is_busy = false;
    }

    /// Ends the process in an orderly way.
    pub(super) async fn stop(&mut self) -> Result<()> {
        let is_busy = std::mem::take(&mut self.is_busy);
        let Some(mut process) = self.process.take() else { return Ok(()) };
        let stopped = timeout(STOP_TIMEOUT, process.stop(is_busy)).await;
        stopped.unwrap_or_else(|_| {
            let message = format!("the process did not stop within {STOP_TIMEOUT:?}, and was killed");
            Err(Error::new(ErrorKind::Timeout, "process.stop", message).with_retry(Retry::Never))
        })
    }

    /// Returns the time until [`Self::reload`] looks at the code again, if the code is watched.
    pub(super) fn until_reload(&self) -> Option<Duration> {
        self.node.is_watched.then(|| WATCH_INTERVAL.saturating_sub(self.checked_at.elapsed()))
    }

    /// Replaces the process if its code has changed. Code that does not load replaces nothing.
    pub(super) async fn reload(&mut self, cx: &Context) -> Result<()> {
        if self.until_reload() != Some(Duration::ZERO) || !self.has_code_changed(cx).await? {
            return Ok(());
        }
        let id = self.node.id.clone();
        let report = |error: &Error| tracing::error!(target: "kailash::print", "{id}: {error}");
        let launched = match self.launch(cx).await {
            Ok(launched) => launched,
            Err(error) => {
                report(&error);
                tracing::warn!(target: "kailash::print", "{id}: the previous code keeps running");
                return Ok(());
            }
        };
        self.stop().await.err().iter().for_each(report);
        self.process = self.set_up(launched).await.inspect_err(report).ok();
        tracing::info!(target: "kailash::print", "{id}: reloaded");
        Ok(())
    }

    async fn has_code_changed(&mut self, cx: &Context) -> Result<bool> {
        if !self.node.is_watched {
            return Ok(false);
        }
        let launcher = Arc::clone(&self.node.launcher);
        let describe = |path: PathBuf| {
            let metadata = fs::metadata(&path).ok()?;
            Some((path, metadata.modified().ok(), metadata.len()))
        };
        let code: CodeVersion =
            cx.blocking(move || Ok(launcher.code_files().into_iter().filter_map(describe).collect())).await?;
        self.checked_at = Instant::now();
        // An editor may remove the file before it writes the new one.
        Ok(!code.is_empty() && self.code.replace(code.clone()).is_some_and(|known| known != code))
    }
}

/// Returns the error for a process that did not do `work` in time.
pub(super) fn hung(work: &str, limit: Duration) -> Error {
    Error::new(ErrorKind::Timeout, "process.timeout", format!("the process did not {work} within {limit:?}"))
        .with_hint("raise the node's `timeout`, in seconds; `nodes.python.timeout_s` of a host caps it")
}
