//! Windows by key and event time, and a table of rules.

use std::{collections::HashMap, hint::black_box, process::Command, time::Instant};

use anyhow::{Context, Result, ensure};
use kailash::{Value, value};

use crate::flow::BenchFlow;

const KEYS: u32 = 100_000;
const RULES: u32 = 10_000;
const START: u32 = 1_767_225_600;

/// Each key has an item every 10 s, so six in a window.
fn reading(number: u32) -> Value {
    value!({"key": (number % KEYS), "at": (START + number / (KEYS / 10)), "value": (number % 100)})
}

/// Returns the peak resident memory of the process.
fn peak_bytes() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? * 1024)
}

/// Returns the items a second of a loop that sums the same items in a hash map.
fn window_floor(items: u32) -> f64 {
    let started = Instant::now();
    let mut sums = HashMap::new();
    for item in (0..items).map(reading) {
        let field = |name| item.get(name).and_then(Value::as_i64).unwrap_or_default();
        *sums.entry((field("key"), field("at") / 60)).or_insert(0) += field("value");
    }
    black_box(sums);
    f64::from(items) / started.elapsed().as_secs_f64()
}

pub(crate) async fn window() -> Result<()> {
    let config = value!({"key": "key", "time": "at", "length": 60, "idle": "1h",
                         "metrics": {"sum": {"op": "sum", "field": "value"}}});
    let node = value!({"type": "Window", "from": "source", "config": config});
    let mut flow = BenchFlow { items: 100, make: reading, node, output: "windows" };
    flow.measure("reliable").await?;
    let base = peak_bytes()?;
    flow.items = 30 * KEYS;
    println!("window of 60 s by event time, {KEYS} keys, {} items", flow.items);
    for links in ["reliable", "durable"] {
        let (rate, windows) = flow.measure(links).await?;
        ensure!(windows == u64::from(flow.items / 6), "{windows} windows");
        let bytes = (peak_bytes()? - base) / u64::from(KEYS);
        println!("  {links:<10} {rate:>10.0} items/s, peak of {bytes} bytes a key");
    }
    println!("  {:<10} {:>10.0} items/s", "hash map", window_floor(flow.items));
    if let Some(python) = std::env::var_os("BYTEWAX_PYTHON") {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/items/bytewax_window.py");
        ensure!(Command::new(python).arg(script).status()?.success(), "Bytewax has failed");
    }
    Ok(())
}

/// Each sensor has a value every second. One in a hundred stays above its limit.
fn sensor_value(number: u32) -> Value {
    value!({"sensor": (number % RULES), "at": (START + number / RULES), "value": (number % 100)})
}

pub(crate) async fn rules() -> Result<()> {
    let table: Value = (0..RULES).map(|sensor| value!({"sensor": sensor, "limit": 98, "for": 30})).collect();
    let config = value!({"table": table, "key": "sensor", "time": "at", "value": "value"});
    let node = value!({"type": "Rules", "from": "source", "config": config});
    let flow = BenchFlow { items: 100 * RULES, make: sensor_value, node, output: "raised" };
    println!("{RULES} rules, {} values", flow.items);
    for links in ["reliable", "durable"] {
        let (rate, alarms) = flow.measure(links).await?;
        ensure!(alarms == u64::from(RULES / 100), "{alarms} alarms");
        println!("  {links:<10} {rate:>10.0} values/s");
    }
    Ok(())
}
