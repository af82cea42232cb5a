//! What the policy would have done for a log of uses, beside a fixed time, for people.

use std::{fmt::Write, path::Path, time::Duration};

use anyhow::{Result, bail};
use kailash_edge::warming::{Config, Decision, Policy};
use serde_json::json;

use super::{
    Args, MINUTE,
    replay::{Outcome, Use, replay},
};
use crate::cli::{
    file,
    plot::{self, BLUE, Line, Panel, RED},
    series,
};

/// Replays a log with both, and tells what came of them.
pub(super) fn compare(args: &Args, path: &Path) -> Result<()> {
    let mut uses = series::read_rows(path, &args.time, ("key", args.key.as_deref()), |at, key| {
        (!key.is_empty()).then(|| Use { minute: at.div_euclid(MINUTE), key: key.to_owned() })
    })?;
    if uses.is_empty() {
        bail!("`{}`: there is no use in it", path.display());
    }
    uses.sort_unstable();
    let mut policy = Policy::new(Config::default())?;
    let learnt = replay(&uses, |key, minute, count| policy.record_use(&key, minute * MINUTE, count));
    let keep_alive = Duration::from_secs(60 * u64::from(args.keep_alive));
    let fixed = replay(&uses, |_, _, _| Decision { prewarm: Duration::ZERO, keep_alive });
    let kept = format!("kept for {} min", args.keep_alive);
    let named = [("learnt", &learnt), (kept.as_str(), &fixed)];
    if let Some(picture) = &args.plot {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        file::write(Some(picture), &plot::svg(&name, &panels(named))?)?;
    }
    file::write(None, &if args.json { document(&learnt, &fixed) } else { table(named) })
}

fn document(learnt: &Outcome, fixed: &Outcome) -> String {
    let told = |of: &Outcome| json!({ "cold_starts": of.cold.len(), "idle_minutes": of.idle_minutes() });
    format!("{}\n", json!({ "uses": learnt.uses, "learnt": told(learnt), "fixed": told(fixed) }))
}

fn table(named: [(&str, &Outcome); 2]) -> String {
    let mut text = format!("{:<18}{:>10}{:>14}{:>14}\n", "", "uses", "cold starts", "idle minutes");
    for (name, outcome) in named {
        let (cold, idle) = (outcome.cold.len(), outcome.idle_minutes());
        // Into a string, which has room.
        let _written = writeln!(text, "{name:<18}{:>10}{cold:>14}{idle:>14}", outcome.uses);
    }
    text
}

fn panels<'a>([learnt, fixed]: [(&'a str, &Outcome); 2]) -> [Panel<'a>; 2] {
    let panel = |title, line: fn(&Outcome) -> Vec<(i64, f64)>| Panel {
        title,
        lines: vec![
            Line { name: learnt.0, points: line(learnt.1), colour: BLUE },
            Line { name: fixed.0, points: line(fixed.1), colour: RED },
        ],
        weight: 2,
        ..Panel::default()
    };
    [panel("cold starts so far", cold_starts), panel("keys held loaded without a use", held)]
}

fn cold_starts(outcome: &Outcome) -> Vec<(i64, f64)> {
    course(outcome.cold.iter().map(|minute| (*minute, 1)).collect(), outcome.end)
}

fn held(outcome: &Outcome) -> Vec<(i64, f64)> {
    course(outcome.idle.iter().flat_map(|span| [(span.start, 1), (span.end, -1)]).collect(), outcome.end)
}

/// The sum of all changes until `end`, each of them in a minute: a line in steps.
fn course(mut changes: Vec<(i64, i64)>, end: i64) -> Vec<(i64, f64)> {
    changes.retain(|(minute, _)| *minute < end);
    changes.push((end, 0));
    changes.sort_unstable();
    let (mut points, mut sum) = (Vec::new(), 0);
    for same in changes.chunk_by(|one, other| one.0 == other.0) {
        let [(minute, _), ..] = same else { continue };
        let (at, before) = (minute * MINUTE, sum);
        sum += same.iter().map(|(_, change)| change).sum::<i64>();
        points.extend([(at, before as f64), (at, sum as f64)]);
    }
    points
}
