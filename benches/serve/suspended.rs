//! Memory use of a host with many suspended runs.

use std::{path::Path, time::Instant};

use kailash::{
    Params, RunStatus,
    exec::Priority,
    host::{Host, config::Layers, runs::Request},
};

use crate::{BenchResult, resident_mb};

/// Number of suspended runs.
const RUNS: usize = 100_000;

const WAITING: &str = r#"{"format": "1.0", "name": "waiting", "nodes": [
    {"id": "approval", "type": "SignalWait", "config": {"signal_name": "approved"}},
    {"id": "after", "type": "Expression", "config": {"expression": "item"}}],
    "connections": [{"from": "approval.signal_data", "to": "after.item"}]}"#;

/// Runs the measurement in a child process.
pub(crate) fn measure_in_child() -> BenchResult {
    let folder = tempfile::tempdir()?;
    let status =
        std::process::Command::new(std::env::current_exe()?).arg("suspended").arg(folder.path()).status()?;
    if status.success() { Ok(()) } else { Err("the measurement failed".into()) }
}

/// Starts runs that wait for a signal and prints their memory use, then reopens the journal.
pub(crate) fn measure(folder: &Path) -> BenchResult {
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    executor.block_on(async {
        let data = format!("host.data={}", folder.join("data").display());
        let config = || Layers::new().settings([data.as_str(), "runs.max_waiting=200000"])?.config();
        let host = Host::start(config()?).await?;
        let document =
            kailash::format::read(WAITING, kailash::format::Syntax::Json).map_err(|e| e.to_string())?;
        let workflow = host.workflows.build(document).map_err(|e| e.to_string())?;
        let before = resident_mb(std::process::id())?;
        let started = Instant::now();
        let mut pending = Vec::with_capacity(1000);
        for index in 0..RUNS {
            let workflow = workflow.clone();
            let params = Params::new();
            let priority = Priority::Normal;
            let request =
                Request { workflow, version: 0, params, priority, key: None, listened: false, parent: None };
            pending.push(host.runs.submit(request).await?);
            if pending.len() == 1000 || index + 1 == RUNS {
                for submitted in pending.drain(..) {
                    submitted.ended().await?;
                }
            }
        }
        let elapsed = started.elapsed().as_secs_f64();
        let suspended = host.runs.count(RunStatus::Suspended);
        let after = resident_mb(std::process::id())?;
        println!("\n{suspended} suspended runs: {after:.0} MB resident in all, {before:.0} MB before them");
        println!("started and suspended at {:.0} runs/s", suspended as f64 / elapsed);
        host.shutdown().await;
        host.stop().await;
        drop(host);
        let started = Instant::now();
        let host = Host::start(config()?).await?;
        let elapsed = started.elapsed().as_secs_f64();
        println!("reopened with {} of them in {elapsed:.2} s", host.runs.count(RunStatus::Suspended));
        Ok(())
    })
}
