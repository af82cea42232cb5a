//! What `Python` and `Program` share: each replica of the node has a child process, which answers requests.
//!
//! ```text
//! items, and the states of their keys ──> process ──> new items, failed items, changed states
//! ```
//! The states stay here, in the `StageState`. A process that dies therefore loses nothing but one request.

mod exchange;
mod keeper;
mod source;
mod stage;
mod states;

use std::{collections::HashSet, sync::Arc, time::Duration};

use kailash_core::{
    Error, Kind, Result, Text,
    node::{
        Body, BuildContext, Context, Input, Inputs, Output, Role, Setup, Source, SourceFactory, Spec, Stage,
        StageFactory, StateSpec,
    },
};
use kailash_nodes_kit::{
    key::{KeyConfig, KeyReader},
    seconds::seconds,
};

pub use self::keeper::WatchCode;
pub(crate) use self::{
    exchange::{Answer, CodeTraits, Emitted, Fault, Launcher, NodeProcess, Request, Work, log_printed},
    states::KeyStates,
};
use self::{keeper::ProcessKeeper, source::ProcessSource, stage::ProcessStage};
use crate::script::time_limit;

/// The time limit of one item, unless the node sets another.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Declares a config struct that starts with the parameters of every node with a process. Serde cannot flatten them
/// into a config that refuses unknown fields.
macro_rules! process_config {
    ($(#[$meta:meta])* pub struct $name:ident { $($fields:tt)* }) => {
        #[derive(Debug, serde::Deserialize, schemars::JsonSchema)]
        $(#[$meta])*
        pub struct $name {
            /// The names of several inputs, in place of `data`. Items are handled as they arrive; `Fuse` joins them.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Data)]
            inputs: Option<Vec<kailash_core::Text>>,
            /// What has a state of its own: an expression such as `machine`, or a list of them. If omitted, all items
            /// share one state. Replicas need the same field in `partition_by`.
            #[serde(default)]
            key: Option<kailash_nodes_kit::key::KeyConfig>,
            /// The maximum number of keys. An item with a further key fails. Defaults to 1,000,000.
            #[serde(default)]
            max_keys: Option<usize>,
            /// The items per second of a source. If omitted, it is asked for the next item at once.
            #[serde(default)]
            fps: Option<f64>,
            /// The seconds after which the process counts as hung on an item, and is restarted. Defaults to 30. A source
            /// without `fps` may wait forever, unless this is set.
            #[serde(default)]
            timeout: Option<f64>,
            /// Environment variables. A value `env:NAME` or `file:PATH` refers to a secret.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Environment)]
            environment: std::collections::BTreeMap<kailash_core::Text, kailash_core::Text>,
            /// The node's `into`, which is no key of its config.
            #[serde(skip)]
            answer_field: Option<kailash_core::Text>,
            $($fields)*
        }

        impl $name {
            fn process_config(&self) -> $crate::process::ProcessConfig<'_> {
                $crate::process::ProcessConfig {
                    inputs: self.inputs.as_deref(),
                    key: self.key.as_ref(),
                    max_keys: self.max_keys,
                    fps: self.fps,
                    timeout: self.timeout,
                    answer_field: self.answer_field.as_ref(),
                }
            }
        }
    };
}
pub(crate) use process_config;

/// Returns the spec of a node type with a process.
pub(crate) fn spec(name: &'static str, summary: &'static str) -> Spec {
    // With `--isolate`, a second process around its own would gain nothing.
    Spec::new(name, "code", summary)
        .inputs([input("data")])
        .role("data", Role::Data)
        .outputs([Output::new("items", Kind::List, "The items that the code emits.").streaming()])
        .host_local()
        .streams_lists()
        .places_answer()
        .state(StateSpec::new(&[""]).by_key("key"))
        .seconds(&["timeout"])
}

fn input(name: &str) -> Input {
    Input::optional(
        name,
        Kind::List,
        "The items. Without a link, the node is a source. In a run, a value that is no list is one item.",
    )
    .streaming()
}

/// The parameters that [`process_config`] declares.
pub(crate) struct ProcessConfig<'c> {
    pub(crate) inputs: Option<&'c [Text]>,
    pub(crate) key: Option<&'c KeyConfig>,
    pub(crate) max_keys: Option<usize>,
    pub(crate) fps: Option<f64>,
    pub(crate) timeout: Option<f64>,
    pub(crate) answer_field: Option<&'c Text>,
}

