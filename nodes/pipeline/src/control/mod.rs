//! The `PipelineControl` node: the steps at the boundaries of a pipeline and of its blocks.
//!
//! ```text
//! start ─> stages ─> end
//! open_loop ─> ForEach[ stages ─> end_item ] ─> close_loop
//! open_try ─> try stages ─> catch ─> catch stages ─> finally ─> finally stages ─> close_try
//!     ^──────── retry ────────┘
//! open_call ─> stages of the other pipeline ─> end ─> close_call | close_composition
//! ```

mod boundary;
mod call;
mod for_each;
mod try_catch;

use std::sync::Arc;

use kailash_core::{
    Kind, Map, Result, Text, Value,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Output, Role, Setup, Spec},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::boundary::SchemaCheck;
pub(crate) use self::{
    call::CALL_SETTINGS,
    for_each::LOOP_SETTINGS,
    try_catch::{MAX_RETRIES, TRY_SETTINGS},
};
use crate::{
    OUTPUT,
    branches::ExpressionSetting,
    deadline::Deadline,
    halt::{Halt, skipped_record},
    ports, record,
    stage::{JsonObject, outputs},
    stage_runtime::{StageRuntime, StageSettings},
};

/// The field of a block's state with the `control` that follows a block that was not entered.
const NOT_ENTERED: &str = "not_entered";

/// The fields of a block's state that hold data. The others steer its steps, so they are never sealed.
const DATA_FIELDS: [&str; 3] = ["data", "default_result", "items"];

/// The work of a `PipelineControl` node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ControlStep {
    /// Checks the inputs of a pipeline and passes them on.
    Start,
    /// Selects the output of a pipeline and checks it.
    End,
    /// Computes the items of a `foreach`.
    OpenLoop,
    /// Selects the result for one item.
    EndItem,
    /// Builds the record of a `foreach`.
    CloseLoop,
    /// Starts an attempt of a `trycatch`.
    OpenTry,
    /// Retries the try stages, or decides whether the catch stages run.
    Catch,
    /// Starts the finally stages.
    Finally,
    /// Builds the record of a `trycatch`, or passes its error on.
    CloseTry,
    /// Computes the inputs of a subpipeline or composition.
    OpenCall,
    /// Builds the record of a `subpipeline`.
    CloseCall,
    /// Applies the `output_mapping` of a composition.
    CloseComposition,
}

impl ControlStep {
    /// Returns the names of the outputs that follow `output` and `control`.
    fn further_outputs(self) -> &'static [&'static str] {
        match self {
            Self::OpenLoop | Self::OpenTry | Self::OpenCall => &[ports::DEADLINE, ports::DATA],
            Self::CloseLoop => &[ports::SKIPPED, ports::ITERATIONS],
            Self::Catch => &[ports::TRIED, ports::RETRY],
            _ => &[],
        }
    }

    /// Returns the settings that the step reads from the stage's config, if it reads any.
    fn stage_settings(self) -> Option<&'static [&'static str]> {
        match self {
            Self::OpenLoop => Some(LOOP_SETTINGS),
            Self::OpenTry => Some(TRY_SETTINGS),
            Self::OpenCall => Some(CALL_SETTINGS),
            _ => None,
        }
    }
}

/// Runs a step at the start or the end of a FlowMason pipeline, or of one of its `foreach`, `trycatch` and
/// `subpipeline` stages. `kailash convert` writes such nodes.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PipelineControl {
    /// The work of the node.
    step: ControlStep,
    /// The id of the stage that opens a block. For `end` and `end_item`, the stage whose record is the result.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    stage: Option<Text>,
    /// For a step that opens a block, the `config` of the stage. For `start` and `end`, the JSON `schema` and whether it
    /// is `strict`.
    #[serde(default)]
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    settings: Map,
    /// The fixed values of `{{context.NAME}}`.
    #[serde(default)]
    #[schemars(with = "JsonObject")]
    #[schemars(transform = Role::Verbatim)]
    context: Map,
    /// The time limit of the block that the step opens, in milliseconds.
    #[serde(default)]
    timeout_ms: Option<u64>,
    /// Whether a failure becomes the output `control` instead of failing the node, as inside a `trycatch`.
    #[serde(default)]
    guarded: bool,
    #[serde(skip)]
    parsed: Arc<StageSettings>,
    #[serde(skip)]
    filter: Option<ExpressionSetting>,
    #[serde(skip)]
    schema: Option<Arc<SchemaCheck>>,
}

impl NodeType for PipelineControl {
    fn spec() -> Spec {
        Spec::new(
            "PipelineControl",
            "pipelines",
            "Starts or ends a FlowMason pipeline, or one of its blocks.",
        )
        .outputs([
            Output::new(OUTPUT, Kind::Any, "The result of the step."),
            Output::new(ports::CONTROL, Kind::Any, "Null, or the reason why the next stages do not run."),
        ])
        .open_inputs()
        .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let further = self.step.further_outputs().iter();
        let further = further.map(|name| Output::new(name, Kind::Any, "For the other nodes of the block."));
        setup.ports.outputs = setup.ports.outputs.iter().cloned().chain(further).collect();
        if let Some(known) = self.step.stage_settings() {
            self.parsed = Arc::new(StageSettings::parse(&self.settings, known, &mut setup.issues)?);
            setup.issues.extend(self.parsed.untracked_secret(&self.context));
        }
        match self.step {
            ControlStep::OpenLoop => {
                self.filter =
                    Some(ExpressionSetting::new("filter_expression", &self.parsed.literal, &self.settings)?);
            }
            ControlStep::Start | ControlStep::End => {
                setup.issues.extend(boundary::translation_warnings(&self.settings));
                self.schema = SchemaCheck::new(&self.settings, &mut setup.issues)?.map(Arc::new);
            }
            _ => {}
        }
        Ok(())
    }

