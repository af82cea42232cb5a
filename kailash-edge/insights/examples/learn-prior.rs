//! Learns the prior of the warming policy from traces, and prints it as the file `src/warm/learnt.rs`. Each line of a trace is
//! `app,memory_mb,m0,m1,...`: uses per minute.
//!
//! ```text
//! cargo run --release -p kailash-insights --features learn-prior --example learn-prior -- tests/scoreboards/warming/trace_*.csv > learnt.rs
//! ```

use std::error::Error;
use std::fs;
use std::io::{Write, stdout};

use kailash_insights::warm::{Prior, Tuning, Use, Watched};

const HEAD: &str = "\
//! What the policy knows beforehand, as the example `learn-prior` printed it.
//!
//! Learnt from the Azure Functions Dataset 2019 (Microsoft, CC-BY 4.0; Shahrad et al., \"Serverless in the Wild\", USENIX ATC
//! 2020), two samples of 238 and 50 applications over 8 and 24 hours: statistics of all together, nothing of a single one.

use super::bins::COUNT;
use super::learner::{Matrix, Row};
use super::pool::LEVELS;
use super::trainer::STAGES;
";

fn read(path: &str) -> Result<Watched, Box<dyn Error>> {
    let text = fs::read_to_string(path)?;
    let mut lines = text.lines();
    let end = lines.next().ok_or("the trace is empty")?.split(',').skip(2).count() as u32;
    let mut uses: Vec<Use> = Vec::new();
    for (key, line) in (0..).zip(lines) {
        for (minute, count) in (0..).zip(line.split(',').skip(2)).filter(|(_, count)| *count != "0") {
            uses.push((key, minute, count.parse()?));
        }
    }
    uses.sort_unstable_by_key(|&(key, minute, _)| (minute, key));
    Ok(Watched { uses, end })
}

fn main() -> Result<(), Box<dyn Error>> {
    let hosts = std::env::args().skip(1).map(|path| read(&path)).collect::<Result<Vec<_>, _>>()?;
    let prior = Prior::learn(&hosts, &Tuning::default());
    write!(stdout(), "{HEAD}\n{}", prior.to_source())?;
    Ok(())
}
