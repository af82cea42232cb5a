//! The signals that stop a command.
//!
//! The first Ctrl-C or SIGTERM stops the work in good order, the second ends the process. SIGHUP stops the work too, but never
//! counts towards the second signal: a terminal that closes sends it twice, and systemd sends it together with SIGTERM.

use std::{
    io::{self, IsTerminal},
    process,
    sync::{
        Arc, OnceLock,
        mpsc::{Sender, channel},
    },
    thread,
};

use rustix::process::Signal as Number;
use tokio::{
    runtime::Builder,
    signal::unix::{Signal, SignalKind, signal},
};

/// What a signal asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Stop {
    /// SIGHUP: the terminal is gone.
    HangUp,
    /// The first Ctrl-C or SIGTERM.
    Graceful,
    /// A further one.
    Forced,
}

/// Receives the signals that stop a command.
pub(in crate::cli) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// None under `nohup`.
    hang_up: Option<Signal>,
    was_asked: bool,
}

impl StopSignals {
    /// Installs the handlers. Needs an executor.
    pub(in crate::cli) fn new() -> io::Result<Self> {
        // With a handler, a write beyond `ulimit -f` fails as on a full disk. Without one it kills the process.
        drop(signal(SignalKind::from_raw(Number::XFSZ.as_raw()))?);
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: (!may_ignore_hang_up()).then(|| signal(SignalKind::hangup())).transpose()?,
            was_asked: false,
        })
    }

    /// Waits for the next signal.
    pub(in crate::cli) async fn next(&mut self) -> Stop {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(()) = async { self.hang_up.as_mut()?.recv().await } => return Stop::HangUp,
        }
        if std::mem::replace(&mut self.was_asked, true) { Stop::Forced } else { Stop::Graceful }
    }

    /// Waits until the process is to end at once.
    pub(in crate::cli) async fn forced(&mut self) {
        while self.next().await != Stop::Forced {}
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

type Handler = OnceLock<Box<dyn Fn() + Send + Sync>>;

#[derive(Default)]
struct Handlers {
    cancel: Handler,
    hang_up: Handler,
}

/// The handle of a thread that listens for signals, because the thread of a run may be busy with a node that computes.
pub(in crate::cli) struct Signals(Arc<Handlers>);

impl Signals {
    /// Says how the run is cancelled.
    pub(in crate::cli) fn cancel_with(&self, cancel: impl Fn() + Send + Sync + 'static) {
        // Called once for each process; a second way to cancel would not be needed.
        drop(self.0.cancel.set(Box::new(cancel)));
    }

    /// Sets what SIGHUP does instead of cancelling.
    pub(in crate::cli) fn hang_up_with(&self, stop: impl Fn() + Send + Sync + 'static) {
        drop(self.0.hang_up.set(Box::new(stop)));
    }
}

/// Begins to listen. A signal before the run can be cancelled ends the process.
pub(in crate::cli) fn install() -> io::Result<Signals> {
    let handlers = Arc::new(Handlers::default());
    let (ready, installed) = channel();
    let shared = Arc::clone(&handlers);
    thread::Builder::new().name("kailash-signals".into()).spawn(move || listen(&shared, &ready))?;
    match installed.recv() {
        Ok(done) => done.map(|()| Signals(handlers)),
        Err(_) => Err(io::Error::other("the thread that listens for signals ended")),
    }
}

fn listen(handlers: &Handlers, ready: &Sender<io::Result<()>>) {
    let made = Builder::new_current_thread().enable_io().build().and_then(|executor| {
        let _inside = executor.enter();
        Ok((StopSignals::new()?, executor))
    });
    let (mut signals, executor) = match made {
        Ok(made) => made,
        Err(error) => return drop(ready.send(Err(error))),
    };
    if ready.send(Ok(())).is_err() {
        return;
    }
    loop {
        let handler = match executor.block_on(signals.next()) {
            Stop::HangUp => handlers.hang_up.get().or(handlers.cancel.get()),
            Stop::Graceful => handlers.cancel.get(),
            Stop::Forced => None,
        };
        match handler {
            Some(handler) => handler(),
            None => process::exit(1),
        }
    }
}
