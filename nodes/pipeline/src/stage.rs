//! The `PipelineStage` node: runs one component of a pipeline.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Output, Outputs, Role, Setup, Spec},
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    OUTPUT, branches,
    component::{Component, ComponentCall, ComponentWork, PipelineDialect, StageSetup},
    deadline::Deadline,
    halt::{Halt, skipped_record},
    lookup::find_component,
    ports,
    secrets::StageSecrets,
    stage_runtime::{StageRuntime, StageSettings},
    template::find_dotted,
};

/// The type of a map in the JSON Schema of a config.
pub(crate) type JsonObject = serde_json::Map<String, serde_json::Value>;

/// Runs one stage of a FlowMason pipeline. `kailash convert` writes such nodes.
///
/// Templates read the inputs `input` (the inputs of the pipeline) and `upstream:STAGE` (the `output` of another stage).
/// The stage does not run if an input `after:N` (the `control` of another node) is not null, or if an input `skip:N`
/// lists it.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PipelineStage {
    /// The `component_type` of the stage, such as `json_transform`, `generator` or `router`.
    #[schemars(transform = Role::Data)]
    component: Text,
    /// The dialect of the pipeline, which determines the settings and the output of the component.
    #[serde(default)]
    dialect: PipelineDialect,
    /// The id of the stage in its pipeline. Defaults to the id of the node.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    stage: Option<Text>,
    /// The `config` and the `input_mapping` of the stage, with their templates.
    #[serde(default)]
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    settings: Map,
    /// The `inputs` of a stage in the edge dialect: `$inputs.PATH`, `$STAGE.PATH` or a literal value for each name.
    #[serde(default)]
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    inputs: Map,
    /// The provider, the model and the sampling settings of a stage that calls a language model. It also
    /// takes `num_ctx`, `think`, `keep_alive`, `n_ctx`, `n_threads` and `n_gpu_layers`. In the edge dialect,
    /// the first three go into `config`.
    #[serde(default)]
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    llm_settings: Map,
    /// The fixed values of `{{context.NAME}}`.
    #[serde(default)]
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    context: Map,
    /// The time limit in milliseconds. Defaults to that of the component.
    #[serde(default)]
    timeout_ms: Option<u64>,
    /// Whether a failure becomes the output `control` instead of failing the node, as inside a `trycatch`.
    #[serde(default)]
    guarded: bool,
    #[serde(skip)]
    prepared: Option<(Arc<dyn Component>, Arc<StageSettings>)>,
}

impl PipelineStage {
    /// Returns the URL of the stage's request, unless a template chooses its host.
    fn fixed_request_url(&self) -> Option<&str> {
        if !matches!(self.component.as_str(), "http_request" | "http-request") {
            return None;
        }
        let url = self.settings.get("url")?.as_str()?;
        let has_fixed_host = !url::Url::parse(url.trim()).ok()?.host_str()?.contains("{{");
        has_fixed_host.then_some(url)
    }
}

