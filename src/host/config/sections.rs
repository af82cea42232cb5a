//! The sections of the config with their defaults. Units stand in the names.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
};

use kailash_core::path_text;
use kailash_nodes::{SecretRef, policy::PolicySettings};
use serde::{Deserialize, Serialize};

use super::{
    AuditSection, ClusterSection, DistributedSection, MonitorSection, ScheduleSection, TelemetrySection,
    file::ConfigFile,
};

/// Everything that a host is told.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "ConfigFile", into = "ConfigFile")]
pub struct Config {
    /// The process and its data.
    pub host: HostSection,
    /// The HTTP API.
    pub http: HttpSection,
    /// What runs leave behind.
    pub journal: JournalSection,
    /// The log of who changed and ran what.
    pub audit: AuditSection,
    /// How runs are run.
    pub runs: RunsSection,
    /// What nodes may reach; everything that the process may if it is left out.
    pub nodes: Option<PolicySettings>,
    /// Where nodes are sent, if workers run them.
    pub distributed: DistributedSection,
    /// How flows are run.
    pub flows: FlowsSection,
    /// Where workflows come from.
    pub workflows: WorkflowsSection,
    /// Who the host is among others.
    pub identity: IdentitySection,
    /// What other hosts it acts with.
    pub cluster: ClusterSection,
    /// What it watches, and who is told.
    pub monitor: MonitorSection,
    /// What it knows of resources.
    pub resources: ResourcesSection,
    /// What is logged, and where traces go.
    pub telemetry: TelemetrySection,
    /// Workflows that are run by the clock, by a name of their own. Hosts of a cluster that have the same ones begin each run once.
    pub schedules: BTreeMap<String, ScheduleSection>,
    /// The names of the schedules with `overlap = true`: they start a run while an earlier one has not ended. Others skip that time.
    pub overlapping_schedules: BTreeSet<String>,
}

/// How flows are run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FlowsSection {
    /// The program that does the work of one node, with its arguments, for flows whose nodes get processes of their own:
    /// `kailash flow part`, or one that begins with [`FlowPart::work`](kailash_runtime::FlowPart::work). `kailash serve` begins itself if it
    /// is not given; any other host has no such flows then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub part: Vec<String>,
}

/// What the host knows of resources, beside what nodes record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResourcesSection {
    /// The price table that savings are found by, in TOML or as a table such as CSV; an example for hardware of one's own if it is not given.
    #[serde(with = "path_text::optional")]
    pub prices: Option<PathBuf>,
}

/// The process and its data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HostSection {
    /// The folder of everything that the host keeps: journal, workflows, keys, its id.
    #[serde(with = "path_text")]
    pub data: PathBuf,
    /// The folder that relative paths of nodes start from; the process's own if it is not given.
    #[serde(with = "path_text::optional")]
    pub folder: Option<PathBuf>,
    /// How long runs and requests may take to come to their end when the host stops, in seconds.
    pub drain_s: u64,
}

/// The HTTP API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSection {
    /// The address. Any other than a loopback address needs an API key.
    pub listen: SocketAddr,
    /// Whether requests need an API key on a loopback address even before the first key is made.
    pub require_key: bool,
    /// Whether requests on a loopback address need no API key even if there are keys.
    pub trust_loopback: bool,
    /// Names by which clients may call this host beside its addresses and `localhost`; others are refused, so that a
    /// web page elsewhere cannot reach a host on loopback under a name of its own.
    pub names: Vec<String>,
    /// The most bytes of a request's content.
    pub max_body_bytes: usize,
    /// The most connections with a request or a stream at a time, half of them streams; further requests get 429. Idle
    /// connections are closed to make room.
    pub max_connections: usize,
    /// The most open event streams of one key, and of one address.
    pub max_streams_per_client: usize,
    /// The most connections of one key, and of one address, that stay open after a second without a request.
    pub max_idle_per_client: usize,
    /// The most requests under way at a time; further ones are answered with 429.
    pub max_requests: usize,
    /// The longest time for a client to send the head of a request, in seconds.
    pub head_timeout_s: u64,
    /// The longest time for a client to send the content of a request, in seconds.
    pub body_timeout_s: u64,
    /// The most requests a second of one key, or of one address without a key; 0 sets no limit.
    pub rate_per_s: u32,
    /// Whether keys with the scope `execute` may also set inputs that a document connects or configures. With it, such a key
    /// can replace a query, a path or a URL of every registered workflow.
    pub execute_overrides_config: bool,
}

