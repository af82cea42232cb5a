//! The list of the services of a [`Host`]. They start in this order, and stop in reverse.

use std::{sync::Arc, time::Duration};

use kailash_core::{Result, SyncBox};
use kailash_edge::{lifecycle::Signal, monitor::Monitoring, resources::Allocation, warming::Warming};
#[cfg(feature = "otlp")]
use kailash_host_base::metrics::otlp::MetricsExporter;
use kailash_host_base::{
    artifacts::Artifacts,
    audit::AuditLog,
    clock::{ClockSaver, HostClock},
    config::Config,
    event_bus::Bus,
    files,
    finding::Finding,
    identity::Identity,
    keys::KeyRates,
    metrics::Metrics,
    run_usage::RunUsageRecorder,
    service::{HostPurpose, Startup},
    trace::{Spans, log_hook},
    unusable_files::UnusableFiles,
};
#[cfg(feature = "serve")]
use kailash_host_devices::device::{DeviceParts, ResultRecorder};
#[cfg(feature = "sql")]
use kailash_host_devices::hub::Hub;
use kailash_host_fleet::{
    artifact_repair::ArtifactRepair,
    data::{self, DataReplicator},
    directory,
    functions::FunctionsSetup,
    placement::{DataLinks, HostParts, Placement},
    rollouts::Rollouts,
    schedules::{Scheduler, Schedules},
};
use kailash_host_runs::{
    cluster::{Cluster, ClusterKeys, ClusterService},
    flows::{self, Flows},
    runs::{RunHosts, RunLinks, RunMetrics, RunObservers, RunService, RunStorage, Runs},
    workflows::Workflows,
};
use kailash_nodes::{logic::RunLauncherSlot, ops::NodeMetrics, policy::NodePolicy, wait::LinkHostSlot};
use kailash_runtime::Settings;
use kailash_runtime::task;
use tokio::sync::OnceCell;

#[cfg(feature = "serve")]
use super::device;
use super::{Host, HostComponents, start::HostSetup, turns::Turns};
#[cfg(feature = "http")]
use crate::language_models;
#[cfg(feature = "sql")]
use crate::models::{self, ModelTables};
use crate::{
    alert_delivery::AlertDelivery,
    alert_workflow::AlertWorkflow,
    confinement, exposure,
    faults::FaultWatcher,
    monitor::{self, MonitorSampler, MonitorSaver},
    peer_availability::PeerAvailability,
    persistence::StateSaver,
    plant::{self, PlantService},
    rollout_subjects::{self, DocumentHost},
    runtime,
    sets::Sets,
    warming::WarmingSetup,
    webhook::Webhook,
};
#[cfg(feature = "serve")]
use crate::{device_faults::DeviceFaults, device_health::DeviceHealthService, sets::devices::SetAgent};

