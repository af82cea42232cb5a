//! `WebAssembly`: calls a module in the sandbox, with a fresh instance for each value.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use kailash_core::{
    Error, ErrorKind, Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Outcome, Output, Outputs, Role, Setup,
        Spec, Stage, StateSetting, StateSpec, StreamAdapter,
    },
    ports,
};
use kailash_functions::{FunctionSpec, Grants};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    loader::{ModuleLoader, ModuleSource, item_error},
    stage::{KeyedStage, KeyedStateSettings},
};

/// Calls a WebAssembly module or component, which can reach only what the config grants. Set exactly one of `module`,
/// `wat`, `base64` and `artifact`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WebAssembly {
    /// The path of a `.wasm` or `.wat` file on the machine that runs the node.
    #[schemars(transform = Role::ReadFile)]
    module: Option<String>,
    /// The module as WebAssembly text.
    #[schemars(transform = Role::Code)]
    wat: Option<String>,
    /// The binary module in Base64.
    #[schemars(transform = Role::Data)]
    base64: Option<String>,
    /// The hash of an artifact of the host that holds the module. A host that lacks it fetches it from its
    /// cluster. Workers and `kailash run` have no artifacts.
    #[schemars(transform = Role::Data)]
    artifact: Option<String>,
    /// The most memory of one call, in MiB.
    #[serde(default = "default_memory_mb")]
    memory_mb: u32,
    /// The longest duration of one call, in seconds. If the config sets it, a call of a run also waits at most this
    /// long and 3 s more for the compilation.
    #[serde(default = "default_timeout_seconds")]
    timeout_seconds: f64,
    #[serde(skip)]
    has_own_timeout: bool,
    /// The most fuel of one call; an instruction uses about one unit. Unlimited if omitted.
    fuel: Option<u64>,
    /// The largest result, in KiB.
    #[serde(default = "default_max_output_kb")]
    max_output_kb: u32,
    /// The most concurrent calls of this node in one process. Further calls wait. So do calls while the
    /// sandbox is full.
    #[serde(default = "default_max_concurrent")]
    max_concurrent: u32,
    /// The only environment values that the module can read. A value `env:NAME` or `file:PATH` refers to a secret.
    #[serde(default)]
    #[schemars(transform = Role::Environment)]
    environment: BTreeMap<Text, Text>,
    /// The folders, hosts, clock and randomness that the module may use, within the node policy.
    #[serde(default)]
    grants: Grants,
    /// Whether a repeated call is harmless, although the module has hosts or writable folders.
    #[serde(default)]
    idempotent: bool,
    /// Gives the module a state for each key. `data` and `result` are then lists or streams of items.
    /// `key` is the field or dot path that selects the state; without it, all items share one. With
    /// `replicas`, set `partition_by` to the same path. An item fails if all states together would exceed
    /// `max_keys` (default 1,000,000) or `max_mb` (default 256).
    state: Option<KeyedStateSettings>,
}

fn default_memory_mb() -> u32 {
    FunctionSpec::default().memory_mb
}

fn default_timeout_seconds() -> f64 {
    FunctionSpec::default().timeout_seconds
}

fn default_max_output_kb() -> u32 {
    FunctionSpec::default().max_output_kb
}

fn default_max_concurrent() -> u32 {
    FunctionSpec::default().max_concurrent
}

const DATA: &str =
    "The input of the module: any JSON value, or bytes for a module with the interface for bytes.";
const RESULT: &str = "The output of the module.";

/// The most characters of a node's id in the function's id, which has at most 128 bytes.
const MAX_ID_CHARS: usize = 32;

impl WebAssembly {
    fn source(&self) -> Result<ModuleSource> {
        match (&self.module, &self.wat, &self.base64, &self.artifact) {
            (Some(path), None, None, None) => Ok(ModuleSource::File(path.clone())),
            (None, Some(text), None, None) => Ok(ModuleSource::Inline(text.as_bytes().into())),
            (None, None, Some(text), None) => {
                let code =
                    STANDARD.decode(text.split_ascii_whitespace().collect::<String>()).map_err(|error| {
                        Error::invalid("wasm.source", format!("`base64` is not valid Base64: {error}"))
                            .at("base64")
                            .with_hint("use the output of `base64 function.wasm`")
                    })?;
                Ok(ModuleSource::Inline(code.into()))
            }
            (None, None, None, Some(hash)) => {
                hash.parse().map(ModuleSource::Artifact).map_err(|error: Error| error.at("artifact"))
            }
            _ => Err(Error::invalid(
                "wasm.source",
                "set exactly one of `module`, `wat`, `base64` and `artifact`",
            )
            .with_hint("module: function.wasm")),
        }
    }