impl ProcessConfig<'_> {
    /// Checks the parameters, and declares the inputs.
    pub(crate) fn configure(&self, setup: &mut Setup<'_>) -> Result<()> {
        let invalid = |key: &str, message: &str| Err(Error::invalid("config.invalid", message).at(key));
        time_limit(self.timeout, setup);
        KeyReader::new(self.key)?;
        if self.fps.is_some_and(|fps| !(1e-6..=1e6).contains(&fps)) {
            return invalid("fps", "`fps` must be above 0, and at most 1,000,000");
        }
        if setup.config.contains_key("data") {
            return invalid("data", "`data` is the input of the node, which only a link can set");
        }
        if let Some(field) = self.answer_field {
            let summary = format!("The items, each with its answer in `{field}`.");
            setup.ports.outputs = [Output::new("item", Kind::List, &summary).streaming()].into();
        }

        let Some(names) = self.inputs else { return Ok(()) };
        let mut seen = HashSet::new();
        let is_taken =
            |name: &Text| name.is_empty() || !seen.insert(name.clone()) || setup.config.contains_key(name);
        if names.is_empty() || names.iter().any(is_taken) {
            return invalid("inputs", "`inputs` must be distinct names that are no keys of the config");
        }
        setup.ports.inputs = names.iter().map(|name| input(name)).collect();
        Ok(())
    }

    /// Builds a body whose processes `launcher` starts. `max_timeout` is the host's limit for an item.
    pub(crate) fn body(
        &self,
        launcher: Arc<dyn Launcher>,
        max_timeout: Option<Duration>,
        cx: &BuildContext<'_>,
    ) -> Result<Body> {
        let requested = self.timeout.map(seconds).transpose()?;
        Ok(Body::stage(ProcessFactory(Arc::new(ProcessNode {
            launcher,
            id: cx.node.clone(),
            inputs: cx.inputs.to_vec(),
            answer_field: self.answer_field.cloned(),
            key: KeyReader::new(self.key)?,
            max_keys: self.max_keys.unwrap_or(1_000_000),
            frame_time: self.fps.map(|fps| seconds(1.0 / fps)).transpose()?,
            timeout: requested.unwrap_or(DEFAULT_TIMEOUT).min(max_timeout.unwrap_or(Duration::MAX)),
            may_wait: requested.is_none() && self.fps.is_none(),
            is_watched: cx.services.get::<WatchCode>().is_some(),
        }))))
    }
}

/// What the replicas of a node share.
struct ProcessNode {
    launcher: Arc<dyn Launcher>,
    id: Text,
    inputs: Vec<Text>,
    answer_field: Option<Text>,
    key: KeyReader,
    max_keys: usize,
    frame_time: Option<Duration>,
    timeout: Duration,
    /// Whether, as a source, it may take any time for an item.
    may_wait: bool,
    is_watched: bool,
}

#[derive(Clone)]
struct ProcessFactory(Arc<ProcessNode>);

impl StageFactory for ProcessFactory {
    fn open(&self, _: Inputs, _: &Context) -> Result<Box<dyn Stage>> {
        if self.0.frame_time.is_some() {
            return Err(Error::invalid("config.invalid", "`fps` paces a source, and this node has an input")
                .with_hint("remove it, and put a `Throttle` or a realtime link before the node"));
        }
        Ok(Box::new(ProcessStage::new(ProcessKeeper::new(&self.0, false))))
    }

    fn as_source(&self) -> Option<Arc<dyn SourceFactory>> {
        let node = Arc::clone(&self.0);
        Some(Arc::new(move |_: Inputs, _: &Context| {
            if node.answer_field.is_some() {
                return Err(Error::invalid(
                    "config.invalid",
                    "`into` adds to an item, and this node is a source",
                )
                .with_hint("remove it, or give the node a `from`"));
            }
            Ok(Box::new(ProcessSource::new(ProcessKeeper::new(&node, true))) as Box<dyn Source>)
        }))
    }

    fn is_keyed(&self) -> bool {
        !self.0.key.is_empty()
    }
}