impl Host {
    /// Opens and starts each service after those that it depends on.
    pub(super) async fn assemble(
        HostSetup { purpose, config, mut registry, services, workflows: of_program, settings }: HostSetup,
        identity: Identity,
        unusable: UnusableFiles,
        cluster: Cluster,
    ) -> Result<Self> {
        let launcher = RunLauncherSlot::default();
        let link_host = LinkHostSlot::default();
        let services =
            services.overlaid(launcher.clone()).overlaid(link_host.clone()).overlaid(config.memory_limits());
        task::keep_executor_responsive();
        let functions = FunctionsSetup::register(&mut registry);
        services.get().into_iter().for_each(kailash_nodes::NodeArtifacts::announce);
        NodePolicy::of(&services).guard(&mut registry, config.host.folder.as_deref())?;
        // A program may have given the registry its own.
        if !config.vars.is_empty() {
            registry.set_vars(config.vars.clone());
        }
        let keys = unusable.keys().clone();
        files::restrict_data_folder(&config.host.data);
        files::remove_abandoned_files(&config.host.data);
        let findings = exposure::findings(&config, &keys, identity.tls.as_ref())?;
        findings.iter().filter(|finding| finding.warning).for_each(Finding::log);
        let monitoring = match services.get::<Monitoring>() {
            Some(provided) => provided.clone(),
            None => monitor::open(&config, &unusable).await?,
        };
        monitoring.with(|monitor, _| monitor.set_host_id(&identity.id));
        let plant = plant::open(&config, &unusable);
        let services = plant.overlay(&services);
        let webhook = Webhook::from_config(&config.monitor, &identity.id, &unusable)?;
        let clock = HostClock::open(&config);
        #[cfg_attr(not(feature = "serve"), expect(unused_mut, reason = "only a device changes it"))]
        let mut storage = join_cluster(&config, &cluster, &clock, &unusable).await?;
        #[cfg(feature = "serve")]
        let result_recorder = ResultRecorder::attach(storage.as_mut(), &config, &unusable)?;

        let profile = directory::profile(&config, &identity.id, &registry);
        let data_links = DataLinks::of(&cluster);
        let data = data::open(&config, profile.clone(), &services, &cluster, data_links.clone()).await?;
        let deployed_version = flows::deployed_version(&config.host.data);
        let workflows = Workflows::open(registry, &of_program, &config, deployed_version, &unusable);
        for workflow in of_program {
            workflows.register(workflow).await?;
        }
        exposure::schedule_findings(&config, &workflows).iter().for_each(Finding::log);
        confinement::workflow_findings(&workflows).iter().for_each(Finding::log);

        let mut startup = Startup::new(&config, purpose, &unusable);
        let metrics = startup.metrics.clone();
        metrics.register(unusable.clone());
        if let Some(node_metrics) = services.get::<NodeMetrics>() {
            metrics.add_nodes(node_metrics.clone());
        }
        startup.add(ClusterService::new(&cluster)).await;
        // Its task is the first, so that it stops last and writes the entries of all others.
        let audit = AuditLog::new(&config);
        startup.add(audit.clone()).await;
        if purpose == HostPurpose::Access {
            startup.tasks.ignore_further_tasks();
        }
        startup.add_optional(identity.tls.clone()).await;
        let cluster_keys = ClusterKeys::new(&cluster, &keys);
        startup.add(cluster_keys.clone()).await;

        // What nodes use, before any run resumes.
        #[cfg(feature = "sql")]
        let models = models::open(&config, &data, &services);
        #[cfg(feature = "http")]
        let model_cache = services.get().cloned().map_or_else(|| config.open_model_cache(), Ok)?;
        #[cfg(feature = "http")]
        let language_models = language_models::open(&config, &services, &metrics)?;
        let bus = Bus::default();
        let spans = cluster.spans().clone();
        let settings = settings.unwrap_or_else(|| configured_settings(&config));
        let settings = runtime_settings(settings, storage.as_ref(), &clock, &metrics, &spans, &bus);
        let runtime = runtime::build(services.clone(), settings, &mut startup).await?;
        let warming = services.get::<Warming>().cloned();
        let warming_setup = WarmingSetup::serve(warming.as_ref(), &workflows);
        startup.add_optional(warming.clone().map(StateSaver)).await;
        startup.add_optional(services.get::<Allocation>().cloned().map(StateSaver)).await;
        startup.add(MonitorSaver(monitoring.clone())).await;
        startup.add(PlantService { plant: plant.clone(), monitoring: monitoring.clone() }).await;

        // Runs. They resume only once a device has registered its pipelines.
        let usage = RunUsageRecorder::new(monitoring.clone(), warming);
        let observers =
            RunObservers { metrics: RunMetrics::new(&metrics), spans, usage, audit: audit.clone() };
        let hosts =
            data_links.clone().map(|links| RunHosts::new(&profile, config.runs.runtime, &runtime, links));
        let runs =
            Runs::new(runtime, storage, workflows.clone(), observers, &config.runs, clock.clone(), hosts);
        launcher.fill(runs.downgrade());
        let links = RunLinks::new(&config, &identity, &runs)?;
        link_host.fill(links.clone());
        runs.recover(&config.host.data.join("journal"), &unusable).await?;
        #[cfg(feature = "sql")]
        let hub = Hub::open(&config, &services, &workflows, &runs, clock.clone()).await?;
        #[cfg(feature = "sql")]
        startup.add_optional(hub.clone()).await;
        let alert_workflow = config.monitor.workflow.as_ref();
        let alert_workflow =
            alert_workflow.map(|name| AlertWorkflow::new(name, &identity.id, &monitoring, &workflows, &runs));
        #[cfg_attr(not(feature = "serve"), expect(unused_mut, reason = "only a device changes it"))]
        let mut alert_delivery = AlertDelivery::of(&monitoring, webhook, alert_workflow);
        #[cfg(feature = "serve")]
        let device = {
            let parts = DeviceParts {
                config: &config,
                services: &services,
                workflows: &workflows,
                runs: &runs,
                clock: &clock,
                unusable: &unusable,
            };
            let alerts = alert_delivery.as_mut();
            device::start(result_recorder, &parts, &cluster, &monitoring, alerts, &mut startup).await?
        };
        let clock_runs = runs.clone();
        startup.add(ClockSaver::new(&clock, move |status| clock_runs.count(status) > 0)).await;
        startup.add(RunService::new(&runs, cluster.coordination())).await;

        // Flows, and what the hosts of a cluster share.
        let flows = Flows::new(workflows.clone(), services.clone(), &config);
        #[cfg(feature = "serve")]
        if let Some(device) = &device {
            flows.identify_device(device.identity_reader());
        }
        startup.add(flows.clone()).await;
        let parts = HostParts {
            config: &config,
            profile,
            cluster: &cluster,
            workflows: &workflows,
            services: &services,
            runs: &runs,
            flows: &flows,
            data: &data,
            data_links: data_links.as_deref(),
        };
        let placement = Placement::open(&parts)?;
        startup.add(placement.clone()).await;
        warming_setup.open(&identity.id, &workflows, &runs, &placement);
        let rollouts = Rollouts::new(&config, &placement, &monitoring, clock);
        startup.add(DataReplicator(data.clone())).await;
        #[cfg(feature = "sql")]
        startup.add(ModelTables(models.clone())).await;
        let artifacts = Artifacts::open(&config, &unusable)?;
        startup.add(artifacts.clone()).await;
        startup.add_optional(ArtifactRepair::of(&artifacts, &cluster, &placement)).await;
        let functions = functions.open(&parts, &placement, &rollouts, &artifacts);
        startup.add(functions.clone()).await;
        let key_rates = KeyRates::new(config.http.rate_per_s);
        let scheduler = Scheduler::new(&identity.id, &cluster, &runs, &workflows, &functions);
        let schedules = Schedules::new(scheduler, &config, &keys, &key_rates)?;

        // Measurements.
        startup.add(MonitorSampler::new(&config, &monitoring, &flows, &functions, &data)).await;
        startup.add(FaultWatcher::new(&monitoring, &workflows, &flows, &schedules, &rollouts)).await;
        #[cfg(feature = "serve")]
        startup
            .add_optional(
                device.as_ref().and_then(|device| DeviceFaults::of_device(&config, device, &monitoring)),
            )
            .await;
        #[cfg(feature = "sql")]
        startup
            .add_optional(hub.as_ref().and_then(|hub| DeviceFaults::of_hub(&config, hub, &monitoring)))
            .await;
        #[cfg(feature = "sql")]
        startup.add_optional(hub.as_ref().map(|hub| DeviceFaults::of_rollouts(hub, &monitoring))).await;
        #[cfg(feature = "sql")]
        startup.add_optional(hub.as_ref().map(|hub| DeviceFaults::of_health(hub, &monitoring))).await;
        startup.add_optional(alert_delivery).await;
        startup.add_optional(PeerAvailability::of(&cluster, &monitoring)).await;
        #[cfg(feature = "otlp")]
        startup
            .add_optional(MetricsExporter::from_config(&config.telemetry, &identity.id, &metrics, &unusable)?)
            .await;

        // Last, because these give work to all others.
        let documents = DocumentHost {
            workflows: workflows.clone(),
            #[cfg(feature = "serve")]
            device: device.clone(),
        };
        let subjects = rollout_subjects::register(&rollouts, &documents, &runs, &flows);
        let sets = Sets::new(&rollouts, subjects, &runs, &flows, &functions, &schedules, &placement);
        startup.add(rollouts.clone()).await;
        startup.add(schedules.clone()).await;
        #[cfg(feature = "serve")]
        startup
            .add_optional(device.as_ref().map(|device| DeviceHealthService::new(device, &flows, &sets)))
            .await;
        #[cfg(feature = "serve")]
        if let Some(device) = device.as_ref().filter(|_| device::takes_sets(purpose, &cluster)) {
            startup.add(SetAgent::new(&config, &services, device, &sets, &artifacts)?).await;
        }

        let components = HostComponents {
            services: startup.finish(),
            config,
            identity,
            workflows,
            runs,
            links,
            flows,
            functions,
            placement,
            rollouts,
            data,
            #[cfg(feature = "sql")]
            models,
            artifacts,
            #[cfg(feature = "serve")]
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
            cluster_keys,
            audit,
            cluster,
            monitoring,
            plant,
            schedules,
            sets,
            node_policy: NodePolicy::of(&services),
            unusable,
            turns: Turns::start(),
            node_services: services,
            drained: OnceCell::new(),
            stopped: OnceCell::new(),
        };
        let host = Self(Arc::new(SyncBox::new(components)));
        host.report_ready();
        Ok(host)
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

/// Returns the limits that `config` sets for each run.
fn configured_settings(config: &Config) -> Settings {
    Settings {
        max_concurrency: config.runs.max_concurrency,
        max_value_bytes: config.memory_limits().run_bytes,
        timeout: (config.runs.timeout_s > 0).then(|| Duration::from_secs(config.runs.timeout_s)),
        ..Settings::default()
    }
}

/// Completes `settings` with the journal, the clock and the observers of the host.
fn runtime_settings(
    mut settings: Settings,
    storage: Option<&RunStorage>,
    clock: &HostClock,
    metrics: &Metrics,
    spans: &Spans,
    bus: &Bus,
) -> Settings {
    settings.hooks.extend([metrics.hook(), spans.hook(), bus.hook()].into_iter().chain(log_hook()));
    Settings {
        tracer: Some(Arc::new(spans.clone())),
        journal: storage.map(|storage| storage.journal.clone()),
        park: storage.is_some(),
        timer_clock: Some(Arc::new(clock.clone())),
        ..settings
    }
}
