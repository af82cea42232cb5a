//! The [`Config`] type and its main sections, with their defaults. Key names include the unit.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
};

use kailash_core::{Map, path_text, workflow::Coordinates};
use kailash_edge::plant::history::HistorySettings;
use kailash_nodes_kit::{policy::PolicySettings, secret::SecretRef};
use serde::{Deserialize, Serialize};

use super::{
    ArtifactsSection, AuditSection, ClusterSection, DataSection, DevicesSection, DiscoverySection,
    DiskSection, DistributedSection, EdgeSection, FailedRunStatus, FunctionsSection, LlmSection,
    ModelCacheSection, ModelsSection, MonitorSection, PlacementSection, SchedulePolicies, ScheduleSection,
    TelemetrySection, file::ConfigFile, profile,
};

/// The complete config of a host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "ConfigFile", into = "ConfigFile")]
pub struct Config {
    /// The data folder, the working folder and the shutdown.
    pub host: HostSection,
    /// The HTTP API.
    pub http: HttpSection,
    /// The storage and the retention of run journals.
    pub journal: JournalSection,
    /// The audit log.
    pub audit: AuditSection,
    /// How much the history keeps.
    pub history: HistorySettings,
    /// The runtime and the limits of runs.
    pub runs: RunsSection,
    /// The resources that nodes may access. Without this section, nodes have the same access as the process.
    pub nodes: Option<PolicySettings>,
    /// The Redis through which workers run the nodes.
    pub distributed: DistributedSection,
    /// The execution of flows.
    pub flows: FlowsSection,
    /// The syncs of flows, and the wear of the disk.
    pub disk: DiskSection,
    /// The workflows that are registered at startup.
    pub workflows: WorkflowsSection,
    /// The id, the credentials and the description of the host.
    pub identity: IdentitySection,
    /// The cluster membership.
    pub cluster: ClusterSection,
    /// The rebalancing of placed flows.
    pub placement: PlacementSection,
    /// The limits of edge data.
    pub data: DataSection,
    /// The tables of edge models.
    pub models: ModelsSection,
    /// The default server and models of the nodes that call language models.
    pub llm: LlmSection,
    /// The limits and the signers of artifacts.
    pub artifacts: ArtifactsSection,
    /// The limits of functions and of WebAssembly.
    pub functions: FunctionsSection,
    /// The files of language and embedding models.
    pub model_cache: ModelCacheSection,
    /// The hosts outside the cluster.
    pub discovery: DiscoverySection,
    /// The hub and the results of a device. Without this section, the host is no device.
    pub edge: Option<EdgeSection>,
    /// The database and the limits of a hub. Without this section, the host is no hub of devices.
    pub devices: Option<DevicesSection>,
    /// Monitoring and alert notifications.
    pub monitor: MonitorSection,
    /// The prices of resources.
    pub resources: ResourcesSection,
    /// Logs, traces and metrics export.
    pub telemetry: TelemetrySection,
    /// The values for the `vars` of all documents on this host, by name.
    pub vars: Map,
    /// Cron schedules, by name. If several hosts of a cluster have the same schedule, each run starts only once.
    pub schedules: BTreeMap<String, ScheduleSection>,
    /// The names of the schedules with `overlap = "allow"`, which start a run even if an earlier one has not ended.
    pub overlapping_schedules: BTreeSet<String>,
    /// The other policies of schedules, where they are not the default.
    pub schedule_policies: BTreeMap<String, SchedulePolicies>,
    /// The keys that a layer has set although they no longer exist. The host warns of them.
    pub removed_keys: BTreeSet<&'static str>,
}

/// Settings for the execution of flows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FlowsSection {
    /// Command and arguments that run one node of a flow with process isolation: `kailash flow part`, or a program that
    /// calls [`FlowPart::work`](kailash_runtime::FlowPart::work) at its start. `kailash serve` defaults to its own
    /// executable; other hosts cannot run such flows without this key.
    ///
    /// The config key is `flows.node_command`; `flows.part` is its former name.
    #[serde(alias = "node_command", skip_serializing_if = "Vec::is_empty")]
    pub part: Vec<String>,
    /// Maximum memory in bytes that the nodes of one flow hold together, such as their state by key and their open
    /// windows. The default is half of the memory that the host may use, and at most 16 GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_memory_bytes: Option<u64>,
}

/// Resource data in addition to the usage that nodes record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResourcesSection {
    /// Price table for the calculation of savings, in TOML or a tabular format such as CSV. The default is an example
    /// table for on-premises hardware.
    #[serde(with = "path_text::optional")]
    pub prices: Option<PathBuf>,
}

