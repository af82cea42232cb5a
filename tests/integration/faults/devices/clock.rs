//! A device whose wall clock is wrong by a year, in each direction.

use jiff::Timestamp;
use reqwest::Method;
use serde_json::{Value as Json, json};

use super::scenario::{DEVICE, DeviceScenario};
use crate::faults::{
    clocks::{set_clock, with_fake_clock},
    edge_data::scenario::succeeds,
};

const DAY_SECONDS: f64 = 24.0 * 3600.0;

fn days_from_now(time: &Json) -> i64 {
    let time: Timestamp = time.as_str().unwrap().parse().unwrap();
    (time.duration_since(Timestamp::now()).as_secs_f64() / DAY_SECONDS).round() as i64
}

#[tokio::test(flavor = "multi_thread")]
async fn clock_that_is_wrong_by_a_year_expires_nothing_and_decides_no_conflict() {
    let mut scenario = DeviceScenario::prepare(&[]).await;
    let client = scenario.client.clone();
    let clock = scenario.root.path().join("clock");
    set_clock(&clock, "+0");
    scenario.device.launcher = with_fake_clock(&clock);
    scenario.hub.settings.push("devices.keep_days=30".into());
    scenario.start().await;

    for days in [365, -365, 0] {
        // These wait in the outbox while the clock jumps, and while the device starts with that clock.
        client.run(2, 10).await;
        set_clock(&clock, &format!("{days:+}d"));
        client.run(2, 10).await;
        scenario.restart_device().await;
        let last = client.run(2, 10).await.remove(1);

        let key = format!("settings/limit-{days}");
        succeeds(client.device(Method::PUT, &format!("/{key}")).json(&json!("device"))).await;
        succeeds(client.hub(Method::PUT, &format!("/devices/{DEVICE}/entries/{key}")).json(&json!("hub")))
            .await;
        client.check_exactly_once().await;

        let offset_ms = client.summary().await["clock_offset_ms"].as_f64().unwrap();
        assert_eq!((offset_ms / 1000.0 / DAY_SECONDS).round() as i64, days, "the hub shows the wrong clock");
        let newest = &client.hub_get(&format!("/devices/{DEVICE}/results?limit=1")).await["results"][0];
        assert_eq!(newest["id"], last, "the hub orders by arrival");
        assert_eq!([&newest["ended_at"], &newest["received_at"]].map(days_from_now), [days, 0]);
        let entry = client.device_get(&format!("/{key}")).await;
        assert_eq!((&entry["value"], &entry["has_conflict"]), (&json!("hub"), &json!(true)), "{days} days");
        assert_eq!(client.entry_at_hub(&key).await, "hub");
    }

    // The hub expires results when it starts, and by its own clock.
    scenario.hub.terminate().await;
    scenario.start_hub().await;
    client.check_exactly_once().await;
}
