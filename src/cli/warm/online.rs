//! A decision for each line, before the next one is read.

use std::{
    io::{BufRead, Write, stdin},
    time::Duration,
};

use anyhow::Result;
use kailash_edge::warming::{Config, Decision, Policy};

use super::{MINUTE, minutes};
use crate::cli::term::{err, out};

/// Answers the lines of stdin until it ends. What tells of no use is told on stderr, and answered with `0,0`: whoever asks
/// waits for an answer.
pub(super) fn decide() -> Result<()> {
    let (mut policy, mut out) = (Policy::new(Config::default())?, out());
    for line in stdin().lock().lines() {
        let line = line?;
        let decision = if let Some((key, minute, count)) = used(&line) {
            policy.record_use(&key.to_owned(), minute.saturating_mul(MINUTE), count)
        } else {
            writeln!(err(), "`{line}` is not I,KEY,MINUTE,COUNT,IDLE")?;
            Decision { prewarm: Duration::ZERO, keep_alive: Duration::ZERO }
        };
        writeln!(out, "{},{}", minutes(decision.prewarm), minutes(decision.keep_alive))?;
        out.flush()?;
    }
    Ok(())
}

/// The key, the minute and the count that a line tells.
fn used(line: &str) -> Option<(&str, i64, u64)> {
    let mut fields = line.split(',');
    let (Some("I"), Some(key)) = (fields.next(), fields.next()) else { return None };
    Some((key, fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}
