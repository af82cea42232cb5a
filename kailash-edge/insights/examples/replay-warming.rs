//! Replays uses through the warming policy with any prior and tuning, for `tests/checks/accuracy/warming/cross.py`.
//!
//! Each line of stdin is a [`Request`] in JSON. A use is `[key, minute, count]`, and uses are in time order.

use std::error::Error;
use std::io::{Write, stdin, stdout};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kailash_insights::warming::{Config, Policy, Prior, Tuning, UsageTrace, Use, Warming, predict::Usage};
use serde::Deserialize;

const MINUTE: i64 = 60_000_000;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// Trains the prior for later replays, in place of the default one.
    Learn { uses: Vec<Use>, end: u32 },
    /// Starts a new policy, and prints one line with `[prewarm, keep_alive]` in minutes for each use.
    Replay { uses: Vec<Use>, tuning: Tuning },
    /// Records the uses as a host would, with its fits, and saves that state in `folder`.
    Save { uses: Vec<Use>, folder: PathBuf },
}

fn decide(mut policy: Policy<u32>, uses: &[Use]) -> Vec<[u64; 2]> {
    uses.iter()
        .map(|(key, minute, count)| policy.record_use(key, i64::from(*minute) * MINUTE, *count))
        .map(|decision| [decision.prewarm, decision.keep_alive].map(|time| time.as_secs() / 60))
        .collect()
}

fn save(uses: &[Use], folder: &Path) -> kailash_core::Result<()> {
    let warming = Warming::open(folder)?;
    for (key, minute, _) in uses {
        warming.refit(Duration::from_secs(600));
        let edge_node = &format!("application-{key}");
        let usage =
            Usage { edge_node, user_id: None, location: None, workload_type: "general", resource_usage: &[] };
        warming.record_at(&usage, i64::from(*minute) * MINUTE, 0.0)?;
    }
    warming.save()
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut prior = Arc::default();
    for line in stdin().lines() {
        match serde_json::from_str(&line?)? {
            Request::Learn { uses, end } => {
                prior = Arc::new(Prior::learn(&[UsageTrace { uses, end }], &Tuning::default()));
            }
            Request::Replay { uses, tuning } => {
                let policy = Policy::with_prior(Config { tuning, ..Config::default() }, Arc::clone(&prior))?;
                writeln!(stdout(), "{}", serde_json::to_string(&decide(policy, &uses))?)?;
            }
            Request::Save { uses, folder } => save(&uses, &folder)?,
        }
    }
    Ok(())
}
