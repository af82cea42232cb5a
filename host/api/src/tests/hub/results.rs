//! Results arrive exactly once, and operators can page through them.

use futures_util::future::join_all;
use kailash_core::{RunStatus, Value, exec::Timestamp, value};
use kailash_host_devices::{
    hub::{DeviceStatus, EventQuery, FlowmasonResult, ResultQuery},
    uplink::{LogPosition, RecordContent, RecordKind, Upload},
};

use crate::tests::hub::{
    simulated_device::{SimulatedDevice, record, result},
    support::{Backend, HubScenario, code},
};

on_both_databases!(
    results_arrive_once_despite_repeats_a_restart_and_a_restored_backup,
    restored_device_adds_only_its_new_results_and_gaps_are_counted,
    concurrent_uploads_share_transactions_and_stay_apart,
    bad_records_are_rejected_one_by_one,
    pages_filter_and_are_bounded_in_bytes,
    records_and_pages_are_bounded_by_the_memory_of_their_values,
    contacts_need_no_transaction_and_events_are_bounded,
    flowmason_results_are_stored_once,
);

async fn results_arrive_once_despite_repeats_a_restart_and_a_restored_backup(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(0..2000);
    for _ in 0..2 {
        let reply = device.send(&hub, 0..600).await.unwrap();
        assert_eq!((reply.is_accepted, reply.position), (true, device.position(600)));
    }
    assert_eq!((hub.metric("results_total").await, hub.metric("duplicate_results_total").await), (600, 600));
    let backup = hub.take_backup().await;

    assert!(device.send(&hub, 600..1500).await.unwrap().is_accepted);
    hub.restart().await.unwrap();
    // The reply was lost, so the device sends the batch again.
    let repeated = device.send(&hub, 600..1500).await.unwrap();
    assert_eq!((repeated.is_accepted, repeated.position), (false, device.position(1500)));
    assert_eq!(hub.numbers("pi").await, Vec::from_iter(0..1500));

    hub.restore(&backup).await;
    let ahead = device.send(&hub, 1500..2000).await.unwrap();
    assert_eq!((ahead.is_accepted, ahead.position), (false, device.position(600)));
    assert!(device.send(&hub, 600..2000).await.unwrap().is_accepted);
    assert_eq!(hub.numbers("pi").await, Vec::from_iter(0..2000));
    assert_eq!(hub.device("pi").await.unwrap().lost_records, 0);
}

async fn restored_device_adds_only_its_new_results_and_gaps_are_counted(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    device.run(0..10);
    device.send(&hub, 0..10).await.unwrap();
    device.log.truncate(5);
    device.run(100..120);
    assert!(!device.send(&hub, 10..15).await.unwrap().is_accepted, "the same index, in another history");
    assert!(device.send(&hub, 0..15).await.unwrap().is_accepted);

    // A full outbox has dropped four records.
    let mut after_gap = device.batch(19..25);
    after_gap.from.last = None;
    for _ in 0..2 {
        assert_eq!(
            hub.upload(&device.identity, after_gap.clone()).await.unwrap().position,
            device.position(25)
        );
    }
    assert_eq!(hub.numbers("pi").await, Vec::from_iter((0..10).chain(100..110).chain(114..120)));
    assert_eq!(hub.device("pi").await.unwrap().lost_records, 4);
    assert_eq!(device.send(&hub, 0..0).await.unwrap().position, device.position(25), "asking moves nothing");

    after_gap.from.next = u64::MAX - 1;
    let extreme = hub.upload(&device.identity, after_gap).await.unwrap().position;
    assert_eq!(extreme, LogPosition { next: u64::MAX, ..device.position(25) });
    assert_eq!(device.send(&hub, 0..0).await.unwrap().position, extreme);
}

