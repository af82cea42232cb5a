//! The host config, merged from layers in this order: defaults, file, environment, flags. Later layers win.
//!
//! ```text
//! host.toml     [http] listen = "0.0.0.0:8470"
//! environment   KAILASH_HTTP__LISTEN=0.0.0.0:8470
//! flag          --set http.listen=0.0.0.0:8470
//! ```

mod artifacts;
mod audit;
mod cluster;
mod data;
mod devices;
mod discovery;
mod disk;
mod distributed;
mod edge;
mod endpoint;
mod failed_run_status;
mod file;
mod founders;
mod functions;
mod layers;
mod llm;
mod model_cache;
mod models;
mod monitor;
mod nodes;
mod placement;
mod profile;
mod public_url;
mod removed;
mod renamed;
mod schedules;
mod sections;
mod telemetry;
mod validate;
mod variables;

pub use artifacts::ArtifactsSection;
pub use audit::AuditSection;
pub use cluster::{ClusterSection, ClusterTlsSection};
pub use data::DataSection;
pub use devices::{DevicesSection, MAX_DAYS};
pub use discovery::{DiscoverySection, StaticHostSection};
pub use disk::DiskSection;
pub use distributed::DistributedSection;
pub use edge::{DeviceKey, EdgeSection, HubRequests, OutboxPolicy};
pub use endpoint::Endpoint;
pub use failed_run_status::FailedRunStatus;
pub(crate) use founders::ID_FILE;
pub use functions::FunctionsSection;
pub use layers::Layers;
pub use llm::LlmSection;
pub use model_cache::ModelCacheSection;
pub use models::ModelsSection;
pub use monitor::MonitorSection;
pub use placement::PlacementSection;
pub use profile::check_foreign_profile;
pub(crate) use profile::validate_id;
pub use schedules::{MissedPolicy, OverlapPolicy, SchedulePolicies, ScheduleSection};
pub use sections::{
    Config, FlowsSection, HostSection, HttpSection, IdentitySection, JournalSection, JournalStorage,
    ResourcesSection, RunsSection, RuntimeName, TlsSection, WorkflowsSection,
};
pub use telemetry::{LogFormat, TelemetrySection};