/// Settings of the host process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HostSection {
    /// Data folder of the host, which stores the journal, workflows, keys and the host id.
    #[serde(with = "path_text")]
    pub data: PathBuf,
    /// Base folder for relative paths in nodes. The default is the working directory of the process.
    #[serde(with = "path_text::optional")]
    pub folder: Option<PathBuf>,
    /// Time in seconds that runs and requests get to finish when the host stops.
    pub drain_s: u64,
    /// Time in seconds that a stopping host still accepts runs while `/ready` fails, so that load balancers notice.
    pub linger_s: u64,
}

/// Settings of the HTTP API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSection {
    /// Address on which the HTTP API listens. A non-loopback address requires an API key.
    pub listen: SocketAddr,
    /// Whether requests on a loopback address need an API key even before the first key is created.
    pub require_key: bool,
    /// Whether requests on a loopback address need no API key, from any user of the machine and even if there are keys.
    pub trust_loopback: bool,
    /// Groups of the system whose members need no API key on a loopback address until the first key is created, like the
    /// host's user and root.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_groups: Vec<String>,
    /// Host names that clients may use in addition to the host's addresses and `localhost`. Other names are rejected,
    /// which protects a host on loopback from DNS rebinding by web pages. Beyond loopback, an empty list allows all.
    ///
    /// The config key is `http.allowed_hosts`; `http.names` is its former name.
    #[serde(alias = "allowed_hosts")]
    pub names: Vec<String>,
    /// The URL under which people reach this host, such as `https://gateway.example.com`. The links of `SignalLink`
    /// start with it. The default is the address in `listen`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_url: Option<String>,
    /// Maximum size of a request body in bytes.
    pub max_body_bytes: usize,
    /// Maximum number of connections with an active request or stream; at most half of them may be streams. Further
    /// requests get 429. Idle connections are closed to free capacity.
    pub max_connections: usize,
    /// Maximum number of open event streams per key and per address.
    pub max_streams_per_client: usize,
    /// Maximum number of connections per key and per address that stay open after one second without a request.
    pub max_idle_per_client: usize,
    /// Maximum number of concurrent requests. Further requests get 429.
    pub max_requests: usize,
    /// Time in seconds within which a client must send the request headers.
    pub head_timeout_s: u64,
    /// Time in seconds within which a client must send the request body.
    pub body_timeout_s: u64,
    /// Maximum requests per second for each key, or for each address without a key. 0 means no limit.
    pub rate_per_s: u32,
    /// HTTP status of a run that fails. With `by_kind` it follows from the kind of the error, so a file that a node
    /// cannot find is a 404. With `500` every failure of a node is a 500, or a 422 if the workflow rejects its input.
    pub failed_run_status: FailedRunStatus,
}

/// Settings for the storage and the retention of run journals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JournalSection {
    /// Whether runs are journaled, so that they survive a restart.
    pub enabled: bool,
    /// Where journals are stored: `host` or `cluster`. With `cluster`, any host can resume the runs of a failed host.
    ///
    /// The config key is `journal.storage`; `journal.place` is its former name.
    #[serde(alias = "storage")]
    pub place: JournalStorage,
    /// Maximum size in bytes of the journals of all hosts in the cluster. Every member stores all of them.
    pub cluster_bytes: u64,
    /// Retention of ended runs in days.
    pub keep_days: u32,
    /// Maximum number of retained runs.
    pub keep_runs: usize,
    /// Maximum size of the journal on disk in bytes, including large values. Ended runs are deleted to stay below it,
    /// the oldest first.
    pub max_bytes: u64,
    /// Whether the host salvages a damaged journal at startup. Otherwise it does not start.
    pub salvage: bool,
}

/// The storage location of run journals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalStorage {
    /// In the data folder of the host that drives the run.
    #[default]
    Host,
    /// On a majority of the cluster members.
    Cluster,
}

/// The runtime and the limits of runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RunsSection {
    /// Runtime that executes the runs: `local`, `parallel` or `distributed`.
    pub runtime: RuntimeName,
    /// Maximum number of concurrent runs. Further runs wait.
    pub max_running: usize,
    /// Maximum number of runs that wait to start. Further runs are rejected with 429.
    pub max_waiting: usize,
    /// Maximum number of runs that wait for a time or a signal. At the limit, new runs of workflows that have suspended
    /// runs get 429.
    pub max_suspended: usize,
    /// Number of consecutive host crashes during a run after which the run is quarantined instead of resumed. 0 means
    /// no limit.
    pub max_crashes: u32,
    /// Maximum number of async nodes that run concurrently in one run.
    pub max_concurrency: usize,
    /// Maximum memory for the values of one run in bytes. The default is half of the memory that the host may use, and
    /// at most 16 GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_value_bytes: Option<u64>,
    /// Timeout for one run in seconds. 0 means no limit.
    pub timeout_s: u64,
    /// Ramp-up time in seconds for the backlog of interrupted and overdue runs at startup. The backlog starts with one
    /// run at a time and reaches half of `runs.max_running` after this time.
    pub slow_start_s: u64,
}

