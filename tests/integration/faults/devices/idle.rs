//! An idle device that samples its machine and syncs every minute, and must not wear out its flash.
//!
//! The clocks of the device, the monotonic one too, are moved forward in steps. With `KAILASH_IDLE_SECONDS`, that much
//! real time passes instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use serde_json::Value as Json;
use tokio::time::sleep;

use super::{
    number_from_env,
    scenario::{DEVICE, DeviceScenario},
};
use crate::faults::clocks::{set_clock, with_fake_clock};

/// The time in which the device saves the cursor of its last results.
const SETTLING_SECONDS: u64 = 150;

/// The interval of the monitor, and well below the timeout of a request to the hub.
const STEP_SECONDS: u64 = 10;

struct IdleDevice {
    scenario: DeviceScenario,
    /// The file with the offset of the device's clocks, and that offset; `None` in real time.
    clock: Option<(PathBuf, u64)>,
}

/// What shows a write.
#[derive(Debug, PartialEq)]
struct WriteTraces {
    /// The kernel's count for the process.
    write_bytes: String,
    /// The time and the size of each file and folder.
    files: BTreeMap<PathBuf, (SystemTime, u64)>,
}

impl IdleDevice {
    async fn start(spares_flash: bool, is_simulated: bool) -> Self {
        let setting = format!("edge.spare_flash={spares_flash}");
        let mut scenario = DeviceScenario::prepare(&["edge.auto_sync=true", &setting]).await;
        let clock = is_simulated.then(|| (scenario.root.path().join("clock"), 0));
        if let Some((file, _)) = &clock {
            set_clock(file, "+0");
            scenario.device.launcher = with_fake_clock(file);
            for (name, value) in &mut scenario.device.launcher.env {
                if name.ends_with("DONT_FAKE_MONOTONIC") {
                    *value = "0".into();
                }
            }
        }
        scenario.start().await;
        scenario.client.run(3, 10).await;
        let mut device = Self { scenario, clock };
        device.stay_idle(SETTLING_SECONDS).await;
        device
    }

    /// Lets `seconds` pass for the device, and returns the number of its syncs in that time.
    async fn stay_idle(&mut self, seconds: u64) -> usize {
        let mut end = None;
        let mut syncs = BTreeSet::new();
        loop {
            let scenario = &self.scenario;
            let is_idle = |status: &Json| status["sync"]["status"] == "idle";
            let status =
                scenario.wait_until("an idle uplink", async || scenario.client.status().await, is_idle).await;
            syncs.insert(status["sync"]["last_sync"].to_string());
            let uptime = status["uptime_seconds"].as_f64().unwrap();
            if uptime >= *end.get_or_insert(uptime + seconds as f64) {
                return syncs.len() - 1;
            }
            let Some((file, offset)) = &mut self.clock else {
                sleep(Duration::from_secs(STEP_SECONDS)).await;
                continue;
            };
            *offset += STEP_SECONDS;
            set_clock(file, &format!("+{offset}"));
            // The request wakes the device, whose timers are then due.
            self.scenario.client.status().await;
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn traces(&self) -> WriteTraces {
        let counters = fs::read_to_string(format!("/proc/{}/io", self.scenario.device.pid())).unwrap();
        let write_bytes = counters.lines().find(|line| line.starts_with("write_bytes")).unwrap().to_owned();
        let files =
            walkdir::WalkDir::new(&self.scenario.device.data).into_iter().flatten().filter_map(|entry| {
                let metadata = entry.metadata().ok()?;
                Some((entry.into_path(), (metadata.modified().unwrap(), metadata.len())))
            });
        WriteTraces { write_bytes, files: files.collect() }
    }

    async fn samples_at_hub(&self) -> usize {
        let events = self.scenario.client.hub_get(&format!("/devices/{DEVICE}/events?kind=sample")).await;
        events["events"].as_array().unwrap().len()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_device_writes_nothing_in_ten_minutes() {
    let real_seconds = number_from_env("KAILASH_IDLE_SECONDS");
    let mut device = IdleDevice::start(true, real_seconds.is_none()).await;
    let before = device.traces();
    let samples = device.samples_at_hub().await;
    let seconds = real_seconds.unwrap_or(600);
    let syncs = device.stay_idle(seconds).await;
    assert_eq!(device.traces(), before);

    let samples = device.samples_at_hub().await - samples;
    println!("no write in {seconds} s with {syncs} syncs and {samples} samples");
    assert!(syncs as u64 >= seconds / 120, "the timers of the device have run");
    // A stepped clock does not wake the thread that reads the machine.
    assert!(real_seconds.is_none() || samples as u64 >= seconds / 120, "samples have reached the hub");
    device.scenario.client.check_exactly_once().await;
}

/// Shows that the test above would see a write.
#[tokio::test(flavor = "multi_thread")]
async fn idle_device_that_does_not_spare_its_flash_writes() {
    let mut device = IdleDevice::start(false, true).await;
    let before = device.traces();
    device.stay_idle(SETTLING_SECONDS).await;
    assert_ne!(device.traces().files, before.files);
    device.scenario.client.check_exactly_once().await;
}
