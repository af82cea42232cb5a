//! Assembles a [`Host`] from its parts. The order matters: background tasks stop in reverse start order.

use std::{sync::Arc, time::Duration};

use kailash_core::{DEFAULT_MAX_VALUE_BYTES, Registry, Result, Services};
use kailash_edge::{
    lifecycle::Signal,
    monitor::{Monitoring, collect::usable_memory},
    resources::Allocation,
    warming::Warming,
};
use kailash_nodes::{ops::NodeMetrics, policy::NodePolicy};
use kailash_runtime::Settings;

use super::{Host, HostPurpose, tasks};
use crate::host::{
    Bus, Cluster, Identity, Metrics,
    artifacts::Artifacts,
    clock::HostClock,
    config::Config,
    confinement, data,
    device::{AlertForwarder, Device, DeviceParts, ResultRecorder},
    directory, exposure, files,
    flows::{self, Flows},
    functions::FunctionsSetup,
    keys::KeyRates,
    metrics::MachineMetrics,
    monitor, peer_availability, persistence,
    placement::{DataLinks, HostParts, Placement},
    rollouts::Rollouts,
    run_usage::RunUsageRecorder,
    runs::{RunHosts, RunStorage, Runs},
    runtime,
    schedules::{CronScheduler, Schedules},
    supervisor::Supervisor,
    trace::{Spans, log_hook},
    unusable_files::UnusableFiles,
    warming::WorkflowWarmer,
    webhook::Webhook,
    workflows::Workflows,
};

