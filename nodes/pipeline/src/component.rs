//! The contract of a leaf component: the work of one stage, without templates, skipping or control flow.

use std::sync::Arc;

use kailash_core::{
    Map, Result, Services, Value,
    node::{BoxFuture, Context, Effect},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::secrets::StageSecrets;

/// One of FlowMason's two pipeline formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PipelineDialect {
    /// Templates in `config`, and control flow.
    #[default]
    Studio,
    /// References in `inputs`, and six components.
    Edge,
}

/// A component that pipelines can name in `component_type`.
pub(crate) struct ComponentType {
    /// Its name and former names, spelled with `_`.
    pub(crate) names: &'static [&'static str],
    pub(crate) dialect: PipelineDialect,
    /// The names that it reads from `config`. Other names cause a warning and are never resolved.
    pub(crate) settings: &'static [&'static str],
    /// The time limit of a Studio stage without `timeout_ms`. `None` for work that cannot wait.
    pub(crate) timeout_ms: Option<u64>,
    /// The catalog node type that does the same, if any. A node policy that denies that type denies this component.
    pub(crate) counterpart: Option<&'static str>,
    /// Prepares a stage once, at validation. An error refuses the pipeline.
    pub(crate) prepare: fn(&StageSetup<'_>) -> Result<Arc<dyn Component>>,
}

/// What is known of a stage before it runs.
pub(crate) struct StageSetup<'a> {
    /// The settings without templates, which every call receives unchanged. In the edge dialect: all settings.
    pub(crate) literal: &'a Map,
    /// All settings as written, with their templates.
    pub(crate) written: &'a Map,
    /// The stage's `llm_settings`, or an empty map.
    #[cfg_attr(
        not(feature = "http"),
        expect(dead_code, reason = "only the components that call servers use it")
    )]
    pub(crate) llm_settings: &'a Map,
}

/// A prepared stage. Concurrent runs share it.
pub(crate) trait Component: Send + Sync {
    /// Returns the side effects of a call.
    fn effect(&self) -> Effect {
        Effect::Pure
    }

    /// Returns the code of the stage, once for each plan.
    fn work(self: Arc<Self>, services: &Services) -> Result<ComponentWork>;
}

/// The arguments of one execution of a stage.
pub(crate) struct ComponentCall {
    /// Studio: the settings with their templates resolved, but not coerced. Edge: `config` as written.
    pub(crate) settings: Map,
    /// Edge: the resolved `inputs`, or the pipeline's inputs if none resolves. Studio: the variables of the enclosing
    /// loops, if the stage reads them.
    pub(crate) inputs: Map,
    /// The secrets that the settings and inputs may contain.
    pub(crate) secrets: StageSecrets,
}

type SyncWork = Box<dyn Fn(ComponentCall, &Context) -> Result<Value> + Send + Sync>;
type AsyncWork = Box<dyn Fn(ComponentCall, Context) -> BoxFuture<'static, Result<Value>> + Send + Sync>;

/// The code of a stage, which returns the stage's output record.
///
/// A `trycatch` reports an error by FlowMason's type names. Codes that start with `pipeline.template` or
/// `pipeline.setting` are a `MappingExecutionError`, `node.timeout` and `http.timeout` are a `TimeoutExecutionError`, and all
/// others are a `ComponentExecutionError`.
pub(crate) enum ComponentWork {
    /// Short work without I/O, which runs on the dispatcher.
    Inline(SyncWork),
    /// Work without I/O that may take long.
    Compute(SyncWork),
    /// Work that waits.
    #[cfg_attr(
        not(feature = "http"),
        expect(dead_code, reason = "only the components that call servers use it")
    )]
    Future(AsyncWork),
}
