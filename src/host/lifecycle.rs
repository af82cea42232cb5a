//! The [`Host`] type: builds a host from its config, and shuts it down.

use std::{sync::Arc, time::Duration};

use kailash_core::{DEFAULT_MAX_VALUE_BYTES, Registry, Result, RunStatus, Services};
use kailash_edge::{
    coordination::Coordination, data::DataService, lifecycle::Signal, monitor::Monitoring,
    monitor::collect::usable_memory, resources::Allocation, warming::Warming,
};
use kailash_nodes::{ServiceOptions, ops::NodeMetrics, policy::NodePolicy};
use kailash_runtime::Settings;

use super::{
    Bus, Cluster, Identity, Metrics,
    artifacts::Artifacts,
    audit::AuditLog,
    clock::HostClock,
    config::Config,
    confinement, data,
    device::{AlertForwarder, Device, DeviceParts},
    directory, exposure,
    flows::Flows,
    keys::Keys,
    metrics::MachineMetrics,
    monitor, peer_availability, persistence,
    placement::{DataLinks, HostParts, Placement},
    run_usage::RunUsageRecorder,
    runs::{BacklogRamp, RunStorage, Runs},
    runtime,
    schedules::CronScheduler,
    supervisor::{FailurePolicy, Supervisor},
    trace::{Spans, log_hook},
    unusable_files::UnusableFiles,
    warming::WorkflowWarmer,
    webhook::Webhook,
    workflows::Workflows,
};

/// How long each background task may take to stop.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running host.
pub struct Host {
    /// The config.
    pub config: Config,
    /// The id and the credentials.
    pub identity: Identity,
    /// The registered workflows.
    pub workflows: Workflows,
    /// The runs.
    pub runs: Runs,
    /// The deployed flows.
    pub flows: Flows,
    /// The flows whose nodes the cluster places, and the migrations.
    pub placement: Placement,
    /// The collections of edge data.
    pub data: DataService,
    /// The edge models.
    #[cfg(feature = "sql")]
    pub models: crate::model::ModelService,
    /// The artifacts.
    pub artifacts: Artifacts,
    /// The files of language and embedding models.
    #[cfg(feature = "http")]
    pub model_cache: kailash_nodes::llm::files::ModelCache,
    /// The language models: the default server, and the token counts.
    #[cfg(feature = "http")]
    pub language_models: kailash_nodes::llm::LanguageModels,
    /// The pipelines, results and uplink of a host with `[edge]`.
    pub device: Option<Device>,
    /// The devices, their results and their pipelines, on a host with `[devices]`.
    #[cfg(feature = "sql")]
    pub hub: Option<super::hub::Hub>,
    /// The Prometheus metrics.
    pub metrics: Metrics,
    /// The events of all runs.
    pub bus: Bus,
    /// The API keys.
    pub keys: Keys,
    /// The audit log.
    pub audit: AuditLog,
    /// The cluster membership.
    pub cluster: Cluster,
    /// The monitor, with samples of the machine, the runs and the nodes.
    pub monitoring: Monitoring,
    /// The resource allocation service, if the nodes have one.
    allocation: Option<Allocation>,
    /// The predictive warming service, if the nodes have one.
    warming: Option<Warming>,
    pub(super) unusable: UnusableFiles,
    supervisor: Supervisor,
}

impl Host {
    /// Builds a host with every node type of this build.
    ///
    /// # Errors
    /// As [`Host::with`].
    pub async fn start(config: Config) -> Result<Self> {
        Self::start_with(config, crate::catalog()).await
    }