impl Host {
    /// Opens and starts each part after those that it depends on.
    pub(super) async fn assemble(
        purpose: HostPurpose,
        config: Config,
        (identity, unusable): (Identity, UnusableFiles),
        mut registry: Registry,
        services: Services,
        cluster: Cluster,
        spans: Spans,
    ) -> Result<Self> {
        let functions = FunctionsSetup::register(&mut registry);
        #[cfg(feature = "wasm")]
        services.get().into_iter().for_each(kailash_nodes::wasm::ModuleArtifacts::announce);
        NodePolicy::of(&services).guard(&mut registry, config.host.folder.as_deref())?;
        let keys = unusable.keys().clone();
        files::restrict_data_folder(&config.host.data);
        files::remove_abandoned_files(&config.host.data);
        let findings = exposure::findings(&config, &keys, identity.tls.as_ref())?;
        findings.iter().filter(|finding| finding.warning).for_each(exposure::Finding::log);
        let monitoring = match services.get::<Monitoring>() {
            Some(provided) => provided.clone(),
            None => monitor::open(&config, &unusable).await?,
        };
        let allocation = services.get::<Allocation>().cloned();
        let warming = services.get::<Warming>().cloned();
        let mut webhook = Webhook::from_config(&config.monitor, &monitoring, &identity.id, &unusable)?;
        let clock = HostClock::open(&config);
        let mut storage = join_cluster(&config, &cluster, &clock, &unusable).await?;
        let result_recorder = ResultRecorder::attach(storage.as_mut(), &config, &unusable)?;

        let profile = directory::profile(&config, &identity.id, &registry);
        let data_links = DataLinks::of(&cluster);
        let data = data::open(&config, profile.clone(), &services, &cluster, data_links.clone()).await?;
        let workflows =
            Workflows::open(registry, &config, flows::deployed_version(&config.host.data), &unusable);
        exposure::schedule_findings(&config, &workflows).iter().for_each(exposure::Finding::log);
        confinement::workflow_findings(&workflows).iter().for_each(exposure::Finding::log);
        let bus = Bus::default();
        let metrics = Metrics::default();
        let settings = runtime_settings(&config, storage.as_ref(), &clock, &metrics, &spans, &bus);
        if let Some(node_metrics) = services.get::<NodeMetrics>() {
            metrics.add_nodes(node_metrics.clone());
        }
        let mut supervisor = Supervisor::default();
        // Started first, so that it stops last and writes the entries of all other tasks.
        let audit = tasks::start_audit_log(&config, &mut supervisor);
        if purpose == HostPurpose::Access {
            supervisor.ignore_further_tasks();
        }
        metrics.add_security(&audit, identity.tls.clone());
        metrics.add_unusable_files(&unusable);
        #[cfg(feature = "sql")]
        let models = crate::host::models::open(&config, &data, &services);
        #[cfg(feature = "http")]
        let model_cache = services.get().cloned().map_or_else(|| config.open_model_cache(), Ok)?;
        #[cfg(feature = "http")]
        let language_models = crate::host::language_models::open(&config, &services, &metrics)?;

        let flow_services = services.clone();
        let runtime = runtime::build(&config, services, settings, &metrics, &mut supervisor).await?;
        if let Some(warming) = &warming {
            warming.serve(Arc::new(WorkflowWarmer::new(workflows.clone(), &runtime)));
            persistence::spawn(warming, &mut supervisor);
        }
        let usage = RunUsageRecorder::new(monitoring.clone(), warming.clone());
        let recorders = (metrics.clone(), spans, usage, audit.clone());
        let hosts = data_links.clone().map(|links| RunHosts::new(&profile, config.runs.runtime, links));
        let runs =
            Runs::new(runtime, storage, workflows.clone(), recorders, &config.runs, clock.clone(), hosts);
        runs.recover(&config.host.data.join("journal"), &unusable).await?;
        #[cfg(feature = "sql")]
        let hub =
            crate::host::hub::Hub::open(&config, &flow_services, &workflows, &runs, clock.clone(), &metrics)
                .await?
                .inspect(|hub| hub.spawn(&mut supervisor));
        let mut device = None;
        if let Some(recorder) = result_recorder {
            let config = &config;
            let services = &flow_services;
            let workflows = &workflows;
            let parts =
                DeviceParts { config, services, workflows, runs: &runs, clock: &clock, unusable: &unusable };
            let webhook = webhook.as_mut();
            let supervisor = &mut supervisor;
            device = Some(start_device(&recorder, &parts, &monitoring, webhook, &metrics, supervisor).await?);
        }
        tasks::spawn_clock(&config, clock.clone(), runs.clone(), &mut supervisor);
        metrics.add_runs(runs.downgrade());
        cluster.register_metrics(&metrics);
        tasks::spawn_certificate_watch(&identity, &mut supervisor);
        tasks::spawn_run_tasks(&config, &runs, &cluster, &mut supervisor);

        let schedules = CronScheduler::new(&config, &cluster, &runs, &workflows, &metrics)?;
        let flows = Flows::new(workflows.clone(), flow_services.clone(), &config);
        if purpose == HostPurpose::Serve {
            flows.start_stored(&unusable);
        }
        let parts = HostParts {
            config: &config,
            profile,
            cluster: &cluster,
            workflows: &workflows,
            services: &flow_services,
            runs: &runs,
            flows: &flows,
            data: &data,
            data_links: data_links.as_deref(),
        };
        let placement = Placement::start(&parts, &mut supervisor)?;
        let rollouts = Rollouts::new(&config, &placement, &monitoring, clock);
        data::spawn(&data, &mut supervisor);
        #[cfg(feature = "sql")]
        crate::host::models::spawn(&models, &config, &mut supervisor);
        let artifacts = Artifacts::start(&config, &unusable, &mut supervisor)?;
        let functions = functions.start(&parts, &placement, &rollouts, &artifacts, &metrics);
        let key_rates = KeyRates::new(config.http.rate_per_s);
        let schedules = Schedules::new(schedules, &config, &identity.id, &keys, &key_rates, &functions);

        let mut host = Self {
            config,
            identity,
            workflows,
            runs,
            flows,
            functions,
            placement,
            rollouts,
            data,
            #[cfg(feature = "sql")]
            models,
            artifacts,
            device,
            #[cfg(feature = "sql")]
            hub,
            #[cfg(feature = "http")]
            model_cache,
            #[cfg(feature = "http")]
            language_models,
            metrics,
            bus,
            keys,
            key_rates,
            audit,
            cluster,
            monitoring,
            allocation,
            warming,
            schedules,
            unusable,
            supervisor,
        };
        host.start_monitoring(webhook)?;
        host.become_ready(purpose).await;
        Ok(host)
    }

