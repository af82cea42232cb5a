//! Renders the watch model as lines that fit a terminal. Performs no I/O.

use std::time::Duration;

use kailash_core::{RunStatus, exec::Timestamp};

use super::{
    model::WatchModel,
    node::{NodeState, WatchedNode},
    run::WatchedRun,
};
use crate::terminal::term::{TermPainter, columns, one_line, padded};

/// Renders for a terminal of a given size, with or without colours.
#[derive(Clone, Copy)]
pub(super) struct WatchRenderer {
    pub(super) width: usize,
    pub(super) height: usize,
    pub(super) paint: TermPainter,
}

/// The width of a node's progress bar.
const BAR_WIDTH: usize = 20;

impl WatchRenderer {
    /// Renders `model` for the host at `url`, at the local time `now`.
    pub(super) fn lines(self, model: &WatchModel, url: &str, now: Timestamp) -> Vec<String> {
        let mut lines = match model.selected {
            Some(_) => self.selected_run(model, url, now),
            None => self.all_runs(model, url, now),
        };
        lines.truncate(self.height);
        lines
    }

    fn all_runs(self, model: &WatchModel, url: &str, now: Timestamp) -> Vec<String> {
        let count = |status| model.active.values().filter(|run| run.status == status).count();
        let mut counts = vec![format!("{} running", count(RunStatus::Running))];
        for (status, label) in [(RunStatus::Pending, "waiting"), (RunStatus::Suspended, "suspended")] {
            if count(status) > 0 {
                counts.push(format!("{} {label}", count(status)));
            }
        }
        let mut lines = self.heading(model, url, &counts.join(", "), now);
        let name_width = self.workflow_column_width(model.active.values().chain(&model.ended));
        let header = format!(
            "{:<12}  {:<name_width$}  {:>8}  {:>9}  {:>6}  NOW",
            "RUN", "WORKFLOW", "ELAPSED", "NODES", "FAILED"
        );
        lines.push(self.paint.dim(one_line(&header, self.width)));
        // Reserve at least half of the rows for active runs.
        let available = self.height.saturating_sub(lines.len() + 3);
        let ended_rows = model.ended.len().min(10).min(available / 2);
        let active_rows = available.saturating_sub(ended_rows);
        for run in model.active.values().take(active_rows) {
            lines.push(self.active_row(run, name_width, model.host_time(now)));
        }
        match model.active.len() {
            0 => lines.push(self.paint.dim("no active runs")),
            total if total > active_rows => {
                lines.push(self.paint.dim(format!("and {} more", total - active_rows)));
            }
            _ => {}
        }
        if !model.ended.is_empty() {
            lines.push(String::new());
            lines.push(self.paint.dim("ENDED"));
            lines.extend(
                model.ended.iter().take(ended_rows.max(1)).map(|run| self.ended_row(run, name_width)),
            );
        }
        lines
    }

