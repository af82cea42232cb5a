//! One hub and many simulated devices. Each has a key of its own, and opens a new connection for each upload.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use kailash::{
    host::uplink::{self, DeviceReport, LogPosition, RecordContent, Upload, UploadReply},
    value,
};
use kailash_benches::{HostProcess, percentile, report};
use tempfile::TempDir;
use tokio::time::{Instant, sleep_until};

use crate::{
    counters::{ResidentMemory, cpu_seconds},
    http::HttpConnection,
    process::{add_device, connect, expect_results, start_hub},
    workload::{PIPELINE, VERSION, record, result_record},
};

const REPORT_INTERVAL: Duration = Duration::from_secs(60);

const PACED_DEVICES: usize = 10_000;
/// The part of an interval that is measured at the real pace.
const PACED_TIME: Duration = Duration::from_secs(30);

const SLOPE_STEPS: [usize; 2] = [2000, 20_000];

/// The number of concurrent requests when time is compressed.
const CONCURRENCY: usize = 128;

struct SimulatedDevice {
    headers: String,
    position: LogPosition,
}

impl SimulatedDevice {
    fn new(key: &str) -> Self {
        let headers = format!("authorization: Bearer {key}\r\ncontent-type: {}\r\n", uplink::MEDIA_TYPE);
        Self { headers, position: LogPosition::default() }
    }

    /// Uploads a result, a sample of the machine and the report.
    async fn report(&mut self, port: u16) -> Result<()> {
        let readings = value!({"cpu_usage": 3.5, "memory_usage": 41.25, "storage_usage": 17.0});
        let sample = record(RecordContent::Sample(readings));
        let report = DeviceReport {
            release: env!("CARGO_PKG_VERSION").into(),
            clock: Some(sample.at),
            uptime_s: self.position.next * REPORT_INTERVAL.as_secs(),
            sync_interval_s: REPORT_INTERVAL.as_secs(),
            pipelines: [(PIPELINE.into(), VERSION.into())].into(),
            ..DeviceReport::default()
        };
        let mut upload = Upload { from: self.position, report, ..Upload::default() };
        upload.records.push(&result_record(rand::random_range(0..1 << 20))?.encode()?);
        upload.samples.push(&sample.encode()?);

        let request = format!("POST {}", uplink::UPLOAD_PATH);
        let body = uplink::encode(&upload)?;
        let reply = HttpConnection::open(port).await?.send(&request, &self.headers, &body).await?;
        let reply: UploadReply = uplink::decode(&reply)?;
        ensure!(reply.position == upload.end() && reply.rejected.is_empty(), "not stored: {reply:?}");
        self.position = reply.position;
        Ok(())
    }
}

struct SimulatedFleet {
    hub: HostProcess,
    devices: Vec<SimulatedDevice>,
    _root: TempDir,
}

impl SimulatedFleet {
    async fn start() -> Result<Self> {
        let root = tempfile::tempdir()?;
        let hub = start_hub(root.path(), true).await?;
        expect_results(&hub, 0).await?;
        Ok(Self { hub, devices: Vec::new(), _root: root })
    }

    async fn grow_to(&mut self, size: usize) -> Result<()> {
        let add_share = async |first: usize| {
            let mut connection = connect(&self.hub).await?;
            let mut devices = Vec::new();
            for number in (self.devices.len()..size).skip(first).step_by(CONCURRENCY) {
                let key = add_device(&mut connection, &format!("device-{number}")).await?;
                devices.push(SimulatedDevice::new(&key));
            }
            anyhow::Ok(devices)
        };
        let added = try_join_all((0..CONCURRENCY).map(add_share)).await?;
        self.devices.extend(added.into_iter().flatten());
        Ok(())
    }

    /// Lets each device report once, without pauses.
    async fn report_all(&mut self) -> Result<()> {
        let port = self.hub.port;
        let share = self.devices.len().div_ceil(CONCURRENCY);
        let clients = self.devices.chunks_mut(share).map(|devices| async move {
            for device in devices {
                device.report(port).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(clients).await.map(drop)
    }

    async fn check_results(&self) -> Result<()> {
        let uploaded: u64 = self.devices.iter().map(|device| device.position.next).sum();
        expect_results(&self.hub, usize::try_from(uploaded)?).await
    }
}

pub(crate) async fn measure_at_real_pace() -> Result<()> {
    let mut fleet = SimulatedFleet::start().await?;
    let pid = fleet.hub.pid();
    let port = fleet.hub.port;
    let empty = ResidentMemory::of(pid)?;
    fleet.grow_to(PACED_DEVICES).await?;
    fleet.report_all().await?;

    // Each device starts on time, however long the others wait for their replies.
    let cpu_before = cpu_seconds(pid)?;
    let started = Instant::now();
    let spacing = REPORT_INTERVAL / u32::try_from(PACED_DEVICES)?;
    let due_times = (0..).map(|turn| started + spacing * turn).take_while(|due| *due < started + PACED_TIME);
    let reports = fleet.devices.iter_mut().zip(due_times).map(|(device, due)| async move {
        sleep_until(due).await;
        device.report(port).await.map(|()| due.elapsed().as_secs_f64() * 1e3)
    });
    let latencies = try_join_all(reports).await?;
    let cpu = cpu_seconds(pid)? - cpu_before;
    let elapsed = started.elapsed().as_secs_f64();
    let memory = ResidentMemory::of(pid)?;
    fleet.check_results().await?;

    let reports = latencies.len();
    println!(
        "\nA hub with {PACED_DEVICES} devices that report every minute: {reports} uploads in {elapsed:.1} s\n"
    );
    let cpu_us = cpu * 1e6 / reports as f64;
    println!("CPU: {:.1} % of a core, {cpu_us:.0} µs a minute for each device", 100.0 * cpu / elapsed);
    println!(
        "memory: {:.1} MB resident, {:.1} MB anonymous; {:.0} anonymous bytes for each device above an empty hub",
        memory.total(),
        memory.anonymous,
        (memory.anonymous - empty.anonymous) * 1e6 / PACED_DEVICES as f64,
    );
    let [p50, p99] = [0.5, 0.99].map(|share| percentile(&latencies, share));
    println!("time to the reply: p50 {p50:.1} ms, p99 {p99:.1} ms");
    Ok(())
}

pub(crate) async fn measure_slope() -> Result<()> {
    let mut fleet = SimulatedFleet::start().await?;
    let pid = fleet.hub.pid();

    for size in SLOPE_STEPS {
        fleet.grow_to(size).await?;
        let cpu_before = cpu_seconds(pid)?;
        let started = Instant::now();
        fleet.report_all().await?;
        let cpu = cpu_seconds(pid)? - cpu_before;
        let elapsed = started.elapsed().as_secs_f64();
        let memory = ResidentMemory::of(pid)?;
        report(
            format!("{size} devices"),
            &[
                ("uploads/s", size as f64 / elapsed),
                ("CPU µs each", cpu * 1e6 / size as f64),
                ("anonymous MB", memory.anonymous),
            ],
        );
    }
    fleet.check_results().await
}
