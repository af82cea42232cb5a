//! Consumes the events of a run: JSON lines, terminal progress and node durations.
//!
//! ```text
//! run ──hook──> durations (a map)
//!         └───> channel ──> thread: lines on stderr, or a progress display
//! ```
//! The run never waits for a slow reader of its events.

use std::{
    collections::{HashMap, HashSet},
    io::{self, BufWriter, IsTerminal, Write},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, Sender, TryRecvError, channel},
    },
    thread::{self, JoinHandle},
};

use kailash_core::{Event, Text, Workflow, event::EventKind, locks::MutexExt};
use kailash_host_base::trace::log_hook;
use kailash_runtime::Hook;

use super::progress;
use crate::terminal::term::{TermPainter, err, sanitize};

/// The duration of each node in milliseconds, summed over all iterations and attempts.
pub(super) type NodeDurations = HashMap<Text, f64>;

/// The event hooks of one run, and the thread that displays its events.
#[derive(Default)]
pub(super) struct RunListener {
    hooks: Vec<Hook>,
    durations: Arc<Mutex<NodeDurations>>,
    thread: Option<JoinHandle<()>>,
}

impl RunListener {
    /// Creates the hooks that the options require. With `--json` in a pipe, no thread is started.
    pub(super) fn new(workflow: &Workflow, events: bool, json: bool, quiet: bool) -> Self {
        let mut listener = Self::default();
        if events {
            listener.spawn(write_json_lines);
        } else if !quiet && io::stderr().is_terminal() {
            let ids: HashSet<Text> = workflow.nodes().iter().map(|node| node.id.clone()).collect();
            listener.spawn(move |events| progress::show(events, &ids));
        }
        if !quiet && !events {
            let reported = AtomicBool::new(false);
            listener.hooks.push(Arc::new(move |event| report_signal_wait(event, &reported)));
        }
        if !json {
            let durations = Arc::clone(&listener.durations);
            let ids: HashSet<Text> = workflow.nodes().iter().map(|node| node.id.clone()).collect();
            listener.hooks.push(Arc::new(move |event| record_duration(event, &ids, &durations)));
        }
        listener
    }

    fn spawn(&mut self, body: impl FnOnce(&Receiver<Event>) + Send + 'static) {
        let (sender, receiver): (Sender<Event>, _) = channel();
        let spawned = thread::Builder::new().name("kailash-events".into()).spawn(move || body(&receiver));
        match spawned {
            Ok(thread) => {
                self.thread = Some(thread);
                // A send error means that the thread has exited.
                self.hooks.push(Arc::new(move |event| drop(sender.send(event.clone()))));
            }
            Err(error) => {
                tracing::warn!(target: "kailash::cli::run::listener", %error, "cannot start the event thread");
            }
        }
    }

    /// Returns the hooks for the run's settings.
    pub(super) fn hooks(&self) -> Vec<Hook> {
        self.hooks.iter().cloned().chain(log_hook()).collect()
    }

    /// Waits until all events are written, and returns the node durations. Call it after the run has ended or failed to
    /// start.
    pub(super) fn finish(self) -> io::Result<NodeDurations> {
        let Self { hooks, durations, thread } = self;
        drop(hooks);
        if let Some(thread) = thread {
            thread.join().map_err(|_| io::Error::other("the event thread panicked"))?;
        }
        Ok(std::mem::take(&mut durations.locked()))
    }
}

/// Reports once that a node waits for a signal, which a run without a host cannot receive.
fn report_signal_wait(event: &Event, reported: &AtomicBool) {
    let (Some(unit), EventKind::NodeSuspended { signal: Some(signal), until }) = (&event.unit, &event.what)
    else {
        return;
    };
    if reported.swap(true, Ordering::Relaxed) {
        return;
    }
    let until = until.map(|until| format!(" until {until}")).unwrap_or_default();
    let text = format!(
        "node `{unit}` waits for the signal `{signal}`{until}, but a run without a host cannot receive signals"
    );
    let label = TermPainter::stderr().yellow("note");
    let help = "run it with `kailash serve` to send it one";
    // Stderr may be closed.
    drop(writeln!(err(), "{label}: {}: {help}", sanitize(&text)));
}

fn record_duration(event: &Event, ids: &HashSet<Text>, durations: &Mutex<NodeDurations>) {
    let (Some(unit), EventKind::NodeFinished { duration_ms }) = (&event.unit, &event.what) else { return };
    let Some(id) = outermost(unit, ids) else { return };
    *durations.locked().entry(id.clone()).or_default() += duration_ms;
}

/// Returns the top-level node of which `unit` is an iteration, or `None` for a unit inside a nested workflow.
pub(super) fn outermost<'i>(unit: &str, ids: &'i HashSet<Text>) -> Option<&'i Text> {
    ids.get(unit).or_else(|| ids.get(unit.rsplit_once('#')?.0))
}

/// Writes every event as a line of JSON on stderr.
fn write_json_lines(events: &Receiver<Event>) {
    let mut out = BufWriter::new(io::stderr());
    let mut open = true;
    loop {
        let event = match events.try_recv() {
            Ok(event) => event,
            Err(TryRecvError::Empty) => {
                open = open && out.flush().is_ok();
                match events.recv() {
                    Ok(event) => event,
                    Err(_) => return,
                }
            }
            Err(TryRecvError::Disconnected) => break,
        };
        let last = matches!(event.what, EventKind::RunFinished { .. });
        open = open && serde_json::to_writer(&mut out, &event).is_ok() && out.write_all(b"\n").is_ok();
        if last {
            break;
        }
    }
    // Ignore the error: the reader may have closed the pipe.
    drop(out.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iterations_map_to_their_node_and_nested_units_to_none() {
        let ids: HashSet<Text> = ["inc".into(), "a#1".into()].into();
        assert_eq!(outermost("inc#4", &ids).map(Text::as_str), Some("inc"));
        assert_eq!(outermost("a#1", &ids).map(Text::as_str), Some("a#1"));
        assert_eq!(outermost("inc/x", &ids), None);
    }
}