    /// Returns the width of the workflow column.
    fn workflow_column_width<'r>(self, runs: impl Iterator<Item = &'r WatchedRun>) -> usize {
        let longest = runs.map(|run| columns(&run.workflow)).max().unwrap_or(0);
        longest.clamp(8, (self.width / 4).max(8))
    }

    fn heading(self, model: &WatchModel, url: &str, summary: &str, now: Timestamp) -> Vec<String> {
        let rate = model.rate(now);
        let rate = if rate < 10.0 { format!("{rate:.1}") } else { format!("{rate:.0}") };
        let line = format!("{url}  {summary}  {rate} events/s");
        let mut lines = vec![self.paint.bold(one_line(&line, self.width))];
        if let Some((reason, retry_at)) = &model.disconnected {
            let left = retry_at.saturating_since(now).as_secs_f64().ceil();
            lines.push(self.paint.yellow(one_line(&format!("{reason}: retrying in {left} s"), self.width)));
        } else if model.missed > 0 {
            let line = format!("lagged: {} events arrived too fast and were missed", model.missed);
            lines.push(self.paint.yellow(one_line(&line, self.width)));
        } else {
            lines.push(String::new());
        }
        lines
    }

    fn active_row(self, run: &WatchedRun, name_width: usize, now: Timestamp) -> String {
        let elapsed =
            run.started.map(|started| format_duration(now.saturating_since(started))).unwrap_or_default();
        let failed = run.count(NodeState::Failed);
        let id_cells = id_and_workflow(run, name_width);
        let activity = describe_activity(run);
        let prefix = format!("{id_cells}  {elapsed:>8}  {:>9}  ", node_counts(run));
        let failed_text = format!("{:>6}", if failed > 0 { failed.to_string() } else { String::new() });
        let left = self.width.saturating_sub(columns(&prefix) + 8);
        let failed_text = if failed > 0 { self.paint.red(failed_text) } else { failed_text };
        let activity = fit(&activity, left);
        let activity = if run.status == RunStatus::Running { activity } else { self.paint.yellow(activity) };
        format!("{prefix}{failed_text}  {activity}").trim_end().to_owned()
    }

    fn ended_row(self, run: &WatchedRun, name_width: usize) -> String {
        let elapsed = run
            .started
            .zip(run.ended)
            .map(|(started, ended)| format_duration(ended.saturating_since(started)));
        let prefix = format!(
            "{}  {:>8}  {:>9}  ",
            id_and_workflow(run, name_width),
            elapsed.unwrap_or_default(),
            node_counts(run)
        );
        let failed = run.nodes.iter().find(|node| node.state == NodeState::Failed);
        let reason =
            failed.map(|node| format!("{}: {}", node.id, node.detail.as_deref().unwrap_or_default()));
        let left = self.width.saturating_sub(columns(&prefix) + 13);
        let reason = fit(&reason.unwrap_or_default(), left);
        format!("{prefix}{}  {reason}", self.status(run.status)).trim_end().to_owned()
    }

    fn status(self, status: RunStatus) -> String {
        self.paint_status(status, format!("{:<9}", status.as_str()))
    }

    fn paint_status(self, status: RunStatus, text: String) -> String {
        match status {
            RunStatus::Completed => self.paint.green(text),
            RunStatus::Failed | RunStatus::Cancelled => self.paint.red(text),
            RunStatus::Suspended | RunStatus::Pending => self.paint.yellow(text),
            RunStatus::Running => text,
        }
    }

    fn selected_run(self, model: &WatchModel, url: &str, now: Timestamp) -> Vec<String> {
        let Some(run) = model.selected_run() else { return self.heading(model, url, "", now) };
        let host_now = model.host_time(now);
        let until = run.ended.unwrap_or(host_now);
        let elapsed =
            run.started.map(|started| format_duration(until.saturating_since(started))).unwrap_or_default();
        let mut lines = self.heading(model, url, &format!("run {}", run.id), now);
        let status = self.paint_status(run.status, run.status.as_str().to_owned());
        let waits = run.wait_condition.as_deref().unwrap_or_default();
        let workflow = one_line(&run.workflow, 40);
        let line = format!("{workflow}  {status}  {elapsed}  {} done  {waits}", node_counts(run));
        lines.push(line.trim_end().to_owned());
        lines.push(String::new());
        let available = self.height.saturating_sub(lines.len() + 1);
        let longest = run.nodes.iter().map(|node| columns(&node.id)).max().unwrap_or(0);
        let name_width = longest.clamp(8, (self.width / 3).max(8));
        // If not all nodes fit, active and failed nodes take precedence.
        let is_important = |node: &&WatchedNode| node.state.is_active() || node.state == NodeState::Failed;
        let crowded = run.nodes.len() > available;
        let spare = available.saturating_sub(run.nodes.iter().filter(is_important).count());
        let unimportant = run.nodes.iter().filter(|node| !is_important(node)).count();
        let mut seen = 0;
        let visible = run.nodes.iter().filter(|node| {
            // Fill the remaining rows with the last of the other nodes.
            let is_unimportant = !is_important(node);
            seen += usize::from(is_unimportant);
            !crowded || !is_unimportant || seen > unimportant.saturating_sub(spare)
        });
        lines.extend(visible.take(available).map(|node| self.node_row(node, run, name_width, host_now)));
        if crowded {
            lines.push(self.paint.dim(format!("and {} more nodes", run.nodes.len() - available)));
        } else if let Some(left) =
            run.node_count.map(|size| size.saturating_sub(run.nodes.len())).filter(|left| *left > 0)
            && !run.status.is_end()
            && !run.partial
        {
            lines.push(self.paint.dim(format!("{left} not started")));
        }
        lines
    }

    fn node_row(self, node: &WatchedNode, run: &WatchedRun, name_width: usize, now: Timestamp) -> String {
        let mark = match node.state {
            NodeState::Running => self.paint.cyan("▸"),
            NodeState::Done => self.paint.green("✓"),
            NodeState::Failed => self.paint.red("✗"),
            NodeState::Retrying => self.paint.yellow("↻"),
            NodeState::Suspended => self.paint.yellow("⏸"),
            NodeState::Skipped | NodeState::Abandoned => self.paint.dim("-"),
        };
        let duration = match node.state {
            NodeState::Done | NodeState::Failed => {
                node.duration_ms.map(|ms| format_duration(Duration::from_secs_f64(ms / 1e3)))
            }
            state if state.is_active() => {
                node.since.map(|since| format_duration(now.saturating_since(since)))
            }
            _ => None,
        };
        let prefix = format!(
            "{}  {:>8}  ",
            padded(&one_line(&node.id, name_width), name_width),
            duration.unwrap_or_default()
        );
        let left = self.width.saturating_sub(columns(&prefix) + 2);
        let detail = self.node_detail(node, run, left);
        format!("{mark} {prefix}{detail}").trim_end().to_owned()
    }

    fn node_detail(self, node: &WatchedNode, run: &WatchedRun, width: usize) -> String {
        let text = |text: String| fit(&text, width);
        let detail = node.detail.as_deref().unwrap_or_default();
        match node.state {
            NodeState::Failed => self.paint.red(text(detail.to_owned())),
            NodeState::Retrying => {
                self.paint.yellow(text(format!("attempt {} pending: {detail}", node.attempt)))
            }
            NodeState::Suspended => self.paint.yellow(text(detail.to_owned())),
            NodeState::Skipped => self.paint.dim("skipped"),
            NodeState::Abandoned => self.paint.dim("abandoned"),
            NodeState::Done => self.paint.dim(text(iteration_details(node, run).join(", "))),
            NodeState::Running => {
                let mut parts = Vec::new();
                if let Some((done, total, message)) = &node.progress {
                    let total_suffix = total.map(|total| format!("/{total}")).unwrap_or_default();
                    parts.push(format!("{}{done}{total_suffix} {message}", bar(*done, *total)));
                }
                if node.attempt > 1 {
                    parts.push(format!("attempt {}", node.attempt));
                }
                parts.extend(iteration_details(node, run));
                text(parts.join(", "))
            }
        }
    }
}

