//! Watches a flow of `kailash flow run`: reports failures and recoveries of its nodes, and ends a stop that is stuck.

use std::{
    collections::HashSet,
    io::{self, Write},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Map, Text, Value};
use kailash_runtime::{HealthLog, NodeHealth, NodeStats};

use super::{
    launch::{FlowEnd, RunningFlow},
    live::{LiveTable, REFRESH_INTERVAL},
};
use crate::{
    everyday::run::write_given_values,
    terminal::term::{TermPainter, err, sanitize},
};

/// How often a flow is looked at while it stops, or while its table is shown.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the health of the nodes is compared. A failure that two looks in a row see is a lasting one.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stop may take before the command says what it waits for.
const NOTICE_DELAY: Duration = Duration::from_millis(500);
/// How long a stop may last without any progress.
const STALL_LIMIT: Duration = Duration::from_secs(5);
/// How long cancelled nodes may take to end. One that blocks its thread never does.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// The key of the failure among the recorded results. No node of a document has such an id.
const RECORDED_FAILURE: &str = ":failure";

/// How a flow has ended.
#[derive(Default)]
pub(super) struct FlowOutcome {
    pub(super) results: Map,
    /// Why the command fails.
    pub(super) error: Option<Error>,
    /// Whether every node finished on its own, so that nothing is left for another start.
    pub(super) has_ended: bool,
}

impl FlowOutcome {
    /// Returns what a later start must report if this process is killed first.
    pub(super) fn to_record(&self) -> Map {
        let mut record = self.results.clone();
        record.extend(self.error.iter().map(|error| (RECORDED_FAILURE.into(), error.to_string().into())));
        record
    }

    pub(super) fn from_record(mut results: Map) -> Self {
        let failure = results.remove(RECORDED_FAILURE);
        let error = failure.as_ref().and_then(Value::as_str).map(|text| Error::node("flow.all_failed", text));
        Self { results, error, has_ended: true }
    }
}

/// Waits for `flow` to end. Shows live statistics meanwhile if `show_progress` is set and stderr is a terminal.
pub(super) async fn watch(
    flow: &RunningFlow,
    mut finished: FlowEnd,
    is_stopping: &AtomicBool,
    show_progress: bool,
) -> io::Result<FlowOutcome> {
    let mut live = LiveTable::new().filter(|_| show_progress);
    let mut shown_at = Instant::now();
    let mut reported = HashSet::new();
    let mut drain = None;
    let mut health_log = HealthLog::default();
    let mut logged_at = Instant::now();
    let result = loop {
        // Each look wakes the processor several times, which would be most of the cost of a quiet flow.
        let is_quiet = live.is_none() && !is_stopping.load(Ordering::Relaxed);
        let interval = if is_quiet { HEALTH_INTERVAL } else { POLL_INTERVAL };
        if let Ok(result) = tokio::time::timeout(interval, &mut finished).await {
            break Some(result);
        }

        let now = Instant::now();
        let stats = (flow.stats)();
        let health = (flow.health)();
        let mut text = Vec::new();
        write_first_failures(&mut text, &stats, &mut reported, None)?;
        if now - logged_at >= HEALTH_INTERVAL {
            logged_at = now;
            for sentence in health_log.changes(&stats, &health) {
                writeln!(text, "{}: {}", TermPainter::stderr().yellow("note"), sanitize(&sentence))?;
            }
        }
        if is_stopping.load(Ordering::Relaxed) {
            match drain.get_or_insert_with(|| Drain::new(now)).step(&stats, now) {
                DrainStep::Wait => {}
                DrainStep::Explain => write_awaited(&mut text, &stats, &health)?,
                DrainStep::GiveUp => break None,
            }
        }
        match &live {
            Some(live) if !text.is_empty() => live.suspend(|| err().write_all(&text))?,
            _ => err().write_all(&text)?,
        }
        if let Some(live) = live.as_mut().filter(|_| now - shown_at >= REFRESH_INTERVAL) {
            live.show_with_health(stats, &health, "");
            shown_at = now;
        }
    };
    drop(live);
    let mut outcome = match result {
        Some(Ok(results)) => FlowOutcome { results, error: None, has_ended: (flow.has_ended)() },
        Some(Err(error)) => FlowOutcome { error: Some(error), ..FlowOutcome::default() },
        None => give_up(flow, finished).await?,
    };
    let stats = (flow.stats)();
    write_first_failures(&mut err(), &stats, &mut reported, outcome.error.as_ref())?;
    outcome.error = outcome.error.or_else(|| all_failed_error(&stats, &(flow.health)()));
    Ok(outcome)
}

