//! A flow of plain functions over real data: reports when the load level of two servers changes.
//!
//! `cargo run --example load_monitor`
//!
//! ```text
//! readings ──> judged ──> changes (by server) ──> print
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::{fs, io};

use kailash::{Registry, System, services_in};
use serde::{Deserialize, Serialize};

const SERVERS: [&str; 2] = ["ec2_cpu_utilization_5f5533", "rds_cpu_utilization_e47b3b"];

#[derive(Clone, Serialize, Deserialize)]
struct Reading {
    server: String,
    at: String,
    /// CPU utilization in percent.
    load: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum LoadLevel {
    Idle,
    Busy,
    Overloaded,
}

#[derive(Serialize, Deserialize)]
struct ClassifiedReading {
    server: String,
    at: String,
    mood: LoadLevel,
}

/// Reads the series of `server` in file order.
fn readings(server: &str) -> io::Result<Vec<Reading>> {
    let text = fs::read_to_string(format!("examples/data/nab/{server}.csv"))?;
    let reading = |line: &str| {
        let (at, load) = line.split_once(',')?;
        Some(Reading { server: server.to_owned(), at: at.to_owned(), load: load.trim().parse().ok()? })
    };
    Ok(text.lines().filter_map(reading).collect())
}

fn classify(Reading { server, at, load }: Reading) -> Option<ClassifiedReading> {
    let mood = match load {
        ..30.0 => LoadLevel::Idle,
        ..60.0 => LoadLevel::Busy,
        _ => LoadLevel::Overloaded,
    };
    Some(ClassifiedReading { server, at, mood })
}

/// Passes a reading only if its level differs from the previous one.
fn change(last: &mut Option<LoadLevel>, judged: ClassifiedReading) -> Option<ClassifiedReading> {
    (last.replace(judged.mood) != Some(judged.mood)).then_some(judged)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let series: Vec<Reading> =
        SERVERS.into_iter().map(readings).collect::<io::Result<Vec<_>>>()?.into_iter().flatten().collect();
    let mut system = System::new("loads", Registry::new());
    let servers = system.source("servers", move || series.clone());
    let judged = system.stage("judged", classify);
    let changes =
        system.stage_by("changes", |judged: &ClassifiedReading| judged.server.clone(), None, change);
    let print =
        system.sink("print", |ClassifiedReading { server, at, mood }| println!("{at}  {server} is {mood:?}"));
    system.link(&servers).to(&judged).to(&changes).to(&print);
    system.start(services_in(".")?)?.wait().await?;
    Ok(())
}