/// What runs leave behind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JournalSection {
    /// Whether runs are journalled, so that they survive the process.
    pub enabled: bool,
    /// Where: with journals in the cluster any host goes on with the runs of one that is gone.
    pub place: JournalPlace,
    /// How many bytes the journals of all hosts may take in the cluster, where every member keeps them.
    pub cluster_bytes: u64,
    /// How long runs that ended are kept, in days.
    pub keep_days: u32,
    /// How many runs are kept.
    pub keep_runs: usize,
    /// How many bytes the journal may take on disk, large values included. Runs that ended are forgotten, the oldest first.
    pub max_bytes: u64,
    /// Whether the host salvages a damaged journal at its start. Otherwise it refuses to start.
    pub salvage: bool,
}

/// Where the journals of runs are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JournalPlace {
    /// In the data folder of the host that drives the run.
    #[default]
    Host,
    /// On a majority of the members of its cluster.
    Cluster,
}

/// How runs are run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RunsSection {
    /// The runtime.
    pub runtime: RuntimeName,
    /// The most runs under way at a time; further ones wait.
    pub max_running: usize,
    /// The most runs that wait; further ones are refused with 429.
    pub max_waiting: usize,
    /// The most runs that wait for a time or a signal. At the limit, new runs of workflows with such runs get 429.
    pub max_suspended: usize,
    /// A run that was running at this many crashes of the host in a row is quarantined instead of resumed; 0 sets no limit.
    pub max_crashes: u32,
    /// The most async nodes of one run under way at a time.
    pub max_concurrency: usize,
    /// The memory that the values of one run may take, in bytes. Without it: half of the memory that the host may use, and
    /// 16 GiB at most.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_value_bytes: Option<u64>,
    /// The longest time for one run, in seconds; 0 sets no limit.
    pub timeout_s: u64,
    /// How long it takes, in seconds, until runs that stood still when the host began have all the places that they may have,
    /// which is half of `max_running`; one goes on at first.
    pub slow_start_s: u64,
}

/// The name of a runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RuntimeName {
    /// One thread for each run.
    Local,
    /// All cores.
    #[default]
    Parallel,
    /// Workers elsewhere, as the section `distributed` says.
    Distributed,
}

impl RuntimeName {
    /// The name as in documents.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Parallel => "parallel",
            Self::Distributed => "distributed",
        }
    }
}

/// Where workflows come from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorkflowsSection {
    /// A folder of documents that are registered when the host starts.
    #[serde(with = "path_text::optional")]
    pub folder: Option<PathBuf>,
}

/// Who the host is among others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IdentitySection {
    /// The host's id; one is made and kept in the data folder if it is not given.
    pub id: Option<String>,
    /// The secret that the hosts of a cluster share.
    pub cluster_token: Option<SecretRef>,
    /// The files by which the host proves who it is; with them the HTTP API speaks TLS.
    pub tls: TlsSection,
}

/// The files by which a host proves who it is, in PEM; both or none. They are read again when they change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsSection {
    /// The host's certificate, then those that lead to its authority.
    #[serde(with = "path_text::optional")]
    pub certificates: Option<PathBuf>,
    /// The private key of the host's certificate.
    #[serde(with = "path_text::optional")]
    pub key: Option<PathBuf>,
}

impl Default for HostSection {
    fn default() -> Self {
        Self { data: PathBuf::from("kailash-data"), folder: None, drain_s: 30 }
    }
}

impl Default for HttpSection {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8470)),
            require_key: false,
            trust_loopback: false,
            names: Vec::new(),
            max_body_bytes: 4 << 20,
            max_connections: 1024,
            max_streams_per_client: 128,
            max_idle_per_client: 128,
            max_requests: 512,
            head_timeout_s: 10,
            body_timeout_s: 30,
            rate_per_s: 0,
            execute_overrides_config: false,
        }
    }
}

impl Default for JournalSection {
    fn default() -> Self {
        Self {
            enabled: true,
            place: JournalPlace::default(),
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