/// Cancels a flow whose stop makes no progress.
async fn give_up(flow: &RunningFlow, finished: FlowEnd) -> io::Result<FlowOutcome> {
    let abandoned = abandoned_error(&(flow.stats)(), &flow.memory_linked);
    (flow.cancel)();
    let failure = tokio::time::timeout(CANCEL_TIMEOUT, finished).await.ok().and_then(Result::err);
    let error = failure.filter(|error| error.kind() != ErrorKind::Cancelled).or(abandoned);
    if error.is_none() {
        writeln!(err(), "stopped without waiting any longer; the items of durable links stay on disk")?;
    }
    Ok(FlowOutcome { error, ..FlowOutcome::default() })
}

/// The progress of a flow that was asked to stop.
struct Drain {
    /// When to say what the stop waits for, until that is done.
    explain_at: Option<Instant>,
    progress: u64,
    progressed_at: Instant,
}

#[derive(Debug, PartialEq, Eq)]
enum DrainStep {
    Wait,
    Explain,
    GiveUp,
}

impl Drain {
    fn new(now: Instant) -> Self {
        Self { explain_at: Some(now + NOTICE_DELAY), progress: 0, progressed_at: now }
    }

    fn step(&mut self, stats: &[NodeStats], now: Instant) -> DrainStep {
        let count =
            |node: &NodeStats| node.taken + node.given + node.failed + node.missed + u64::from(node.ended);
        let progress: u64 = stats.iter().map(count).sum();
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.progressed_at = now;
        }
        if self.explain_at.take_if(|at| *at <= now).is_some() {
            DrainStep::Explain
        } else if now - self.progressed_at >= STALL_LIMIT {
            DrainStep::GiveUp
        } else {
            DrainStep::Wait
        }
    }
}

/// Returns how many items `node` may still hold. The counters do not tell them from those that it has filtered out.
fn unsettled_items(node: &NodeStats) -> u64 {
    node.waiting as u64 + node.taken.saturating_sub(node.given + node.failed)
}

fn write_awaited(out: &mut impl Write, stats: &[NodeStats], health: &[NodeHealth]) -> io::Result<()> {
    let limit = STALL_LIMIT.as_secs();
    writeln!(out, "stopping; gives up after {limit} s without progress, or at a second Ctrl-C")?;
    for (node, health) in stats.iter().zip(health).filter(|(node, _)| !node.ended) {
        let reason = match (node.error.as_ref().filter(|_| health.is_failing), unsettled_items(node)) {
            (Some(error), _) => format!("{}: {}", error.code(), error.message()),
            (None, 0) => "it has not ended yet".to_owned(),
            (None, items) => format!("it holds up to {items} item(s)"),
        };
        writeln!(out, "  waiting for `{}`: {}", sanitize(&node.node), sanitize(&reason))?;
    }
    Ok(())
}

/// Returns the error for the items in memory that a cancellation loses, if there are any.
fn abandoned_error(stats: &[NodeStats], memory_linked: &[Text]) -> Option<Error> {
    let losses: Vec<String> = stats
        .iter()
        .filter(|node| !node.ended && memory_linked.contains(&node.node) && unsettled_items(node) > 0)
        .map(|node| format!("up to {} item(s) of `{}`", unsettled_items(node), node.node))
        .collect();
    (!losses.is_empty()).then(|| {
        let limit = STALL_LIMIT.as_secs();
        let message = format!("abandoned {} after {limit} s without progress", losses.join(", "));
        Error::new(ErrorKind::Cancelled, "flow.abandoned", message)
            .with_hint("a link with `stream: durable` keeps its items for the next start")
    })
}

/// Returns the error for the first node that has lost or dead-lettered all of its items.
fn all_failed_error(stats: &[NodeStats], health: &[NodeHealth]) -> Option<Error> {
    stats.iter().zip(health).find_map(|(node, health)| {
        let lost = node.failed.saturating_sub(health.handled);
        // A source receives nothing.
        let is_all = if node.taken == 0 { node.given == 0 } else { lost >= node.taken };
        (lost > 0 && is_all).then(|| {
            Error::node("flow.all_failed", format!("every item has failed, {lost} in all"))
                .at(format!("node `{}`", node.node))
                .with_hint(
                    "correct the node's error, or link its output `error` with `flow: { on_error: output }`",
                )
        })
    })
}

