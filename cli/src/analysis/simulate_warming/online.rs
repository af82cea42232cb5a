//! Online mode of `kailash simulate-warming`: prints a decision for each line before reading the next.

use std::{
    io::{BufRead, Write, stdin},
    time::Duration,
};

use anyhow::Result;
use kailash_edge::warming::{Config, Decision, Policy};

use super::{MINUTE, minutes};
use crate::terminal::term::{err, out};

/// Prints a decision for each line of stdin until it ends. An invalid line is reported on stderr and gets `0,0`,
/// because the caller waits for one response per line.
pub(super) fn decide() -> Result<()> {
    let mut policy = Policy::new(Config::default())?.with_refits();
    let mut out = out();
    for line in stdin().lock().lines() {
        let line = line?;
        let decision = if let Some((key, minute, count)) = parse_use(&line) {
            policy.refit_if_due();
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

/// Parses the key, the minute and the count of a line.
fn parse_use(line: &str) -> Option<(&str, i64, u64)> {
    let mut fields = line.split(',');
    let (Some("I"), Some(key)) = (fields.next(), fields.next()) else { return None };
    Some((key, fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}
