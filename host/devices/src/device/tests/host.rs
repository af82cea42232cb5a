//! The part of a host that a device needs.

use std::{sync::Arc, time::Duration};

use kailash_edge::monitor::{LOCAL, Monitoring, alerts::AlertSettings};
use kailash_host_base::{
    audit::AuditLog,
    clock::HostClock,
    config::Config,
    keys::Keys,
    run_usage::RunUsageRecorder,
    service::{HostPurpose, HostServices, Startup},
    trace::Spans,
    unusable_files::UnusableFiles,
};
use kailash_host_runs::{
    runs::{RunMetrics, RunObservers, RunService, RunStorage, Runs},
    workflows::Workflows,
};
use kailash_runtime::{Settings, runtime_by_name};

use crate::device::{Device, DeviceParts, DeviceService, ResultRecorder};

pub(super) struct DeviceHost {
    pub(super) workflows: Workflows,
    pub(super) runs: Runs,
    pub(super) monitoring: Monitoring,
    pub(super) unusable: UnusableFiles,
    pub(super) services: HostServices,
}

impl DeviceHost {
    pub(super) async fn start(config: &Config) -> (Self, Device) {
        let unusable = UnusableFiles::new(Keys::open_unchecked(&config.host.data));
        let mut startup = Startup::new(config, HostPurpose::Serve, &unusable);
        let services = kailash_nodes::default_services().unwrap();
        let coordination = services.get().unwrap();
        let monitoring = start_monitor(config);
        let clock = HostClock::open(config);
        let workflows = Workflows::open(kailash_nodes::catalog(), &[], config, Box::new(|_| None), &unusable);

        let mut storage = RunStorage::open(config, coordination, &unusable).await.unwrap();
        let recorder = ResultRecorder::attach(Some(&mut storage), config, &unusable).unwrap().unwrap();
        let settings = Settings {
            journal: Some(storage.journal.clone()),
            park: true,
            timer_clock: Some(Arc::new(clock.clone())),
            ..Settings::default()
        };
        let runtime =
            Arc::from(runtime_by_name(config.runs.runtime.as_str(), services.clone(), settings).unwrap());
        let observers = RunObservers {
            metrics: RunMetrics::new(&startup.metrics),
            spans: Spans::default(),
            usage: RunUsageRecorder::new(monitoring.clone(), None),
            audit: AuditLog::new(config),
        };
        let runs = Runs::new(
            runtime,
            Some(storage),
            workflows.clone(),
            observers,
            &config.runs,
            clock.clone(),
            None,
        );
        runs.recover(&config.host.data.join("journal"), &unusable).await.unwrap();

        let parts = DeviceParts {
            config,
            services: &services,
            workflows: &workflows,
            runs: &runs,
            clock: &clock,
            unusable: &unusable,
        };
        let device = Device::open(&recorder, &parts).await.unwrap();
        startup.add(DeviceService::new(&device, &monitoring, false)).await;
        startup.add(RunService::new(&runs, coordination)).await;
        (Self { services: startup.finish(), workflows, runs, monitoring, unusable }, device)
    }
}

fn start_monitor(config: &Config) -> Monitoring {
    let mut settings = config.monitor.settings();
    settings.alerts.outbox = AlertSettings::default().outbox;
    let monitoring = Monitoring::temporary(settings, None);
    if config.monitor.every_s > 0 {
        monitoring.watch_always(LOCAL, Duration::from_secs(config.monitor.every_s)).unwrap();
    }
    monitoring
}