/// Writes the error of each node that is not yet `reported`, except the `fatal` one, which the final report has.
fn write_first_failures(
    out: &mut impl Write,
    stats: &[NodeStats],
    reported: &mut HashSet<Text>,
    fatal: Option<&Error>,
) -> io::Result<()> {
    // The log has these failures already.
    if tracing::enabled!(target: "kailash_runtime::flow::nodes::error_handling", tracing::Level::WARN) {
        return Ok(());
    }
    for node in stats {
        if let Some(error) = &node.error
            && fatal.is_none_or(|fatal| fatal.message() != error.message())
            && reported.insert(node.node.clone())
        {
            let inner = error.place().map(|place| format!(", {place}")).unwrap_or_default();
            write_error(out, &error.clone().at(format!("node `{}`{inner}", node.node)))?;
        }
    }
    Ok(())
}

/// Writes `error` for stderr, with its code, causes and hint.
pub(super) fn write_error(out: &mut impl Write, error: &Error) -> io::Result<()> {
    let paint = TermPainter::stderr();
    let text = error.to_string();
    writeln!(out, "{}: {}", paint.red(format!("error[{}]", error.code())), sanitize(&text))?;
    for cause in std::iter::successors(std::error::Error::source(error), |&cause| cause.source()) {
        let cause = kailash_core::secrets::mask_message(cause.to_string());
        // Many messages quote their cause.
        if !text.contains(&cause) {
            writeln!(out, "   {} cause: {}", paint.cyan("="), sanitize(&cause))?;
        }
    }
    write_given_values(out, paint, error.item(), error.inputs())?;
    match error.hint() {
        Some(hint) => writeln!(out, "   {} {}: {}", paint.cyan("="), paint.green("help"), sanitize(hint)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(taken: u64, given: u64, failed: u64) -> [NodeStats; 1] {
        let age = [Duration::ZERO; 2];
        let node = "a".into();
        [NodeStats { node, taken, given, failed, missed: 0, waiting: 0, age, error: None, ended: false }]
    }

    #[test]
    fn drain_explains_once_and_gives_up_five_seconds_after_the_last_progress() {
        let start = Instant::now();
        let mut drain = Drain::new(start);
        let steps = [(0, 0), (1, 0), (4, 1), (8, 1), (9, 1)]
            .map(|(seconds, given)| drain.step(&node(3, given, 0), start + Duration::from_secs(seconds)));
        assert_eq!(
            steps,
            [DrainStep::Wait, DrainStep::Explain, DrainStep::Wait, DrainStep::Wait, DrainStep::GiveUp]
        );
    }

    #[test]
    fn failure_survives_in_the_record_of_the_end() {
        let error = all_failed_error(&node(3, 0, 3), &[NodeHealth::default()]);
        let restored = FlowOutcome::from_record(FlowOutcome { error, ..FlowOutcome::default() }.to_record());
        assert!(restored.results.is_empty());
        assert!(restored.error.unwrap().message().contains("node `a`"));
    }

    #[test]
    fn only_items_in_memory_are_abandoned() {
        let in_memory = [Text::from("a")];
        let error = abandoned_error(&node(3, 1, 0), &in_memory).unwrap();
        assert!(error.message().contains("up to 2 item(s) of `a`"), "{error}");
        assert!(abandoned_error(&node(3, 3, 0), &in_memory).is_none());
        assert!(abandoned_error(&node(3, 1, 0), &[]).is_none());
    }

    #[test]
    fn node_fails_the_command_if_no_item_succeeded_or_was_handled() {
        for (stats, handled, expected) in [
            (node(3, 0, 3), 0, true),
            (node(3, 0, 3), 3, false),
            (node(3, 1, 2), 0, false),
            (node(0, 0, 1), 0, true),
            (node(0, 1, 1), 0, false),
            (node(0, 0, 0), 0, false),
        ] {
            let mut health = NodeHealth::default();
            health.handled = handled;
            assert_eq!(all_failed_error(&stats, &[health]).is_some(), expected, "{stats:?}");
        }
    }
}
