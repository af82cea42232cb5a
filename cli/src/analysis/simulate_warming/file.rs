//! Batch mode of `kailash simulate-warming`: compares the policy with a fixed keep-alive on a usage log.

use std::{fmt::Write, path::Path, time::Duration};

use anyhow::{Result, bail};
use kailash_edge::warming::{Config, Decision, Policy};
use serde_json::json;

use super::{
    Args, MINUTE,
    replay::{KeyUse, ReplayOutcome, replay},
};
use crate::{
    analysis::{
        plot::{self, BLUE, PlotLine, PlotPanel, RED},
        series,
    },
    terminal::file,
};

/// Replays a log with the adaptive policy and with the fixed keep-alive, and prints both outcomes.
pub(super) fn compare(args: &Args, path: &Path) -> Result<()> {
    let mut uses = series::read_rows(path, &args.time, ("key", args.key.as_deref()), |at, key| {
        (!key.is_empty()).then(|| KeyUse { minute: at.div_euclid(MINUTE), key: key.to_owned() })
    })?;
    if uses.is_empty() {
        bail!("`{}`: the log contains no uses", path.display());
    }
    uses.sort_unstable();
    let mut policy = Policy::new(Config::default())?.with_refits();
    let adaptive = replay(&uses, |key, minute, count| {
        policy.refit_if_due();
        policy.record_use(&key, minute * MINUTE, count)
    });
    let keep_alive = Duration::from_secs(60 * u64::from(args.keep_alive));
    let fixed = replay(&uses, |_, _, _| Decision { prewarm: Duration::ZERO, keep_alive });
    let fixed_label = format!("fixed {} min", args.keep_alive);
    let named = [("adaptive", &adaptive), (fixed_label.as_str(), &fixed)];
    if let Some(plot_path) = &args.plot {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        file::write(Some(plot_path), &plot::svg(&name, &panels(named))?)?;
    }
    file::write(None, &if args.json { render_json(&adaptive, &fixed) } else { render_table(named) })
}

fn render_json(adaptive: &ReplayOutcome, fixed: &ReplayOutcome) -> String {
    let to_json = |outcome: &ReplayOutcome| json!({ "cold_starts": outcome.cold.len(), "idle_minutes": outcome.idle_minutes() });
    format!("{}\n", json!({ "uses": adaptive.uses, "learnt": to_json(adaptive), "fixed": to_json(fixed) }))
}

fn render_table(named: [(&str, &ReplayOutcome); 2]) -> String {
    let mut text = format!("{:<18}{:>10}{:>14}{:>14}\n", "", "uses", "cold starts", "idle minutes");
    for (name, outcome) in named {
        let cold = outcome.cold.len();
        let idle = outcome.idle_minutes();
        // Writing to a `String` cannot fail.
        let _written = writeln!(text, "{name:<18}{:>10}{cold:>14}{idle:>14}", outcome.uses);
    }
    text
}

fn panels<'a>([adaptive, fixed]: [(&'a str, &ReplayOutcome); 2]) -> [PlotPanel<'a>; 2] {
    let panel = |title, line: fn(&ReplayOutcome) -> Vec<(i64, f64)>| PlotPanel {
        title,
        lines: vec![
            PlotLine { name: adaptive.0, points: line(adaptive.1), colour: BLUE },
            PlotLine { name: fixed.0, points: line(fixed.1), colour: RED },
        ],
        weight: 2,
        ..PlotPanel::default()
    };
    [panel("cumulative cold starts", cold_starts), panel("idle loaded keys", idle_keys)]
}

fn cold_starts(outcome: &ReplayOutcome) -> Vec<(i64, f64)> {
    step_line(outcome.cold.iter().map(|minute| (*minute, 1)).collect(), outcome.end)
}

fn idle_keys(outcome: &ReplayOutcome) -> Vec<(i64, f64)> {
    step_line(outcome.idle.iter().flat_map(|span| [(span.start, 1), (span.end, -1)]).collect(), outcome.end)
}

/// Returns the running sum of the per-minute `changes` up to `end`, as a step line.
fn step_line(mut changes: Vec<(i64, i64)>, end: i64) -> Vec<(i64, f64)> {
    changes.retain(|(minute, _)| *minute < end);
    changes.push((end, 0));
    changes.sort_unstable();
    let mut points = Vec::new();
    let mut sum = 0;
    for group in changes.chunk_by(|left, right| left.0 == right.0) {
        let [(minute, _), ..] = group else { continue };
        let at = minute * MINUTE;
        let previous = sum;
        sum += group.iter().map(|(_, change)| change).sum::<i64>();
        points.extend([(at, previous as f64), (at, sum as f64)]);
    }
    points
}