impl NodeType for PipelineStage {
    fn spec() -> Spec {
        Spec::new("PipelineStage", "pipelines", "Runs one stage of a FlowMason pipeline.")
            .outputs([
                Output::new(OUTPUT, Kind::Any, "The record of the component, or `{skipped, reason}`."),
                Output::new(ports::CONTROL, Kind::Any, "Null, or the reason why the next stages do not run."),
            ])
            .open_inputs()
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let component =
            find_component(&self.component, self.dialect).map_err(|error| error.at("component"))?;
        if let Some(url) = self.fixed_request_url() {
            setup.check_access("settings", Role::Url, url);
        }
        if let Some(counterpart) = component.counterpart {
            check_allowed(counterpart, setup);
        }
        let mut settings = StageSettings::parse(&self.settings, component.settings, &mut setup.issues)?;
        if self.dialect == PipelineDialect::Edge {
            // Its components resolve the templates themselves, against the inputs of the stage.
            settings = StageSettings { literal: self.settings.clone(), ..StageSettings::default() };
        }
        setup.issues.extend(settings.untracked_secret(&self.context));
        let stage = StageSetup {
            literal: &settings.literal,
            written: &self.settings,
            llm_settings: &self.llm_settings,
        };
        let prepared = (component.prepare)(&stage)?;
        setup.effect = prepared.effect();
        if branches::decides(&self.component) {
            let skip = Output::new(ports::SKIP, Kind::List, "The ids of the stages that do not run.");
            setup.ports.outputs = setup.ports.outputs.iter().cloned().chain([skip]).collect();
        }
        self.timeout_ms = self.timeout_ms.filter(|limit| *limit > 0).or(component.timeout_ms);
        self.prepared = Some((prepared, Arc::new(settings)));
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (component, settings) =
            self.prepared.as_ref().ok_or_else(|| Error::internal("a stage was not configured"))?;
        let adapter = StageAdapter {
            runtime: StageRuntime::new(cx, self.stage.as_ref(), settings, &self.context, self.guarded),
            edge_inputs: (self.dialect == PipelineDialect::Edge).then(|| self.inputs.clone()),
            timeout_ms: self.timeout_ms,
            decides: branches::decides(&self.component),
            returns: self.component == branches::RETURN,
        };
        Ok(match Arc::clone(component).work(cx.services)? {
            ComponentWork::Inline(work) => Body::inline(move |inputs, cx| adapter.run(&inputs, cx, &*work)),
            ComponentWork::Compute(work) => Body::compute(move |inputs, cx| adapter.run(&inputs, cx, &*work)),
            ComponentWork::Future(work) => {
                let shared = Arc::new((adapter, work));
                Body::future(move |inputs, cx| {
                    let shared = Arc::clone(&shared);
                    async move {
                        let (adapter, work) = &*shared;
                        if let Some(control) = adapter.runtime.reason_to_skip(&inputs) {
                            return Ok(adapter.skipped(control));
                        }
                        let secrets = adapter.runtime.secrets(&cx);
                        let result = match adapter.start(&inputs, &secrets, &cx) {
                            Ok((call, Some(deadline))) => {
                                tokio::time::timeout(deadline.remaining(), work(call, cx))
                                    .await
                                    .unwrap_or_else(|_| Err(deadline.error()))
                            }
                            Ok((call, None)) => work(call, cx).await,
                            Err(error) => Err(error),
                        };
                        // A server may repeat what it has received.
                        adapter.finish(result.map(|record| secrets.mask(record)), &secrets)
                    }
                })
            }
        })
    }
}

/// Reports it if the node policy forbids the node type that does the same as the component.
fn check_allowed(counterpart: &str, setup: &mut Setup<'_>) {
    let Ok(registered) = setup.registry.get(counterpart) else { return };
    let issues = registered.configure(&Map::new(), setup.registry, &setup.nesting).err().unwrap_or_default();
    let denials = issues.into_iter().filter(|issue: &Issue| issue.code == "policy.type");
    setup.issues.extend(denials.map(|issue| issue.at("config.component")));
}

/// Converts the inputs of the node to a call of the component, and its result to outputs.
struct StageAdapter {
    runtime: StageRuntime,
    edge_inputs: Option<Map>,
    timeout_ms: Option<u64>,
    decides: bool,
    returns: bool,
}

impl StageAdapter {
    fn run(
        &self,
        inputs: &Inputs,
        cx: &Context,
        work: &dyn Fn(ComponentCall, &Context) -> Result<Value>,
    ) -> Result<Outcome> {
        if let Some(control) = self.runtime.reason_to_skip(inputs) {
            return Ok(self.skipped(control));
        }
        let secrets = self.runtime.secrets(cx);
        let result = self.start(inputs, &secrets, cx).and_then(|(call, deadline)| {
            let record = secrets.reporting(cx, || work(call, cx))?;
            // Budgets bound synchronous work. It cannot be interrupted, so a late result is discarded.
            deadline.filter(|deadline| deadline.has_passed()).map_or(Ok(record), |passed| Err(passed.error()))
        });
        self.finish(result, &secrets)
    }

