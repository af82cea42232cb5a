//! A device that starts without a network, and one that has none for a month.

use std::fs;

use futures_util::future::join_all;
use reqwest::Method;
use serde_json::Value as Json;
use tokio::time::Instant;

use super::{number_from_env, scenario::DeviceScenario};
use crate::faults::{
    clocks::{set_clock, with_fake_clock},
    edge_data::scenario::send,
};

/// The days on which the device runs. The last is beyond the default of `pipeline_ttl_days`.
const DAYS: [i64; 4] = [0, 10, 20, 31];

const CLIENTS: usize = 50;

#[tokio::test(flavor = "multi_thread")]
async fn device_starts_without_a_network_and_delivers_by_itself_once_it_has_one() {
    let mut scenario = DeviceScenario::new(&["edge.auto_sync=true", "edge.sync_interval=1"]).await;
    let client = scenario.client.clone();
    scenario.relay.disconnect();
    client.run(3, 10).await;
    scenario.restart_device().await;

    client.run(3, 10).await;
    let is_offline = |status: &Json| status["sync"]["status"] == "offline";
    let status =
        scenario.wait_until("the device to be offline", async || client.status().await, is_offline).await;
    assert_eq!(status["pending_results"], 6, "{status}");
    let refused = scenario.relay.state().refused;
    scenario.relay.wait_for("another attempt", |link| link.refused > refused).await;
    assert_eq!(client.count_at_hub().await, 0);

    scenario.relay.connect();
    scenario
        .wait_until("the results at the hub", async || client.count_at_hub().await, |count| *count == 6)
        .await;
    client.check_exactly_once().await;
}

/// `KAILASH_OFFLINE_RESULTS` sets the number of results.
#[tokio::test(flavor = "multi_thread")]
async fn month_offline_marks_the_pipeline_as_stale_and_expires_no_undelivered_result() {
    let results = number_from_env("KAILASH_OFFLINE_RESULTS").unwrap_or(5_000) as usize;
    let mut scenario = DeviceScenario::prepare(&[
        "edge.result_retention_days=7",
        "edge.max_results=100",
        "runs.max_running=50",
    ])
    .await;
    let client = scenario.client.clone();
    let clock = scenario.root.path().join("clock");
    set_clock(&clock, "+0");
    scenario.device.launcher = with_fake_clock(&clock);
    // The clock changes only between two starts, and reading its file at each call would double the time.
    scenario.device.launcher.env.retain(|(name, _)| name != "FAKETIME_NO_CACHE");
    scenario.start().await;
    let delivered = client.run(1, 0).await.remove(0);
    client.sync().await;
    // A clean stop saves the cursor, so that the device knows this result as delivered.
    scenario.device.terminate().await;
    scenario.relay.disconnect();
    scenario.start_device().await;
    let undelivered = client.run(1, 0).await.remove(0);

    for day in DAYS {
        scenario.device.kill().await;
        set_clock(&clock, &format!("+{day}d"));
        let started = Instant::now();
        scenario.start_device().await;
        let restart = started.elapsed();
        let pending = client.count("pending_results").await;
        println!(
            "day {day}: restart with {pending} results in {restart:.0?}; {}",
            memory(scenario.device.pid())
        );
        assert_eq!(pending, client.count_acknowledged() - 1, "day {day}");
        assert_eq!(client.device_get("/pipelines").await["pipelines"][0]["stale"], day > 30, "day {day}");
        assert!(client.try_sync().await.is_err());
        join_all((0..CLIENTS).map(|_| client.run(results.div_ceil(DAYS.len() * CLIENTS), 0))).await;
    }
    println!("after the runs: {}", memory(scenario.device.pid()));
    let started = Instant::now();
    scenario.restart_device().await;
    let restart = started.elapsed();
    let pending = client.count("pending_results").await;
    println!("restart with {pending} results in {restart:.0?}; {}", memory(scenario.device.pid()));
    assert!(pending > results, "{pending}");

    let lookup = async |run: &str| send(client.device(Method::GET, &format!("/status/{run}"))).await.0;
    assert_eq!(lookup(&delivered).await, 404, "the delivered result of day 0 has expired");
    assert_eq!(lookup(&undelivered).await, 200, "the undelivered one has not");

    scenario.relay.connect();
    let started = Instant::now();
    client.sync().await;
    println!("upload in {:.0?}; {}", started.elapsed(), memory(scenario.device.pid()));
    assert_eq!(client.device_get("/pipelines").await["pipelines"][0]["stale"], false);
    client.check_exactly_once().await;
}

/// Returns the present and the highest resident memory of a process, as the kernel words them.
fn memory(pid: u32) -> String {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let lines = status
        .lines()
        .filter(|line| ["VmHWM", "RssAnon", "RssFile"].iter().any(|name| line.starts_with(name)));
    lines.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}