/// The name of a runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RuntimeName {
    /// Executes each run on one thread.
    Local,
    /// Executes nodes on all cores.
    #[default]
    Parallel,
    /// Sends nodes to workers, as the `[distributed]` section configures.
    Distributed,
}

impl RuntimeName {
    /// Returns the name that documents use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Parallel => "parallel",
            Self::Distributed => "distributed",
        }
    }
}

/// The source of the workflows that are registered at startup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorkflowsSection {
    /// Folder of workflow documents that the host registers at startup.
    #[serde(with = "path_text::optional")]
    pub folder: Option<PathBuf>,
}

/// The id, the credentials and the description of the host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IdentitySection {
    /// Id of the host. By default, it is the host name with `cluster.founders`; otherwise the host generates one and
    /// stores it in the data folder.
    pub id: Option<String>,
    /// Shared secret with which the hosts of a cluster authenticate each other.
    pub cluster_token: Option<SecretRef>,
    /// Another token that the host accepts from its peers, while the cluster replaces its token.
    pub second_cluster_token: Option<SecretRef>,
    /// Labels for the rule `labels` of `place`, such as `{ site = "berlin" }`. Numbers and booleans become strings.
    #[serde(deserialize_with = "profile::labels", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Region of the host, such as `eu-west`.
    pub region: Option<String>,
    /// Position of the host in degrees, from which placement calculates distances.
    pub location: Option<Coordinates>,
    /// Compliance zones that the host is in, such as `gdpr`. Case is ignored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// Capabilities that nodes can require, such as `encryption_at_rest`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub capabilities: Vec<String>,
    /// Resources that placed nodes may reserve: `cpu` in cores, `memory_mb`, `storage_mb`, `gpu` in devices,
    /// `network_mbps`, or a custom name. By default, the first three are those of the machine or container, and the host
    /// has no others.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity: BTreeMap<String, f64>,
    /// Model of the host's GPUs, such as `T4`.
    pub gpu_type: Option<String>,
    /// Cost of using the host for an hour, in a currency that all hosts share.
    pub cost_per_hour: Option<f64>,
    /// Whether the host is in maintenance. It then takes no placed nodes, and its nodes move to other hosts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,
    /// Certificate and key of the host. If set, the HTTP API uses TLS.
    pub tls: TlsSection,
}

/// The PEM files of the host's certificate and key. Set both or neither. The host reloads them when they change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsSection {
    /// PEM file with the host's certificate, followed by the intermediate certificates of its chain.
    #[serde(with = "path_text::optional")]
    pub certificates: Option<PathBuf>,
    /// PEM file with the private key of the host's certificate.
    #[serde(with = "path_text::optional")]
    pub key: Option<PathBuf>,
}

impl Default for HostSection {
    fn default() -> Self {
        Self { data: PathBuf::from("kailash-data"), folder: None, drain_s: 30, linger_s: 0 }
    }
}

impl Default for HttpSection {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8470)),
            require_key: false,
            trust_loopback: false,
            trusted_groups: Vec::new(),
            names: Vec::new(),
            public_url: None,
            max_body_bytes: 4 << 20,
            max_connections: 1024,
            max_streams_per_client: 128,
            max_idle_per_client: 128,
            max_requests: 512,
            head_timeout_s: 10,
            body_timeout_s: 30,
            rate_per_s: 0,
            failed_run_status: FailedRunStatus::default(),
        }
    }
}

impl Default for JournalSection {
    fn default() -> Self {
        Self {
            enabled: true,
            place: JournalStorage::default(),
            cluster_bytes: 256 << 20,
            keep_days: 30,
            keep_runs: 100_000,
            max_bytes: 4 << 30,
            salvage: true,
        }
    }
}

impl Default for RunsSection {
    fn default() -> Self {
        Self {
            runtime: RuntimeName::default(),
            max_running: 64,
            max_waiting: 16_384,
            max_suspended: 250_000,
            max_crashes: 2,
            max_concurrency: 64,
            max_value_bytes: None,
            timeout_s: 0,
            slow_start_s: 10,
        }
    }
}