    fn start(
        &self,
        inputs: &Inputs,
        secrets: &StageSecrets,
        cx: &Context,
    ) -> Result<(ComponentCall, Option<Deadline>)> {
        let enclosing = self.runtime.deadline(inputs);
        if let Some(passed) = enclosing.filter(|deadline| deadline.has_passed()) {
            return Err(passed.error());
        }
        let values = match &self.edge_inputs {
            Some(written) => self.resolve_edge_inputs(written, inputs),
            None => self.runtime.loop_variables(inputs),
        };
        let call = ComponentCall {
            settings: self.runtime.resolve(inputs, secrets, cx)?,
            inputs: secrets.unseal(values.into())?.into_map().unwrap_or_default(),
            secrets: secrets.clone(),
        };
        Ok((call, Deadline::earlier(enclosing, self.timeout_ms.map(Deadline::after))))
    }

    /// Resolves `$inputs.a.b` and `$stage.a.b`. A reference to a stage that does not run earlier is left out.
    fn resolve_edge_inputs(&self, written: &Map, inputs: &Inputs) -> Map {
        let resolve = |source: &Value| {
            let Some((root, path)) = split_reference(source) else { return Some(source.clone()) };
            if root == EDGE_INPUTS {
                let all = self.runtime.input(inputs);
                return Some(if path.is_empty() { all } else { find_dotted(&all, path) });
            }
            // As in FlowMason, a path ends at the first value that is not a map.
            let descend = |value: Value, key: &str| match value.as_map() {
                Some(map) => map.get_cloned(key).unwrap_or_default(),
                None => value,
            };
            Some(path.split_terminator('.').fold(self.runtime.upstream(root, inputs)?, descend))
        };
        let resolved: Map =
            written.iter().filter_map(|(name, source)| Some((name.clone(), resolve(source)?))).collect();
        if resolved.is_empty() { self.runtime.input(inputs).into_map().unwrap_or_default() } else { resolved }
    }

    fn finish(&self, result: Result<Value>, secrets: &StageSecrets) -> Result<Outcome> {
        let record = match result {
            Ok(record) => record,
            Err(error) => return Ok(self.skipped(self.runtime.catch(secrets.mask_error(error))?)),
        };
        if self.decides {
            let mut record = record.into_map().unwrap_or_default();
            let skip = record.remove(branches::DIRECTIVE).unwrap_or_default();
            return Ok(outputs([secrets.seal(record.into())?, Value::Null, skip]));
        }
        let record = secrets.seal(record)?;
        let control = match self.returns.then(|| branches::returned_value(&record)).flatten() {
            Some(value) => Halt::Return { value }.to_control()?,
            None => Value::Null,
        };
        Ok(outputs([record, control]))
    }

    fn skipped(&self, control: Value) -> Outcome {
        if self.decides {
            return outputs([skipped_record(), control, Value::list(Vec::new())]);
        }
        outputs([skipped_record(), control])
    }
}

/// The root of a reference to the pipeline's inputs in the edge dialect.
pub(crate) const EDGE_INPUTS: &str = "inputs";

/// Splits a reference of the edge dialect, `$ROOT.PATH`, into its root and its path.
pub(crate) fn split_reference(source: &Value) -> Option<(&str, &str)> {
    let reference = source.as_str()?.strip_prefix('$')?;
    Some(reference.split_once('.').unwrap_or((reference, "")))
}

/// Returns the outcome in which the first outputs have `values`.
pub(crate) fn outputs<const N: usize>(values: [Value; N]) -> Outcome {
    values.into_iter().map(Some).collect::<Outputs>().into()
}
