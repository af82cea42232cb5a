//! Building a host from its config, and bringing it to rest.

use std::{fs, path::Path, sync::Arc, time::Duration};

use kailash_core::{DEFAULT_MAX_VALUE_BYTES, Error, Registry, Result, Services};
use kailash_edge::{
    coordination::Coordination, lifecycle::Signal, monitor::Monitoring, monitor::collect::usable_memory,
    resources::Allocation, warming::Warming,
};
use kailash_nodes::{ServiceOptions, ops::NodeMetrics, policy::NodePolicy};
use kailash_runtime::Settings;

use super::{
    Bus, Cluster, Identity, Metrics,
    audit::AuditLog,
    availability,
    clock::HostClock,
    config::Config,
    confinement, exposure,
    flows::Flows,
    keys::Keys,
    latencies::Latencies,
    machine_metrics::MachineMetrics,
    monitor,
    runs::{Kept, Ramp, Runs},
    runtime, saved,
    schedules::Schedules,
    supervise::{Policy, Supervisor},
    trace::{Spans, log_hook},
    unusable::UnusableFiles,
    warming::Warmer,
    webhook::Webhook,
    workflows::Workflows,
};

/// How long one task of the host may take to stop.
const PATIENCE: Duration = Duration::from_secs(5);

/// A host under way.
pub struct Host {
    /// What it was told.
    pub config: Config,
    /// Who it is.
    pub identity: Identity,
    /// Its workflows.
    pub workflows: Workflows,
    /// Its runs.
    pub runs: Runs,
    /// Its flows.
    pub flows: Flows,
    /// What it counts.
    pub metrics: Metrics,
    /// The events of its runs.
    pub bus: Bus,
    /// Who may do what.
    pub keys: Keys,
    /// Who did what.
    pub audit: AuditLog,
    /// The hosts it acts with.
    pub cluster: Cluster,
    /// What it knows of the machine, its runs, and what its nodes measure.
    pub monitoring: Monitoring,
    /// What its nodes know of resources, if they can.
    allocation: Option<Allocation>,
    /// What it makes ready before it is used, if its nodes can have it do so.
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
        let mut registry = Registry::new();
        kailash_nodes::register_all(&mut registry)?;
        config.validate()?;
        let policy = config.node_policy()?;
        let ((identity, unusable), spans) = (open_data_folder(&config)?, Spans::default());
        let cluster = Cluster::prepare(&config, &identity, spans.clone());
        let (folder, data) = (config.host.folder.clone(), config.host.data.clone());
        let monitoring = Some(monitor::open(&config, &unusable).await?);
        let coordination = Some(cluster.coordination().clone());
        let prices = super::prices::open_or_empty(config.resources.prices.as_deref(), &unusable)?;
        let allocation = Some(saved::open(
            &data.join("resources"),
            |folder| Allocation::with_prices(folder, prices.clone()),
            || Allocation::temporary_with_prices(prices.clone()),
            &unusable,
        )?);
        let warming = Some(saved::open(&data.join("warming"), Warming::open, Warming::temporary, &unusable)?);
        let services = ServiceOptions { folder, policy, coordination, monitoring, allocation, warming };
        Self::of(config, identity, registry, kailash_nodes::services(services)?, cluster, spans, unusable)
            .await
    }

    /// Builds a host with the node types of `registry` and the services that they need, and lets runs go on that were cut
    /// off or whose time has come. A monitor among the services is the host's too, and is kept as whoever made it says.
    ///
    /// Damaged files and documents that cannot be registered are left out: see [`Host::unusable_files`].
    ///
    /// # Errors
    /// A data folder that cannot be used; damaged files of TLS or of the cluster; a section `[nodes]` whose
    /// [policy](Config::node_policy) is not among the services.
    pub async fn with(config: Config, registry: Registry, services: Services) -> Result<Self> {
        config.validate()?;
        confinement::check_services(&config, &services)?;
        let ((identity, unusable), spans) = (open_data_folder(&config)?, Spans::default());
        let cluster = match services.get::<Coordination>() {
            Some(own) => Cluster::around(own.clone(), &config)?,
            None => Cluster::prepare(&config, &identity, spans.clone()),
        };
        Self::of(config, identity, registry, services, cluster, spans, unusable).await
    }

    async fn of(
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
            Some(own) => own.clone(),
            None => monitor::open(&config, &unusable).await?,
        };
        let allocation = services.get::<Allocation>().cloned();
        let warming = services.get::<Warming>().cloned();
        let webhook = Webhook::of(&config.monitor, &monitoring, &identity.id, &unusable)?;
        let clock = HostClock::open(&config);
        cluster.signal(Signal::Warm);
        cluster.begin_if_told().await?;
        let kept = match config.journal.enabled {
            true => Some(Kept::open(&config, cluster.coordination(), &unusable).await?),
            false => None,
        };
        clock.follow(&config, cluster.coordination());
        let workflows = Workflows::open(registry, &config, &unusable);
        exposure::of_schedules(&config, &workflows).iter().for_each(exposure::Finding::log);
        confinement::of_workflows(&workflows).iter().for_each(exposure::Finding::log);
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
            journal: kept.as_ref().map(|kept| kept.journal.clone()),
            park: kept.is_some(),
            timer_clock: Some(Arc::new(clock.clone())),
            ..Settings::default()
        };
        if let Some(kept) = services.get::<NodeMetrics>() {
            metrics.tell_of_nodes(kept.clone());
        }
        let mut supervisor = Supervisor::default();
        // Started first, so that it stops last and writes the entries of all other tasks.
        let audit = AuditLog::new(&config);
        let writer = audit.clone();
        supervisor.start("audit", Policy::Restart, move |stop| writer.clone().write_until(stop));
        metrics.add_security(&audit, identity.tls.clone());
        metrics.add_unusable_files(&unusable);
        let of_flows = services.clone();
        let runtime = runtime::make(&config, services, settings, &metrics, &mut supervisor).await?;
        if let Some(warming) = &warming {
            warming.serve(Arc::new(Warmer::new(workflows.clone(), &runtime)));
            saved::begin(warming, &mut supervisor);
        }
        let latencies = Latencies::new(monitoring.clone(), warming.clone());
        let told = (metrics.clone(), spans, latencies, audit.clone());
        let runs = Runs::new(runtime, kept, workflows.clone(), told, &config.runs, clock.clone());
        runs.recover(&config.host.data.join("journal"), &unusable).await?;
        supervisor.start("clock", Policy::Restart, move |stop| clock.clone().save_until(stop));
        metrics.watch(runs.downgrade());
        cluster.tell(&metrics);
        if let Some(tls) = identity.tls.clone() {
            supervisor.start("certificate", Policy::Restart, move |stop| tls.clone().follow_files(stop));
        }
        let (others, coordinator) = (runs.clone(), cluster.coordination().if_started().cloned());
        supervisor.start("takeover", Policy::Restart, move |stop| {
            others.clone().follow_others(coordinator.clone(), stop)
        });
        let woken = runs.clone();
        supervisor.start("timers", Policy::Restart, move |stop| woken.clone().wake_in_time(stop));
        let time = Duration::from_secs(config.runs.slow_start_s);
        let (ramp, late) = (Ramp { places: config.runs.max_running, time }, runs.clone());
        supervisor.start("backlog", Policy::Restart, move |stop| late.clone().catch_up(ramp, stop));
        let bounded = runs.clone();
        supervisor.start("retention", Policy::Restart, move |stop| bounded.clone().forget_in_time(stop));
        let watched = runs.clone();
        supervisor.start("journal", Policy::StopHost, move |stop| watched.clone().watch_journal(stop));
        let schedules = Schedules::of(&config, &cluster, &runs, &workflows, &metrics)?;
        supervisor.start("schedules", Policy::Restart, move |stop| schedules.clone().run(stop));
        let flows = Flows::open(workflows.clone(), of_flows, &config, &unusable);
        metrics.tell_of_flows(&flows);
        let fresh = config.monitor.settings().health.silence;
        metrics.tell_of_machine(MachineMetrics::new(monitoring.clone(), fresh));
        monitor::begin(&monitoring, &flows, &config.monitor, webhook, &mut supervisor);
        availability::begin(&monitoring, &cluster, &mut supervisor);
        if let Some(allocation) = &allocation {
            saved::begin(allocation, &mut supervisor);
        }
        #[cfg(feature = "otlp")]
        super::otlp::begin(&config.telemetry, &identity.id, &metrics, &mut supervisor, &unusable)?;
        cluster.signal(Signal::Ready);
        tracing::info!(host = %identity.id, data = %config.host.data.display(), "the host is up");
        Ok(Self {
            config,
            identity,
            workflows,
            runs,
            flows,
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

    /// How many files the host could not use and left out. [`Host::findings`] names them.
    #[must_use]
    pub fn unusable_files(&self) -> usize {
        self.unusable.count()
    }

    /// Takes no more runs, and brings those under way to their end or puts them aside; stops its flows.
    pub async fn rest(&self) {
        self.cluster.signal(Signal::Drain);
        let patience = self.config.drain();
        tokio::join!(self.runs.drain(patience), self.flows.rest(patience));
    }

    /// Waits until something failed that the host cannot do without.
    pub async fn failed(&self) {
        self.supervisor.failed().await;
    }

    /// Stops the host's tasks, the last first, and writes down what is known. Others may still hold the host.
    pub async fn stop(&self) {
        self.supervisor.stop(PATIENCE).await;
        monitor::end(&self.monitoring, PATIENCE).await;
        if let Some(allocation) = &self.allocation {
            saved::end(allocation, PATIENCE).await;
        }
        if let Some(warming) = &self.warming {
            warming.pause_auto();
            saved::end(warming, PATIENCE).await;
        }
        for signal in [Signal::Drain, Signal::Drained] {
            self.cluster.signal(signal);
        }
        self.cluster.stop().await;
        tracing::info!(host = %self.identity.id, "the host is at rest");
    }
}

/// Makes or checks the data folder. Blocks.
fn open_data_folder(config: &Config) -> Result<(Identity, UnusableFiles)> {
    super::formats::check(&config.host.data)?;
    let unusable = UnusableFiles::new(Keys::open_unchecked(&config.host.data));
    let identity = Identity::open(config, &unusable)?;
    unusable.check_layout(&config.host.data);
    Ok((identity, unusable))
}

/// Makes the folder, if it is missing, for nobody else to read.
///
/// # Errors
/// A folder that cannot be made.
pub fn private_folder(folder: &Path) -> Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(folder).map_err(|error| Error::io(folder, error))
}