    /// Builds a host with the node types of `registry`, and the services that `config` describes.
    ///
    /// The [node policy](Config::node_policy) applies to every type of `registry`. [`Host::with`] takes other services.
    ///
    /// # Errors
    /// As [`Host::with`].
    pub async fn start_with(config: Config, registry: Registry) -> Result<Self> {
        config.validate()?;
        let policy = config.node_policy()?;
        let ((identity, unusable), spans) = (open_data_folder(&config)?, Spans::default());
        let cluster = Cluster::prepare(&config, &identity, spans.clone());
        let (folder, data) = (config.host.folder.clone(), config.host.data.clone());
        let monitoring = Some(monitor::open(&config, &unusable).await?);
        let coordination = Some(cluster.coordination().clone());
        let prices = super::prices::open_or_empty(config.resources.prices.as_deref(), &unusable)?;
        let saved_in = |name: &str| (!config.spares_flash()).then(|| data.join(name));
        let allocation = Some(persistence::open(
            saved_in("resources").as_deref(),
            |folder| Allocation::with_prices(folder, prices.clone()),
            || Allocation::temporary_with_prices(prices.clone()),
            &unusable,
        )?);
        let warming = Some(persistence::open(
            saved_in("warming").as_deref(),
            Warming::open,
            Warming::temporary,
            &unusable,
        )?);
        #[allow(
            clippy::needless_update,
            reason = "the features of the nodes decide which other fields exist"
        )]
        let services = ServiceOptions {
            folder,
            policy,
            coordination,
            monitoring,
            allocation,
            warming,
            ..ServiceOptions::default()
        };
        #[cfg(feature = "http")]
        let services = ServiceOptions { model_cache: Some(config.open_model_cache()?), ..services };
        Self::assemble(
            config,
            identity,
            registry,
            kailash_nodes::services(services)?,
            cluster,
            spans,
            unusable,
        )
        .await
    }

    /// Builds a host with the node types of `registry` and their `services`, and resumes interrupted and due runs.
    ///
    /// If the services include a monitor, the host uses it, with the storage that its creator chose.
    ///
    /// Skips damaged files and documents that cannot be registered: see [`Host::unusable_files`].
    ///
    /// # Errors
    /// An unusable data folder; damaged TLS or cluster files; a `[nodes]` section whose [policy](Config::node_policy)
    /// is not among the services.
    pub async fn with(config: Config, registry: Registry, services: Services) -> Result<Self> {
        config.validate()?;
        confinement::check_services(&config, &services)?;
        let ((identity, unusable), spans) = (open_data_folder(&config)?, Spans::default());
        let cluster = match services.get::<Coordination>() {
            Some(provided) => Cluster::with_coordination(provided.clone(), &config)?,
            None => Cluster::prepare(&config, &identity, spans.clone()),
        };
        Self::assemble(config, identity, registry, services, cluster, spans, unusable).await
    }

    async fn assemble(
        config: Config,
        identity: Identity,
        mut registry: Registry,
        services: Services,
        cluster: Cluster,
        spans: Spans,
        unusable: UnusableFiles,
    ) -> Result<Self> {
        NodePolicy::of(&services).guard(&mut registry, config.host.folder.as_deref())?;
        let keys = unusable.keys().clone();
        super::files::remove_abandoned_files(&config.host.data);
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
        cluster.signal(Signal::Warm);
        cluster.start_if_configured().await?;
        let storage = match config.journal.enabled {
            true => Some(RunStorage::open(&config, cluster.coordination(), &unusable).await?),
            false => None,
        };
        clock.follow_cluster(&config, cluster.coordination());
        let (profile, data_links) =
            (directory::profile(&config, &identity.id, &registry), DataLinks::of(&cluster));
        let data = data::open(&config, profile.clone(), &services, &cluster, data_links.clone()).await?;
        let workflows = Workflows::open(registry, &config, &unusable);
        exposure::schedule_findings(&config, &workflows).iter().for_each(exposure::Finding::log);
        confinement::workflow_findings(&workflows).iter().for_each(exposure::Finding::log);
        let (bus, metrics) = (Bus::default(), Metrics::default());
        let settings = Settings {
            max_concurrency: config.runs.max_concurrency,
            max_value_bytes: config.runs.max_value_bytes.unwrap_or_else(|| {
                usable_memory()
                    .map_or(DEFAULT_MAX_VALUE_BYTES, |usable| DEFAULT_MAX_VALUE_BYTES.min(usable / 2))
            }),
            timeout: (config.runs.timeout_s > 0).then(|| Duration::from_secs(config.runs.timeout_s)),
            hooks: [metrics.hook(), spans.hook(), bus.hook()].into_iter().chain(log_hook()).collect(),
            tracer: Some(Arc::new(spans.clone())),
            journal: storage.as_ref().map(|storage| storage.journal.clone()),
            park: storage.is_some(),
            timer_clock: Some(Arc::new(clock.clone())),
            ..Settings::default()
        };
        if let Some(node_metrics) = services.get::<NodeMetrics>() {
            metrics.add_nodes(node_metrics.clone());
        }
        let mut supervisor = Supervisor::default();
        // Started first, so that it stops last and writes the entries of all other tasks.
        let audit = AuditLog::new(&config);
        let writer = audit.clone();
        supervisor.start("audit", FailurePolicy::Restart, move |stop| writer.clone().write_until(stop));
        metrics.add_security(&audit, identity.tls.clone());
        metrics.add_unusable_files(&unusable);
        #[cfg(feature = "sql")]
        let models = super::models::open(&config, &data, &services);
        #[cfg(feature = "http")]
        let model_cache = services.get().cloned().map_or_else(|| config.open_model_cache(), Ok)?;
        #[cfg(feature = "http")]
        let language_models = super::language_models::open(&config, &services, &metrics)?;
        let flow_services = services.clone();
        let runtime = runtime::build(&config, services, settings, &metrics, &mut supervisor).await?;
        if let Some(warming) = &warming {
            warming.serve(Arc::new(WorkflowWarmer::new(workflows.clone(), &runtime)));
            persistence::spawn(warming, &mut supervisor);
        }
        let usage = RunUsageRecorder::new(monitoring.clone(), warming.clone());
        let recorders = (metrics.clone(), spans, usage, audit.clone());
        let result_recorder = storage.as_ref().and_then(|storage| storage.recorder.clone());
        let runs = Runs::new(runtime, storage, workflows.clone(), recorders, &config.runs, clock.clone());
        runs.recover(&config.host.data.join("journal"), &unusable).await?;
        #[cfg(feature = "sql")]
        let hub =
            super::hub::Hub::start(&config, &workflows, &runs, clock.clone(), &metrics, &mut supervisor)
                .await?;
        let mut device = None;
        if let Some(recorder) = result_recorder {
            let (config, services, workflows) = (&config, &flow_services, &workflows);
            let parts =
                DeviceParts { config, services, workflows, runs: &runs, clock: &clock, unusable: &unusable };
            let opened = Device::open(&recorder, &parts).await?;
            let alerts = AlertForwarder::new(&opened, &monitoring, webhook.is_some());
            opened.spawn(&monitoring, &alerts, &mut supervisor);
            webhook.iter_mut().for_each(|webhook| webhook.uplink = Some(alerts.clone()));
            metrics.add_device(&opened);
            device = Some(opened);
        }
        let (waiting_runs, spares_flash) = (runs.clone(), config.spares_flash());
        supervisor.start("clock", FailurePolicy::Restart, move |stop| {
            let runs = waiting_runs.clone();
            clock.clone().save_until(move || !spares_flash || runs.count(RunStatus::Suspended) > 0, stop)
        });
        metrics.add_runs(runs.downgrade());
        cluster.register_metrics(&metrics);
        if let Some(tls) = identity.tls.clone() {
            supervisor
                .start("certificate", FailurePolicy::Restart, move |stop| tls.clone().watch_files(stop));
        }
        let (takeover_runs, coordinator) = (runs.clone(), cluster.coordination().if_started().cloned());
        supervisor.start("takeover", FailurePolicy::Restart, move |stop| {
            takeover_runs.clone().watch_remote_runs(coordinator.clone(), stop)
        });
        let timer_runs = runs.clone();
        supervisor.start("timers", FailurePolicy::Restart, move |stop| timer_runs.clone().run_timers(stop));
        let duration = Duration::from_secs(config.runs.slow_start_s);
        let (ramp, backlog_runs) =
            (BacklogRamp { max_running: config.runs.max_running, duration }, runs.clone());
        supervisor.start("backlog", FailurePolicy::Restart, move |stop| {
            backlog_runs.clone().resume_backlog(ramp, stop)
        });
        let retention_runs = runs.clone();
        supervisor.start("retention", FailurePolicy::Restart, move |stop| {
            retention_runs.clone().enforce_retention(stop)
        });
        let journal_runs = runs.clone();
        supervisor
            .start("journal", FailurePolicy::StopHost, move |stop| journal_runs.clone().watch_journal(stop));
        let schedules = CronScheduler::new(&config, &cluster, &runs, &workflows, &metrics)?;
        supervisor.start("schedules", FailurePolicy::Restart, move |stop| schedules.clone().run(stop));
        let flows = Flows::open(workflows.clone(), flow_services.clone(), &config, &unusable);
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
        data::spawn(&data, &mut supervisor);
        #[cfg(feature = "sql")]
        super::models::spawn(&models, &config, &mut supervisor);
        let artifacts = Artifacts::start(&config, &unusable, &mut supervisor)?;
        metrics.add_flows(&flows);
        metrics.add_data(&data);
        let max_age_micros = config.monitor.settings().health.silence;
        metrics.add_machine(MachineMetrics::new(monitoring.clone(), max_age_micros));
        monitor::spawn(&monitoring, &flows, &config.monitor, webhook, &mut supervisor);
        peer_availability::spawn(&monitoring, &cluster, &mut supervisor);
        if let Some(allocation) = &allocation {
            persistence::spawn(allocation, &mut supervisor);
        }
        #[cfg(feature = "otlp")]
        super::metrics::otlp::spawn(&config.telemetry, &identity.id, &metrics, &mut supervisor, &unusable)?;
        cluster.signal(Signal::Ready);
        tracing::info!(host = %identity.id, data = %config.host.data.display(), "the host is up");
        Ok(Self {
            config,
            identity,
            workflows,
            runs,
            flows,
            placement,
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
            audit,
            cluster,
            monitoring,
            allocation,
            warming,
            unusable,
            supervisor,
        })
    }

    /// Returns how many files the host could not use and skipped. [`Host::findings`] names them.
    #[must_use]
    pub fn unusable_files(&self) -> usize {
        self.unusable.count()
    }

    /// Rejects new runs, lets active runs finish or suspends them, stops the flows, and hands placed nodes to their
    /// standbys. Call [`Host::stop`] afterwards.
    pub async fn shutdown(&self) {
        self.cluster.signal(Signal::Drain);
        let drain_timeout = self.config.drain();
        tokio::join!(
            self.runs.drain(drain_timeout),
            self.flows.shutdown(drain_timeout),
            self.placement.drain(drain_timeout)
        );
    }

    /// Waits until an essential task of the host has failed.
    pub async fn failed(&self) {
        self.supervisor.failed().await;
    }

    /// Stops the background tasks in reverse start order, and saves their state. Other handles to the host may still
    /// exist.
    pub async fn stop(&self) {
        self.supervisor.stop(TASK_STOP_TIMEOUT).await;
        self.data.close().await;
        if let Some(device) = &self.device {
            device.close().await;
        }
        monitor::shutdown(&self.monitoring, TASK_STOP_TIMEOUT).await;
        if let Some(allocation) = &self.allocation {
            persistence::shutdown(allocation, TASK_STOP_TIMEOUT).await;
        }
        if let Some(warming) = &self.warming {
            warming.pause_auto();
            persistence::shutdown(warming, TASK_STOP_TIMEOUT).await;
        }
        for signal in [Signal::Drain, Signal::Drained] {
            self.cluster.signal(signal);
        }
        self.cluster.stop().await;
        tracing::info!(host = %self.identity.id, "host stopped");
    }
}

/// Creates or checks the data folder. Blocks.
fn open_data_folder(config: &Config) -> Result<(Identity, UnusableFiles)> {
    super::formats::check(&config.host.data)?;
    let unusable = UnusableFiles::new(Keys::open_unchecked(&config.host.data));
    let identity = Identity::open(config, &unusable)?;
    unusable.check_layout(&config.host.data);
    Ok((identity, unusable))
}
