//! Uploads to a scripted hub that loses requests and replies, rejects records, and is restored from backups.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{Router, extract::State, http::StatusCode, routing::post};
use bytes::Bytes;
use kailash_core::exec::{Clock as _, SystemClock};
use kailash_edge::{
    monitor::{LOCAL, Measurement},
    sync::{MergeType, Pull, Replica, SessionId, Settings},
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::*;
use crate::{
    device::DeliveryState,
    uplink::{
        self, DeviceRecord, LogPosition, RecordContent, RecordKind, RejectedRecord, SyncReply, SyncRequest,
        Upload, UploadReply,
    },
};

/// Texts with which a result is rejected by the hub, or is too large for the proxy before it.
const UNWANTED: &str = "unwanted";
const PROXY_LIMIT_BYTES: usize = 3000;

#[derive(Clone, Default)]
struct HubDatabase {
    position: LogPosition,
    ids: BTreeSet<RunId>,
}

struct ScriptedHub {
    database: HubDatabase,
    backup: HubDatabase,
    random: StdRng,
    /// The probability of each fault at each request.
    fault_rate: f64,
    is_strict: bool,
    loses_replies: bool,
    /// The alerts, log lines and samples that have arrived.
    events: Vec<RecordContent>,
    /// The numbers of lost requests, lost replies and restores.
    faults: [u32; 3],
}

impl ScriptedHub {
    fn has_fault(&mut self, kind: usize) -> bool {
        let has_fault = self.random.random_bool(self.fault_rate);
        self.faults[kind] += u32::from(has_fault);
        has_fault
    }

    fn upload(&mut self, upload: &Upload) -> Result<UploadReply, StatusCode> {
        if self.is_strict && upload.records.bytes() > PROXY_LIMIT_BYTES {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        if self.has_fault(0) {
            return Err(StatusCode::BAD_GATEWAY);
        }
        if self.has_fault(2) {
            // The newer state becomes a backup, so the hub also moves forwards.
            std::mem::swap(&mut self.database, &mut self.backup);
        }
        let mut reply =
            UploadReply { is_accepted: upload.continues(self.database.position), ..UploadReply::default() };
        if reply.is_accepted && !upload.records.is_empty() {
            for (record, index) in upload.records.iter().zip(0..) {
                if self.is_strict && record.windows(UNWANTED.len()).any(|text| text == UNWANTED.as_bytes()) {
                    reply.rejected.push(RejectedRecord { index, reason: "not this one".into() });
                } else {
                    self.database.ids.insert(DeviceRecord::peek(record).unwrap().0);
                }
            }
            self.database.position = upload.end();
        }
        let records = upload.records.iter().chain(upload.samples.iter());
        let contents = records.map(|record| DeviceRecord::decode(record).unwrap().content);
        self.events.extend(contents.filter(|content| content.kind() != RecordKind::Result));
        reply.position = self.database.position;
        if self.has_fault(1) || self.loses_replies { Err(StatusCode::GATEWAY_TIMEOUT) } else { Ok(reply) }
    }
}

type SharedHub = Arc<Mutex<ScriptedHub>>;

/// Claims to have all of the device's entries, and has none of its own.
async fn sync_entries(body: Bytes) -> Bytes {
    let pull = Pull::decode(uplink::decode::<SyncRequest>(&body).unwrap().pull).unwrap();
    let replica = Replica::open(Settings::new(uplink::HUB, MergeType::LastWrite), SessionId(1), []).unwrap();
    let batch = replica.reply(&pull, SystemClock::default().now()).unwrap();
    uplink::encode(&SyncReply { batch, pull: pull.encode().unwrap(), revision: "".into() }).unwrap()
}

async fn serve(seed: u64) -> (SharedHub, String) {
    let hub = Arc::new(Mutex::new(ScriptedHub {
        database: HubDatabase::default(),
        backup: HubDatabase::default(),
        random: StdRng::seed_from_u64(seed),
        fault_rate: 0.15,
        is_strict: true,
        loses_replies: false,
        events: Vec::new(),
        faults: [0; 3],
    }));
    let upload = async |State(hub): State<SharedHub>, body: Bytes| {
        let reply = hub.lock().unwrap().upload(&uplink::decode(&body).unwrap());
        reply.map(|reply| uplink::encode(&reply).unwrap())
    };
    let routes =
        Router::new().route(uplink::UPLOAD_PATH, post(upload)).route(uplink::SYNC_PATH, post(sync_entries));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let setting = format!("edge.cloud_url=http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, routes.with_state(Arc::clone(&hub))).into_future());
    (hub, setting)
}

#[tokio::test]
async fn each_result_reaches_the_hub_or_the_dead_letters_whatever_fails() {
    for seed in 0..4 {
        let (hub, url) = serve(seed).await;
        let data = tempfile::tempdir().unwrap();
        let settings = [url.as_str(), "edge.api_key=k"];
        let mut random = StdRng::seed_from_u64(seed);
        let mut running = start(data.path(), &settings).await;
        cache_echo(&running.1).await;
        let mut wanted = BTreeSet::new();
        let mut unwanted = BTreeSet::new();
        for step in 1..=150 {
            match random.random_range(0..20) {
                0 => unwanted.insert(echo(&running.1, UNWANTED).await),
                1 => unwanted.insert(echo(&running.1, &"x".repeat(PROXY_LIMIT_BYTES)).await),
                2..=12 => wanted.insert(echo(&running.1, "plain").await),
                _ => running.1.sync().await.is_ok(),
            };
            if step % 75 == 0 {
                stop(running).await;
                running = start(data.path(), &settings).await;
            }
        }
        let device = &running.1;
        hub.lock().unwrap().fault_rate = 0.0;
        device.sync().await.unwrap();
        assert!(hub.lock().unwrap().faults.iter().all(|count| *count > 0), "seed {seed}");
        assert_eq!(hub.lock().unwrap().database.ids, wanted, "seed {seed}");
        let letters = device.dead_letters().await.unwrap();
        assert_eq!(letters.iter().map(|letter| letter.id).collect::<BTreeSet<_>>(), unwanted, "seed {seed}");
        let is_settled = |result: &StoredResult| match result.delivery {
            DeliveryState::Rejected => unwanted.contains(&result.run_id),
            delivery => delivery == DeliveryState::Synced,
        };
        assert!(all_results(device).await.iter().all(is_settled), "seed {seed}");

        hub.lock().unwrap().is_strict = false;
        assert_eq!(device.retry_dead_letters().await.unwrap(), unwanted.len());
        device.sync().await.unwrap();
        assert_eq!(hub.lock().unwrap().database.ids, &wanted | &unwanted, "seed {seed}");
        assert_eq!(all_ids(device).await.len(), wanted.len() + unwanted.len(), "seed {seed}");
    }
}

#[tokio::test]
async fn dropped_results_exclude_those_that_the_hub_got_before_a_crash() {
    for loses_replies in [false, true] {
        let (hub, url) = serve(0).await;
        hub.lock().unwrap().fault_rate = 0.0;
        hub.lock().unwrap().is_strict = false;
        let data = tempfile::tempdir().unwrap();
        let settings = [url.as_str(), "edge.api_key=k", "edge.outbox_mb=1"];
        let running = start(data.path(), &settings).await;
        cache_echo(&running.1).await;
        running.1.sync().await.unwrap();
        echo(&running.1, "arrives").await;
        hub.lock().unwrap().loses_replies = loses_replies;
        assert_eq!(running.1.sync().await.is_err(), loses_replies);
        // A stop saves the cursor, and a crash does not.
        let file = data.path().join("device/cursor.json");
        let cursor = std::fs::read(&file).unwrap();
        stop(running).await;
        std::fs::write(&file, cursor).unwrap();

        let (_host, device) = start(data.path(), &settings).await;
        let mut runs = BTreeSet::new();
        for _ in 0..8 {
            runs.insert(echo(&device, &"x".repeat(200_000)).await);
        }
        let offline = device.status().dropped_results;
        hub.lock().unwrap().loses_replies = false;
        device.sync().await.unwrap();
        let lost = runs.difference(&hub.lock().unwrap().database.ids).count() as u64;
        assert!(lost > 0);
        assert_eq!(offline, lost + u64::from(loses_replies));
        assert_eq!(device.status().dropped_results, lost);
    }
}

#[tokio::test]
async fn alerts_warnings_and_samples_reach_the_hub() {
    let (hub, url) = serve(0).await;
    let data = tempfile::tempdir().unwrap();
    hub.lock().unwrap().fault_rate = 0.0;
    hub.lock().unwrap().is_strict = false;
    let (host, device) = start(data.path(), &[&url, "edge.api_key=k", "monitor.interval_s=1"]).await;
    let slow = Measurement { edge_node: "press", metric: "latency", tags: &[], value: 60.0, at: None };
    host.monitoring.with(|monitor, now| monitor.record_metric(now, &slow)).unwrap();
    let busy = Measurement { edge_node: LOCAL, metric: "resource_usage", tags: &[], value: 1.0, at: None };
    host.monitoring.with(|monitor, now| monitor.record_metric(now, &busy)).unwrap();
    (0..500).for_each(|number| device.forward_log(value!({"message": number})));

    let count = |is_wanted: fn(&RecordContent) -> bool| {
        hub.lock().unwrap().events.iter().filter(|event| is_wanted(event)).count()
    };
    let is_sample: fn(&RecordContent) -> bool = |event| matches!(event, RecordContent::Sample(readings) if readings.get("host_memory_usage").is_some());
    let sampled = async {
        while count(is_sample) == 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            device.sync().await.unwrap();
        }
    };
    tokio::time::timeout(Duration::from_secs(60), sampled).await.unwrap();
    device.sync().await.unwrap();
    assert!(
        count(
            |event| matches!(event, RecordContent::Alert(alert) if alert.to_json().unwrap().contains("press"))
        ) > 0
    );
    assert_eq!(count(|event| event.kind() == RecordKind::Log), 100);
    let is_about_machine = |event: &RecordContent| matches!(event, RecordContent::Alert(alert) if alert.to_json().unwrap().contains("resource_usage"));
    let logged = (0..device.0.log.next()).map(|index| device.0.log.read(index).unwrap().unwrap().encoded);
    let logged: Vec<_> = logged.map(|record| DeviceRecord::decode(&record).unwrap().content).collect();
    assert!(
        count(is_about_machine) > 0 && !logged.iter().any(is_about_machine),
        "it travels without a write"
    );
}
