//!
#![doc = include_str!("front_page.md")]

pub use async_trait::async_trait;
pub use kailash_derive::data;
pub use {bytes, schemars, serde, serde_json, tokio, tracing};

pub use crate::compose::{Graph, NodeHandle, catalog, runtime};
pub use kailash_core::{
    Array, AsItem, Error, ErrorKind, Event, FormatVersion, FunctionOptions, FunctionOutput, Kind, Map,
    NodeFunction, NodeResult, Numbers, Path, Registry, Result, Retry, RunId, RunStatus, Services, Text,
    UnitId, Value, Workflow, WorkflowBuilder, artifact, columns, comparison, event, exec, expr, format,
    from_value, log, node, to_value, validate, value,
    workflow::{self, CycleDraft, Params, PlaceRules, VarDraft},
};
pub use kailash_runtime::{
    ClockReading, DeadLetters, Events, FailedItem, Flow, FlowCompletion, FlowControl, FlowFolder,
    FlowRuntime, HistoryEntry, Hook, IntoItems, IntoSinkResult, ItemAges, Journal, JournaledRun,
    LinkTransport, Linker, LocalRuntime, NodeError, NodeHealth, NodeRef, NodeStats, NodeStatus, NodeWarning,
    OutputRetention, PeerConnector, Permit, Plan, Prepared, Results, ResumeCondition, RunControl, RunEnd,
    RunError, RunHandle, Runtime, SalvageOutcome, Salvaged, Settings, StartOptions, SteadyTime, Summary,
    System, TimedHistoryEntry, TimelineEntry, TimerClock, Unfinished, WarmupReport, runtime_by_name,
};

#[cfg(feature = "isolated")]
pub use kailash_runtime::{FlowPart, IsolatedControl, IsolatedFlow, IsolatedRuntime, SocketFolder};

#[cfg(feature = "parallel")]
pub use kailash_runtime::ParallelRuntime;

#[cfg(feature = "redis")]
pub use kailash_runtime::{
    DeadLetter, DistributedRuntime, Fleet, PriorityState, Queue, QueueState, RateLimit, RedisListener,
    RedisSockets, Route, Worker, WorkerInfo, WorkerSettings,
};

#[doc(inline)]
pub use kailash_graph as graph;
pub use kailash_nodes::{policy, register_all};

#[cfg(feature = "pipelines")]
pub use kailash_nodes::pipeline;

#[cfg(feature = "http")]
pub use kailash_nodes::llm;

#[cfg(all(feature = "edge", feature = "sql"))]
pub use crate::model::EdgeModel;

#[cfg(feature = "serve")]
pub use kailash_host::edge_runtime::{EdgeConfig, EdgeRuntime, RunProgress, RuntimeStatus};

#[doc(hidden)]
pub use crate::deprecated::root::*;

#[cfg(feature = "cli")]
pub mod cli;
mod compose;
mod deprecated;
pub mod functions;
#[cfg(feature = "serve")]
pub mod host;
#[cfg(feature = "serde")]
pub mod json;
#[cfg(all(feature = "edge", feature = "sql"))]
pub mod model;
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

/// The guides' Rust blocks, as doc tests.
#[cfg(doctest)]
mod guides {
    #[doc = include_str!("../guides/confinement.md")]
    mod confinement {}
    #[cfg(all(feature = "edge", feature = "sql"))]
    #[doc = include_str!("../guides/edge-models.md")]
    mod edge_models {}
    #[cfg(feature = "edge")]
    #[doc = include_str!("../guides/functions-library.md")]
    mod functions_library {}
    #[doc = include_str!("../guides/getting-started.md")]
    mod getting_started {}
    #[cfg(feature = "http")]
    #[doc = include_str!("../guides/language-models.md")]
    mod language_models {}
    #[doc = include_str!("../guides/library.md")]
    mod library {}
    #[doc = include_str!("../guides/testing.md")]
    mod testing {}
    #[doc = include_str!("../guides/custom-tool.md")]
    mod custom_tool {}
    #[doc = include_str!("../guides/writing-a-node.md")]
    mod writing_a_node {}
    #[doc = include_str!("../README.md")]
    mod readme {}
}
