//! The progress bar of a run: finished nodes out of all, and the running ones.

use std::{
    collections::HashSet,
    sync::mpsc::{Receiver, RecvTimeoutError},
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use kailash_core::{Event, Text, event::EventKind};

use super::listener::outermost;

/// A run shorter than this shows no progress bar.
const DISPLAY_DELAY: Duration = Duration::from_millis(200);
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);
const TEMPLATE: &str = "{spinner} {pos}/{len} nodes [{bar:24}] {elapsed}  {wide_msg}";

/// Shows progress until the run ends.
pub(super) fn show(events: &Receiver<Event>, ids: &HashSet<Text>) {
    let started = Instant::now();
    let mut state = ProgressState::default();
    let mut bar: Option<ProgressBar> = None;
    loop {
        match events.recv_timeout(REFRESH_INTERVAL) {
            Ok(Event { what: EventKind::RunFinished { .. }, .. }) | Err(RecvTimeoutError::Disconnected) => {
                break;
            }
            Ok(event) => {
                state.apply(&event, ids);
                if bar.is_some() {
                    for event in events.try_iter().take(10_000) {
                        if matches!(event.what, EventKind::RunFinished { .. }) {
                            return finish(bar);
                        }
                        state.apply(&event, ids);
                    }
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        if bar.is_none() && started.elapsed() > DISPLAY_DELAY {
            let new_bar = ProgressBar::with_draw_target(Some(ids.len() as u64), ProgressDrawTarget::stderr());
            let style =
                ProgressStyle::with_template(TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
            bar = Some(new_bar.with_style(style.progress_chars("=> ")).with_elapsed(started.elapsed()));
        }
        if let Some(bar) = &bar {
            bar.set_position(state.done.len() as u64);
            bar.set_message(state.message());
            bar.tick();
        }
    }
    finish(bar);
}

fn finish(bar: Option<ProgressBar>) {
    if let Some(bar) = bar {
        bar.finish_and_clear();
    }
}

#[derive(Default)]
struct ProgressState {
    done: HashSet<Text>,
    running: Vec<Text>,
    status: Option<String>,
}

impl ProgressState {
    fn apply(&mut self, event: &Event, ids: &HashSet<Text>) {
        let Some(unit) = &event.unit else { return };
        match &event.what {
            EventKind::NodeStarted if !self.running.contains(unit) => self.running.push(unit.clone()),
            EventKind::NodeFinished { .. } | EventKind::NodeFailed { .. } | EventKind::NodeSkipped => {
                self.running.retain(|running| running != unit);
                self.status = None;
                if let Some(id) = outermost(unit, ids) {
                    self.done.insert(id.clone());
                }
            }
            EventKind::NodeRetrying { message, .. } => {
                self.status = Some(format!("{unit} is retrying after: {message}"));
            }
            EventKind::NodeProgress { message, done, total } => {
                let total_suffix = total.map(|total| format!("/{total}")).unwrap_or_default();
                self.status = Some(format!("{unit}: {message} {done}{total_suffix}"));
            }
            _ => {}
        }
    }

    fn message(&self) -> String {
        if let Some(status) = &self.status {
            return crate::terminal::term::one_line(status, 120);
        }
        let names: Vec<&str> = self.running.iter().take(3).map(Text::as_str).collect();
        let more = self.running.len().saturating_sub(3);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        crate::terminal::term::one_line(&format!("{}{more}", names.join(", ")), 120)
    }
}
