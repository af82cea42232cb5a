//!
#![doc = include_str!("front_page.md")]

pub use async_trait::async_trait;
pub use kailash_core::IntoValue;
#[doc(hidden)]
pub use kailash_core::OwnedData;
pub use kailash_derive::data;
pub use tokio_util::sync::CancellationToken;
pub use {bytes, schemars, serde, serde_json, tokio, tracing};

pub use crate::compose::{Graph, IntoSagaAction, NodeHandle, Saga, SagaAction, catalog, runtime};
pub use kailash_core::{
    Array, AsItem, Error, ErrorKind, Event, FormatVersion, FunctionOptions, FunctionOutput, Kind, Map,
    NodeFunction, NodeResult, Numbers, Path, Registry, Reservation, Result, Retry, RunId, RunStatus,
    Services, Text, UnitId, Value, Workflow, WorkflowBuilder, artifact, columns, comparison, event, exec,
    expr, format, from_value, log, node, ports,
    secrets::mask_known as mask_secrets,
    to_value, validate, value,
    workflow::{self, CycleDraft, Params, PlaceRules, VarDraft},
};
pub use kailash_runtime::{
    ClockReading, DeadLetters, DiskWrites, Events, FailedItem, Flow, FlowChange, FlowCompletion, FlowControl,
    FlowFolder, FlowRuntime, HealthLog, HistoryEntry, Hook, IntoItems, IntoSinkResult, ItemAges, Journal,
    JournaledRun, KeyPage, KeyQuery, LinkTransport, Linker, LocalRuntime, MemoryLimits, NodeChange,
    NodeError, NodeFate, NodeHealth, NodeRef, NodeStats, NodeStatus, NodeWarning, OutputRetention,
    PeerConnection, PeerConnector, Permit, Plan, Prepared, Results, ResumeCondition, RunControl, RunEnd,
    RunError, RunHandle, RunSignal, Runtime, SalvageOutcome, Salvaged, Settings, Stall, StartOptions,
    SteadyTime, Summary, System, TimedHistoryEntry, TimelineEntry, TimerClock, Unfinished, WarmupReport,
    runtime_by_name,
};

#[cfg(feature = "isolated")]
pub use kailash_runtime::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime, SocketFolder};

#[cfg(feature = "parallel")]
pub use kailash_runtime::ParallelRuntime;

#[cfg(feature = "redis")]
pub use kailash_runtime::{
    DeadLetter, DistributedRuntime, Fleet, PriorityState, Queue, QueueState, RateLimit, RedisListener,
    RedisSockets, Route, Worker, WorkerInfo, WorkerProfile, WorkerSettings,
};

#[doc(inline)]
pub use kailash_graph as graph;
pub use kailash_nodes::{SecretRef, ServiceOptions, policy, register_all, services};

#[cfg(feature = "pipelines")]
pub use kailash_nodes::pipeline;

#[cfg(feature = "http")]
pub use kailash_nodes::llm;

#[cfg(all(feature = "edge", feature = "sql"))]
pub use crate::model::EdgeModel;

#[cfg(feature = "serve")]
pub use kailash_host::edge_runtime::{EdgeConfig, EdgeRuntime, RunProgress, RuntimeStatus};

#[cfg(feature = "cli")]
pub mod cli;
mod compose;
pub mod functions;
#[cfg(feature = "cluster")]
pub mod host;
#[cfg(feature = "serde")]
pub mod json;
#[cfg(all(feature = "edge", feature = "sql"))]
pub mod model;
pub mod prelude;
#[cfg(feature = "testing")]
pub mod testing;

/// The HTTP API of a host.
///
/// See [`kailash_host_api`].
#[cfg(feature = "serve")]
pub mod http {
    pub use kailash_host_api::{Listener, Socket};
}

/// Returns the services that the built-in node types need. File paths are resolved relative to `folder`.
///
/// # Errors
/// None at present.
pub fn services_in(folder: impl Into<std::path::PathBuf>) -> Result<Services> {
    kailash_nodes::default_services_in(folder.into())
}