    fn function_spec(&self, node: &str) -> FunctionSpec {
        let id: String = node.chars().filter(|c| !c.is_control()).take(MAX_ID_CHARS).collect();
        let mut spec = FunctionSpec::new(id);
        spec.memory_mb = self.memory_mb;
        spec.timeout_seconds = self.timeout_seconds;
        spec.fuel = self.fuel;
        spec.max_output_kb = self.max_output_kb;
        spec.max_concurrent = self.max_concurrent;
        spec.environment = self.environment.clone();
        spec.grants = self.grants.clone();
        spec
    }

    /// The grants decide the effect, because the sandbox allows nothing else.
    fn effect(&self) -> Effect {
        let changes =
            !self.grants.hosts.is_empty() || self.grants.folders.iter().any(|folder| folder.writable);
        if changes && !self.idempotent {
            Effect::Effectful
        } else if self.grants == Grants::default() {
            Effect::Pure
        } else {
            Effect::Idempotent
        }
    }
}

ports! {
    inputs In {
        DATA as Data: optional(Kind::Any, DATA).streaming(),
    }
    outputs Out {
        RESULT: new(Kind::Any, RESULT).streaming(),
    }
}

impl NodeType for WebAssembly {
    fn spec() -> Spec {
        Spec::new("WebAssembly", "code", "Calls a WebAssembly module in a sandbox, with limits and grants.")
            .ports(In)
            .ports(Out)
            .state(StateSpec::new(&[""]).shaped_by([StateSetting::Mode("state")]))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.has_own_timeout = setup.config.contains_key("timeout_seconds");
        self.source()?;
        self.function_spec("WebAssembly").validate()?;
        setup.effect = self.effect();
        if let Some(state) = &self.state {
            state.validate()?;
            setup.ports.inputs = [Input::required("data", Kind::List, "The items.").streaming()].into();
            setup.ports.outputs =
                [Output::new("result", Kind::List, "The output for each item.").streaming()].into();
        }
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let loader =
            ModuleLoader::new(self.source()?, self.function_spec(cx.node), self.has_own_timeout, cx)?;
        let for_warmup = Arc::clone(&loader);
        let body = match self.state.clone() {
            None => Body::future(move |inputs, cx| call_once(Arc::clone(&loader), inputs, cx))
                .with_stream_adapter(StreamAdapter::PerItem),
            Some(settings) => keyed_body(loader, settings),
        };
        Ok(body.blocking().with_long_warmup(format!("the module of `{}`", cx.node), move |cx| {
            let loader = Arc::clone(&for_warmup);
            async move { loader.warm_up(&cx).await }
        }))
    }
}

async fn call_once(loader: Arc<ModuleLoader>, mut inputs: Inputs, cx: Context) -> Result<Outcome> {
    let function = loader.load(&cx).await.map_err(|error| load_error(error, &cx))?;
    match loader.call(&function, &inputs.take(In::DATA).unwrap_or_default(), None, &cx).await {
        Ok(result) => Ok(Outcome::Done(Outputs::one(result))),
        Err(error) if cx.stream().is_some() => Err(item_error(error)),
        Err(error) => Err(error),
    }
}

/// A missing module is not the fault of an item. Behind a durable link the items wait for it, instead of being dropped.
fn load_error(error: Error, cx: &Context) -> Error {
    if !cx.is_behind_durable_link() || error.kind() == ErrorKind::Cancelled {
        return error;
    }
    Error::new(
        ErrorKind::Unavailable,
        "wasm.unavailable",
        format!("cannot load the module: {}", error.message()),
    )
    .with_hint("provide a valid module; the items wait in the durable link")
    .with_source(error)
}

fn keyed_body(loader: Arc<ModuleLoader>, settings: KeyedStateSettings) -> Body {
    let open = Arc::new(move || KeyedStage::new(&loader, &settings));
    let for_lists = Arc::clone(&open);
    Body::future(move |mut inputs: Inputs, cx: Context| {
        let stage = for_lists();
        async move {
            Ok(Outcome::Done(Outputs::one(Value::list(stage.call_each(inputs.list(In::DATA)?, &cx).await?))))
        }
    })
    .with_stage(move |_: Inputs, _: &Context| -> Result<Box<dyn Stage>> { Ok(Box::new(open())) })
}