    fn always_emits(&self, output: &str) -> bool {
        output != ports::RETRY
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let node = ControlNode {
            runtime: StageRuntime::new(cx, self.stage.as_ref(), &self.parsed, &self.context, self.guarded),
            settings: self.settings.clone(),
            timeout_ms: self.timeout_ms.filter(|limit| *limit > 0),
            filter: self.filter.clone(),
            schema: self.schema.clone(),
        };
        let step: fn(&ControlNode, &Inputs, &Context) -> Result<Outcome> = match self.step {
            ControlStep::Start => boundary::start,
            ControlStep::End => boundary::end,
            ControlStep::OpenLoop => |node, inputs, cx| node.open(inputs, cx, for_each::open),
            ControlStep::EndItem => for_each::end_item,
            ControlStep::CloseLoop => for_each::close,
            ControlStep::OpenTry => |node, inputs, cx| node.open(inputs, cx, try_catch::open),
            ControlStep::Catch => return Ok(try_catch::catch_body(node)),
            ControlStep::Finally => try_catch::finally,
            ControlStep::CloseTry => try_catch::close,
            ControlStep::OpenCall => |node, inputs, cx| node.open(inputs, cx, call::open),
            ControlStep::CloseCall => call::close,
            ControlStep::CloseComposition => call::close_composition,
        };
        Ok(Body::inline(move |inputs, cx| step(&node, &inputs, cx)))
    }
}

/// The parts of a `PipelineControl` node that its steps need.
struct ControlNode {
    runtime: StageRuntime,
    settings: Map,
    timeout_ms: Option<u64>,
    filter: Option<ExpressionSetting>,
    schema: Option<Arc<SchemaCheck>>,
}

/// What the first step of a block computes from the settings of its stage.
struct OpenedBlock {
    /// The values that the later steps need.
    state: Map,
    /// The value of the output `data`.
    data: Value,
    /// The time limit that the settings set.
    timeout_ms: Option<u64>,
}

impl ControlNode {
    /// Enters a block, or makes its stages skip their work. The output `output` is the state of the block.
    fn open(
        &self,
        inputs: &Inputs,
        cx: &Context,
        enter: fn(&Self, &Map, &Inputs) -> Result<OpenedBlock>,
    ) -> Result<Outcome> {
        let control = match self.runtime.reason_to_skip(inputs) {
            Some(control) => control,
            None => {
                let secrets = self.runtime.secrets(cx);
                match self
                    .runtime
                    .resolve(inputs, &secrets, cx)
                    .and_then(|settings| secrets.reporting(cx, || enter(self, &settings, inputs)))
                {
                    Ok(OpenedBlock { mut state, data, timeout_ms }) => {
                        for field in DATA_FIELDS {
                            if let Some(value) = state.get_cloned(field) {
                                state.insert(field, secrets.seal(value)?);
                            }
                        }
                        let own = timeout_ms.into_iter().chain(self.timeout_ms).min().map(Deadline::after);
                        let deadline =
                            Deadline::earlier(self.runtime.deadline(inputs), own).map(Deadline::to_value);
                        return Ok(outputs([
                            state.into(),
                            Value::Null,
                            deadline.into(),
                            secrets.seal(data)?,
                        ]));
                    }
                    Err(error) => self.runtime.catch(secrets.mask_error(error))?,
                }
            }
        };
        let state = record([(NOT_ENTERED, control)]);
        Ok(outputs([state.into(), Halt::Bypass.to_control()?, Value::Null, Value::list(Vec::new())]))
    }

    /// Returns the value of the input `name`, unless it is absent or null.
    fn input<'v>(&self, name: &str, inputs: &'v Inputs) -> Option<&'v Value> {
        self.runtime.layout.get(name, inputs)
    }

    /// Returns a field of the state of the block, or null.
    fn state(&self, field: &str, inputs: &Inputs) -> Value {
        self.input(ports::STATE, inputs).and_then(|state| state.get(field)).cloned().unwrap_or_default()
    }

    /// Returns the `control` that follows the block, if it was not entered.
    fn not_entered(&self, inputs: &Inputs) -> Option<Value> {
        self.input(ports::STATE, inputs)?.get(NOT_ENTERED).cloned()
    }

    /// Returns the halt of a preceding node.
    fn halt(&self, inputs: &Inputs) -> Result<Option<Halt>> {
        Halt::parse(self.runtime.layout.halt(inputs))
    }
}

/// Returns the outputs of a stage that has no record.
fn without_record(control: Value) -> Outcome {
    outputs([skipped_record(), control])
}
