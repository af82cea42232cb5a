//! Handles the signals that stop a command.
//!
//! The first Ctrl-C or SIGTERM stops the work gracefully, the second exits the process. SIGHUP stops the work too, but
//! never counts towards the second signal: a closing terminal sends it twice, and systemd sends it together with
//! SIGTERM.

use std::{
    io::{self, IsTerminal},
    process,
    sync::{
        Arc, OnceLock,
        mpsc::{Receiver, Sender, channel},
    },
    thread,
    time::Duration,
};

use futures_util::FutureExt;
use rustix::process::Signal as Number;
use tokio::{
    runtime::Builder,
    signal::unix::{Signal, SignalKind, signal},
};

/// The kind of stop that a signal requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopRequest {
    /// SIGHUP: the terminal was closed.
    HangUp,
    /// The first Ctrl-C or SIGTERM.
    Graceful,
    /// Any further Ctrl-C or SIGTERM.
    Forced,
}

/// Receives the signals that stop a command.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// None under `nohup`.
    hang_up: Option<Signal>,
    stop_requested: bool,
    has_hung_up: bool,
}

impl StopSignals {
    /// Installs the handlers. Requires a Tokio runtime.
    pub(crate) fn new() -> io::Result<Self> {
        // With a handler, a write beyond `ulimit -f` fails as on a full disk. Without one it kills the process.
        drop(signal(SignalKind::from_raw(Number::XFSZ.as_raw()))?);
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: (!may_ignore_hang_up()).then(|| signal(SignalKind::hangup())).transpose()?,
            stop_requested: false,
            has_hung_up: false,
        })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> StopRequest {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(()) = async { self.hang_up.as_mut()?.recv().await } => {
                self.has_hung_up = true;
                return StopRequest::HangUp;
            }
        }
        if std::mem::replace(&mut self.stop_requested, true) {
            StopRequest::Forced
        } else {
            StopRequest::Graceful
        }
    }

    /// Waits for a signal of any kind. Returns at once if a Ctrl-C or SIGTERM has already arrived.
    pub(crate) async fn any(&mut self) {
        if !self.stop_requested {
            self.next().await;
        }
    }

    /// Returns whether a signal of any kind has arrived, without waiting for one.
    pub(crate) fn has_received(&mut self) -> bool {
        self.has_hung_up || self.any().now_or_never().is_some()
    }

    /// Waits for a signal that demands an immediate exit.
    pub(crate) async fn forced(&mut self) {
        while self.next().await != StopRequest::Forced {}
    }
}

/// Whether the process may have been started with SIGHUP ignored. `sigaction` would report it, but needs `unsafe`.
fn may_ignore_hang_up() -> bool {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let mask =
        status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    match mask {
        Some(mask) => mask & (1 << (Number::HUP.as_raw() - 1)) != 0,
        // Without /proc: `nohup` redirects stderr away from a terminal.
        None => !io::stderr().is_terminal(),
    }
}

/// How long a signal waits for the work that it cancels to have started.
const START_GRACE: Duration = Duration::from_secs(2);

type SignalHandler = OnceLock<Box<dyn Fn() + Send + Sync>>;

#[derive(Default)]
struct SignalHandlers {
    cancel: SignalHandler,
    hang_up: SignalHandler,
}

/// The handle of the signal thread. It is a separate thread because a CPU-bound node may block the thread of the run.
pub(crate) struct SignalListener {
    handlers: Arc<SignalHandlers>,
    callback_set: Sender<()>,
}

impl SignalListener {
    /// Sets the callback that cancels the run.
    pub(crate) fn on_cancel(&self, cancel: impl Fn() + Send + Sync + 'static) {
        // Called once per process, so a second callback can be ignored.
        drop(self.handlers.cancel.set(Box::new(cancel)));
        self.callback_set.send(()).ok();
    }

    /// Sets the callback that SIGHUP invokes instead of cancelling.
    pub(crate) fn on_hang_up(&self, stop: impl Fn() + Send + Sync + 'static) {
        drop(self.handlers.hang_up.set(Box::new(stop)));
    }
}

/// Starts the signal thread. A signal exits the process if no cancel callback is set soon after it.
pub(crate) fn install() -> io::Result<SignalListener> {
    let handlers = Arc::new(SignalHandlers::default());
    let (ready, installed) = channel();
    let (callback_set, has_callback) = channel();
    let shared = Arc::clone(&handlers);
    thread::Builder::new()
        .name("kailash-signals".into())
        .spawn(move || listen(&shared, &ready, &has_callback))?;
    match installed.recv() {
        Ok(result) => result.map(|()| SignalListener { handlers, callback_set }),
        Err(_) => Err(io::Error::other("the signal thread exited unexpectedly")),
    }
}

fn listen(handlers: &SignalHandlers, ready: &Sender<io::Result<()>>, has_callback: &Receiver<()>) {
    let setup = Builder::new_current_thread().enable_io().build().and_then(|executor| {
        let _guard = executor.enter();
        Ok((StopSignals::new()?, executor))
    });
    let (mut signals, executor) = match setup {
        Ok(parts) => parts,
        Err(error) => return drop(ready.send(Err(error))),
    };
    if ready.send(Ok(())).is_err() {
        return;
    }
    loop {
        let request = executor.block_on(signals.next());
        // The work may have begun a moment before its callback is set.
        if handlers.cancel.get().is_none() && has_callback.recv_timeout(START_GRACE).is_err() {
            process::exit(1);
        }
        let handler = match request {
            StopRequest::HangUp => handlers.hang_up.get().or(handlers.cancel.get()),
            StopRequest::Graceful => handlers.cancel.get(),
            StopRequest::Forced => None,
        };
        match handler {
            Some(handler) => handler(),
            None => process::exit(1),
        }
    }
}