/// Fits `text` into one line, or returns an empty string if there is no space.
fn fit(text: &str, width: usize) -> String {
    if width < 2 { String::new() } else { one_line(text, width) }
}

fn id_and_workflow(run: &WatchedRun, name_width: usize) -> String {
    let id = run.id.to_string();
    let short = id.rsplit('-').next().unwrap_or(&id);
    format!("{short:<12}  {}", padded(&one_line(&run.workflow, name_width), name_width))
}

/// Formats the number of finished nodes and the total.
fn node_counts(run: &WatchedRun) -> String {
    let more = if run.partial { "+" } else { "" };
    let total_suffix = run.node_count.map(|size| format!("/{size}")).unwrap_or_default();
    format!("{}{more}{total_suffix}", run.count(NodeState::Done))
}

fn describe_activity(run: &WatchedRun) -> String {
    match run.status {
        RunStatus::Suspended => run.wait_condition.clone().unwrap_or_else(|| "suspended".to_owned()),
        RunStatus::Pending => "queued".to_owned(),
        _ => {
            let Some((node, others)) = run.current() else { return String::new() };
            let more = if others > 0 { format!(" +{others}") } else { String::new() };
            let iteration =
                if node.iteration > 0 { format!(" iteration {}", node.iteration) } else { String::new() };
            let state = match node.state {
                NodeState::Retrying => " is retrying",
                NodeState::Suspended => " is waiting",
                _ => "",
            };
            format!("{}{iteration}{state}{more}", node.id)
        }
    }
}

fn iteration_details(node: &WatchedNode, run: &WatchedRun) -> Vec<String> {
    let iteration = (node.iteration > 0).then(|| format!("iteration {}", node.iteration));
    let more = if run.partial { "+" } else { "" };
    let nested = (node.nested_done > 0).then(|| format!("{}{more} nested units done", node.nested_done));
    iteration.into_iter().chain(nested).collect()
}

fn bar(done: u64, total: Option<u64>) -> String {
    let Some(total) = total.filter(|total| *total > 0) else { return String::new() };
    let filled = usize::try_from(u128::from(done.min(total)) * BAR_WIDTH as u128 / u128::from(total))
        .unwrap_or(BAR_WIDTH);
    format!("[{:<BAR_WIDTH$}] ", "=".repeat(filled))
}

/// Formats a duration in at most eight columns.
pub(super) fn format_duration(duration: Duration) -> String {
    let millis = duration.as_secs_f64() * 1e3;
    let seconds = duration.as_secs();
    match seconds {
        0 if millis < 10.0 => format!("{millis:.1} ms"),
        0 => format!("{millis:.0} ms"),
        1..60 => format!("{:.1} s", duration.as_secs_f64()),
        60..3600 => format!("{}m {:02}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {:02}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d {:02}h", seconds / 86_400, seconds / 3600 % 24),
    }
}