    /// Registers the remaining metrics, and starts the tasks that sample, save and export measurements.
    fn start_monitoring(&mut self, webhook: Option<Webhook>) -> Result<()> {
        let Self { config, metrics, monitoring, supervisor, .. } = self;
        metrics.add_flows(&self.flows);
        metrics.add_data(&self.data);
        let max_age_micros = config.monitor.settings().health.silence;
        metrics.add_machine(MachineMetrics::new(monitoring.clone(), max_age_micros));
        monitor::spawn(monitoring, &self.flows, &config.monitor, webhook, supervisor);
        peer_availability::spawn(monitoring, &self.cluster, supervisor);
        if let Some(allocation) = &self.allocation {
            persistence::spawn(allocation, supervisor);
        }
        #[cfg(feature = "otlp")]
        crate::host::metrics::otlp::spawn(
            &config.telemetry,
            &self.identity.id,
            metrics,
            supervisor,
            &self.unusable,
        )?;
        Ok(())
    }
}

/// Starts the cluster, opens the storage of runs if there is a journal, and lets the clock follow the cluster.
async fn join_cluster(
    config: &Config,
    cluster: &Cluster,
    clock: &HostClock,
    unusable: &UnusableFiles,
) -> Result<Option<RunStorage>> {
    cluster.signal(Signal::Warm);
    cluster.start_if_configured().await?;
    let storage = match config.journal.enabled {
        true => Some(RunStorage::open(config, cluster.coordination(), unusable).await?),
        false => None,
    };
    clock.follow_cluster(config, cluster.coordination());
    Ok(storage)
}

/// Returns the settings that all runs of the host share.
fn runtime_settings(
    config: &Config,
    storage: Option<&RunStorage>,
    clock: &HostClock,
    metrics: &Metrics,
    spans: &Spans,
    bus: &Bus,
) -> Settings {
    Settings {
        max_concurrency: config.runs.max_concurrency,
        max_value_bytes: config.runs.max_value_bytes.unwrap_or_else(|| {
            usable_memory().map_or(DEFAULT_MAX_VALUE_BYTES, |usable| DEFAULT_MAX_VALUE_BYTES.min(usable / 2))
        }),
        timeout: (config.runs.timeout_s > 0).then(|| Duration::from_secs(config.runs.timeout_s)),
        hooks: [metrics.hook(), spans.hook(), bus.hook()].into_iter().chain(log_hook()).collect(),
        tracer: Some(Arc::new(spans.clone())),
        journal: storage.map(|storage| storage.journal.clone()),
        park: storage.is_some(),
        timer_clock: Some(Arc::new(clock.clone())),
        ..Settings::default()
    }
}

/// Opens the device and starts its tasks. The alerts of `webhook` then also go to the hub.
async fn start_device(
    recorder: &ResultRecorder,
    parts: &DeviceParts<'_>,
    monitoring: &Monitoring,
    webhook: Option<&mut Webhook>,
    metrics: &Metrics,
    supervisor: &mut Supervisor,
) -> Result<Device> {
    let device = Device::open(recorder, parts).await?;
    let alerts = AlertForwarder::new(&device, monitoring, webhook.is_some());
    device.spawn(monitoring, &alerts, supervisor);
    if let Some(webhook) = webhook {
        webhook.uplink = Some(alerts);
    }
    metrics.add_device(&device);
    Ok(device)
}
