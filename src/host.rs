//! The long-running host process, which serves workflows, runs and flows from one config.
//!
//! It also supervises their background tasks.
//!
//! ```text
//! Config ──> Identity ──> journal ──> Workflows ──> Runs ──> listeners       (startup order)
//!                                                     listeners ──> Runs     (shutdown order)
//! ```

// The crates under `host/` also export names for each other, so the stable ones are listed here.

pub use kailash_core::exec::FencingToken;
pub use kailash_host::{
    exposure,
    lifecycle::{Host, HostBuilder, HostComponents},
    prices,
};
pub use kailash_host_base::metrics::prometheus_client;
pub use kailash_host_base::{
    artifacts, audit,
    cluster_token::check_cluster_token,
    event_bus::Bus,
    files::{private_folder, random_hex},
    identity::Identity,
    metrics::Metrics,
    tls::{PeerTls, Tls},
    trace,
};
pub use kailash_host_runs::{
    cluster::{Cluster, ClusterEvent},
    runs::DurableRun,
};
#[cfg(feature = "serve")]
pub use {
    kailash_host::preflight::check_files, kailash_host_base::http_client::client_builder,
    kailash_host_devices::uplink,
};

/// The host config, merged from layers in this order: defaults, file, environment, flags. Later layers win.
///
/// See [`kailash_host_base::config`].
pub mod config {
    pub use kailash_host_base::config::{
        ArtifactsSection, AuditSection, ClusterSection, ClusterTlsSection, Config, DataSection, DeviceKey,
        DevicesSection, DiscoverySection, DiskSection, DistributedSection, EdgeSection, Endpoint,
        FailedRunStatus, FlowsSection, FunctionsSection, HostSection, HttpSection, HubRequests,
        IdentitySection, JournalSection, JournalStorage, Layers, LlmSection, LogFormat, ModelCacheSection,
        ModelsSection, MonitorSection, OutboxPolicy, PlacementSection, ResourcesSection, RunsSection,
        RuntimeName, ScheduleSection, StaticHostSection, TelemetrySection, TlsSection, WorkflowsSection,
    };
}

/// A device: a host that runs its pipelines without a network, stores each result, and forwards it to a hub.
///
/// See [`kailash_host_devices::device`].
#[cfg(feature = "serve")]
pub mod device {
    pub use kailash_host_devices::device::{
        CachedPipeline, DeadLetter, DeliveryState, Device, DeviceStatus, ExecuteOptions, HubConnection,
        PipelineOrigin, PipelineRun, ResultFilter, ResultPage, StageResult, StoredResult, SyncPhase,
        SyncReport, SyncState, enrol,
    };
}

/// The flows of a host: registered workflows that it deploys as streams and keeps running.
///
/// See [`kailash_host_runs::flows`].
pub mod flows {
    pub use kailash_host_runs::flows::{
        FlowLogEntry, FlowState, FlowStatus, Flows, Isolate, NodePlacement, RemoteNodes,
    };
}

/// The functions of a host and its cluster: WebAssembly and Python, called by name.
///
/// See [`kailash_host_fleet::functions`].
pub mod functions {
    pub use kailash_host_fleet::functions::{
        FunctionCall, FunctionDeployment, FunctionInfo, FunctionLanguage, FunctionLogLine,
        FunctionVersionInfo, Functions,
    };
}

/// The hub of devices: it enrols them, stores their results exactly once, and gives them their pipelines.
///
/// See [`kailash_host_devices::hub`].
#[cfg(all(feature = "serve", feature = "sql"))]
pub mod hub {
    pub use kailash_host_devices::hub::{
        CodeRequest, DeviceHealth, DeviceIdentity, DevicePage, DeviceProblem, DeviceQuery, DeviceStatus,
        DeviceSummary, DeviceUpdate, DraftError, EnrolmentCode, EventPage, EventQuery, FlowmasonResult,
        HealthStatus, Hub, HubBackup, HubSummary, NewDevice, PipelineAssignment, PipelineDetails,
        PipelineDraft, PipelineSummary, PipelineTest, PipelineVersion, ProblemKind, ResultPage, ResultQuery,
        StoredEvent, StoredResult, TestReport, TestRequest,
    };
}

/// API keys and their scopes. The host stores only hashes of the secrets.
///
/// See [`kailash_host_base::keys`].
pub mod keys {
    pub use kailash_host_base::keys::{Key, Keys, Restrictions, Scope, Scopes};
}

/// The monitor of a host: samples, their thresholds, and alerts.
///
/// See [`kailash_edge::monitor`].
pub mod monitor {
    pub use kailash_edge::monitor::{
        AlertReceiver, Comparison, Monitoring, Severity, Threshold,
        alerts::{Alert, AlertResolution, Cause, Resolution},
    };
}

/// Placed flows: flows whose nodes the cluster assigns to hosts, restarts elsewhere and migrates.
///
/// See [`kailash_host_fleet::placement`].
pub mod placement {
    pub use kailash_host_fleet::placement::{PartState, PartStatus, PlacedFlow, Placement};
}

/// Backups of a data folder, the return of a host from one, and of a cluster from its last member.
///
/// See [`kailash_host_base::recovery`].
pub mod recovery {
    pub use kailash_host_base::recovery::{backup, open_survivor, recover_cluster, restore};
}

/// Rollouts: brings versions of workflows, functions, flows and pipelines to the hosts of a cluster, or to this one.
///
/// See [`kailash_host_fleet::rollouts`].
pub mod rollouts {
    pub use kailash_host_fleet::rollouts::{
        DeploymentStrategy, FleetHost, FleetHostStatus, FleetMember, FunctionMove, HealthAdvice,
        HostSelector, RolloutHostStatus, RolloutOptions, RolloutRequest, RolloutState, RolloutStatus,
        Rollouts, SubjectVersion,
    };
}

/// The runs of a host: submission, suspension, resumption, recovery and retention.
///
/// See [`kailash_host_runs::runs`].
pub mod runs {
    pub use kailash_host_runs::runs::{
        ExecutedRun, Filter, Request, RunOrigin, RunOutcome, RunSummary, Runs, SubmitError, SubmitKey,
        SubmittedRun,
    };
}

/// The workflow registry of a host: stores workflows by name and version, ready to run.
///
/// See [`kailash_host_runs::workflows`].
pub mod workflows {
    pub use kailash_host_runs::workflows::{Version, Workflows};
}