async fn concurrent_uploads_share_transactions_and_stay_apart(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut devices = Vec::new();
    for index in 0..40 {
        let mut device = SimulatedDevice::add(&hub, &format!("pi-{index}")).await;
        // All devices use the same ids.
        device.run(0..index + 1);
        devices.push(device);
    }
    let commits = hub.metric("commits_total").await;
    let twice = devices.iter().chain(&devices).map(|device| device.send(&hub, 0..device.log.len()));
    assert!(join_all(twice).await.into_iter().all(|reply| reply.unwrap().is_accepted));
    assert!(hub.metric("commits_total").await - commits < 80, "each upload had a transaction of its own");
    for index in 0..40 {
        assert_eq!(hub.numbers(&format!("pi-{index}")).await, Vec::from_iter(0..=index));
    }
    let summary = hub.summary().await.unwrap();
    assert_eq!((summary.devices, summary.online, summary.results), (40, 40, 820));
    assert_eq!(hub.metric("stored_results").await, 820);
}

async fn bad_records_are_rejected_one_by_one(backend: Backend) {
    let hub = HubScenario::start(backend, &["devices.max_result_kb=1"]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    let awkward = "a\0b'); DROP TABLE hub_results; -- ? $1";
    device.run(0..2);
    device.log[1].pop();
    device.log.push(record(2, result("p", RunStatus::Completed, "x".repeat(1024).into())));
    device.log.push(record(3, result("p", RunStatus::Running, Value::Null)));
    device.log.push(record(4, result(awkward, RunStatus::Completed, value!({"n": 4, "text": awkward}))));
    let reply = device.send(&hub, 0..5).await.unwrap();
    assert_eq!((reply.is_accepted, reply.position), (true, device.position(5)));
    assert_eq!(reply.rejected.iter().map(|record| record.index).collect::<Vec<_>>(), [1, 2, 3]);
    for (rejected, reason) in reply.rejected.iter().zip(["malformed", "max_result_kb", "running"]) {
        assert!(rejected.reason.contains(reason), "{rejected:?}");
    }
    assert_eq!(hub.numbers("pi").await, [0, 4]);

    let mut query = ResultQuery::default();
    query.pipeline = Some(awkward.into());
    let results = hub.results(&query).await.unwrap().results;
    assert_eq!((results.len(), results[0].pipeline.as_str()), (1, awkward));
    assert_eq!(results[0].output, value!({"n": 4, "text": awkward}));
    assert_eq!(code(hub.device(awkward).await), "hub.device_unknown");
}

async fn pages_filter_and_are_bounded_in_bytes(backend: Backend) {
    let hub = HubScenario::start(backend, &["devices.max_result_kb=8192"]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    for number in 0..4 {
        device.log.push(record(number, result("large", RunStatus::Completed, "x".repeat(6 << 20).into())));
    }
    device.log.push(record(4, result("small", RunStatus::Failed, Value::Null)));
    device.log.push(record(5, result("small", RunStatus::Cancelled, Value::Null)));
    device.send(&hub, 0..6).await.unwrap();

    let mut query = ResultQuery::default();
    query.status = Some(RunStatus::Failed);
    let failed = hub.results(&query).await.unwrap().results;
    assert_eq!(
        failed.iter().map(|result| (&*result.device, &*result.pipeline)).collect::<Vec<_>>(),
        [("pi", "small")]
    );
    assert!(Some(failed[0].received_at) < failed[0].ended_at, "the hub keeps both clocks");

    query.status = Some(RunStatus::Completed);
    let first = hub.results(&query).await.unwrap();
    query.before = first.next;
    let second = hub.results(&query).await.unwrap();
    assert_eq!((first.results.len(), second.results.len(), second.next), (3, 1, None));
    query.limit = Some(10_001);
    assert_eq!(code(hub.results(&query).await), "hub.input");
}

async fn records_and_pages_are_bounded_by_the_memory_of_their_values(backend: Backend) {
    let hub = HubScenario::start(backend, &["devices.max_result_kb=300"]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    for (number, lists) in (0..).zip([1, 110_000, 110_000, 130_000]) {
        let output = Value::list(vec![value!([]); lists]);
        device.log.push(record(number, result("p", RunStatus::Completed, output)));
    }
    let rejected = device.send(&hub, 0..4).await.unwrap().rejected;
    assert!(
        matches!(&rejected[..], [last] if last.index == 3 && last.reason.contains("in memory")),
        "{rejected:?}"
    );

    let mut query = ResultQuery::default();
    let first = hub.results(&query).await.unwrap();
    query.before = first.next;
    let second = hub.results(&query).await.unwrap();
    assert_eq!((first.results.len(), second.results.len(), second.next), (2, 1, None));
}

async fn contacts_need_no_transaction_and_events_are_bounded(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    let created = hub.device("pi").await.unwrap();
    assert_eq!((created.status, created.last_contact), (DeviceStatus::Offline, None));
    let commits = hub.metric("commits_total").await;
    let year_ms = 365 * 86_400_000;
    for number in 0..100 {
        // The hub does not accept this position, and takes the sample all the same.
        let from = LogPosition { next: 9, last: Some(kailash_core::RunId::from_u128(9)) };
        let mut upload = Upload { from, ..Upload::default() };
        upload.samples.push(&record(10_000 + number, RecordContent::Sample(value!({"cpu": number}))));
        upload.report.uptime_s = number;
        upload.report.clock = Some(Timestamp::from_unix_millis(created.created_at.unix_millis() + year_ms));
        assert!(!hub.upload(&device.identity, upload).await.unwrap().is_accepted);
    }
    assert!(hub.metric("commits_total").await - commits < 50, "contacts were written one by one");
    hub.restart().await.unwrap();
    hub.note_contact(&device.identity);
    let summary = hub.device("pi").await.unwrap();
    assert_eq!((summary.status, summary.report.unwrap().uptime_s), (DeviceStatus::Online, 99));
    assert!((year_ms - 3_600_000..=year_ms).contains(&summary.clock_offset_ms.unwrap()));

    device.log.push(record(0, RecordContent::Alert("hot".into())));
    device.log.extend((1..=1500).map(|number| record(number, RecordContent::Log(value!({"n": number})))));
    device.send(&hub, 0..1501).await.unwrap();
    for (kind, count, newest) in [
        (RecordKind::Alert, 1, value!("hot")),
        (RecordKind::Log, 1000, value!({"n": 1500})),
        (RecordKind::Sample, 100, value!({"cpu": 99})),
    ] {
        let mut query = EventQuery::default();
        query.kind = Some(kind);
        query.limit = Some(10_000);
        let events = hub.events("pi", &query).await.unwrap().events;
        assert_eq!((events.len(), &events[0].content), (count, &newest));
    }
}

async fn flowmason_results_are_stored_once(backend: Backend) {
    let mut hub = HubScenario::start(backend, &["devices.max_result_kb=1"]).await;
    let device = SimulatedDevice::add(&hub, "pi").await.identity;
    let mut result = FlowmasonResult::default();
    result.id = "any text".into();
    result.run_id = "run-1".into();
    result.pipeline_name = "orders".into();
    result.output = value!({"n": 1});
    result.metadata = value!({"duration_ms": 12});
    let stored = join_all((0..5).map(|_| hub.store_flowmason_result(&device, result.clone()))).await;
    assert_eq!(stored.into_iter().map(Result::unwrap).filter(|is_new| *is_new).count(), 1);
    hub.restart().await.unwrap();
    assert!(!hub.store_flowmason_result(&device, result.clone()).await.unwrap());

    result.output = "x".repeat(1024).into();
    assert_eq!(code(hub.store_flowmason_result(&device, result).await), "hub.record");
    assert_eq!(code(hub.store_flowmason_result(&device, FlowmasonResult::default()).await), "hub.record");
    assert_eq!(hub.numbers("pi").await, [1]);
    let stored = hub.results(&ResultQuery::default()).await.unwrap().results.remove(0);
    assert_eq!((&*stored.id, &*stored.run_id, stored.duration_us), ("any text", "run-1", Some(12_000)));
    assert_eq!(hub.device("pi").await.unwrap().status, DeviceStatus::Online);
}
