//! [`Saga`]: writes the document of a `SagaCoordinator` from Rust functions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Map, RegisteredType, Registry, Result, Text, Value, Workflow, WorkflowBuilder,
    locks::MutexExt,
    node::Ports,
    validate::{Issue, Issues, Nesting},
    value,
    workflow::{InputDraft, InputType},
};

use super::{
    IntoSagaAction, SagaAction, catalog,
    saga_action::{ActionCode, millis},
};

/// The id of the only node of the workflow.
const NODE: &str = "saga";

/// The input at which a function takes its whole argument.
const ITEM: &str = "item";

/// A workflow of steps that are compensated in reverse order when a later one fails, or when the run is cancelled.
///
/// The argument of a function says what it receives:
///
/// - A struct that an earlier action returns arrives whole. For a compensation, its own action counts as earlier.
/// - In any other struct, a field with the name of an earlier step is the result of that step. The other fields are
///   the declared inputs of the workflow.
/// - An argument that is not a struct is the result of the step before, and in the first action the input `item`.
///
/// The result of each step is the declared output of that name.
///
/// ```
/// use kailash::{NodeResult, Params, Saga};
///
/// #[kailash::data]
/// struct Order {
///     seats: u32,
/// }
///
/// #[kailash::data]
/// struct Hold {
///     cents: u32,
/// }
///
/// async fn hold(order: Order) -> Hold {
///     Hold { cents: order.seats * 900 }
/// }
///
/// async fn free(_hold: Hold) {}
///
/// async fn bill(hold: Hold) -> NodeResult<u32> {
///     if hold.cents > 5000 { Err("the card is declined".into()) } else { Ok(hold.cents) }
/// }
///
/// let booking = Saga::new("booking").step("hold", hold, free).action("bill", bill).build()?;
///
/// let runtime = kailash::runtime()?;
/// let (results, _) = runtime.execute(&booking, Params::from_inputs(Order { seats: 2 }))?;
/// assert_eq!(results.read::<u32>("bill")?, 1800);
///
/// let declined = runtime.execute(&booking, Params::from_inputs(Order { seats: 9 })).unwrap_err();
/// assert!(declined.to_string().ends_with("compensated: hold"));
/// # Ok::<(), kailash::Error>(())
/// ```
#[must_use]
pub struct Saga {
    builder: WorkflowBuilder,
    registry: Registry,
    /// The steps as a document has them.
    steps: Vec<Value>,
    results: Vec<StepResult>,
    inputs: BTreeSet<Text>,
    /// Mistakes that the document cannot hold. They are reported with those of validation.
    issues: Vec<Issue>,
}

/// What later steps can know about the result of a step.
struct StepResult {
    step: Text,
    /// `STEP.OUTPUT`, or `STEP` for a map of all outputs.
    source: Text,
    node_type: Arc<RegisteredType>,
}

impl Saga {
    /// Creates a saga without steps, called `name`, that can use the built-in node types.
    pub fn new(name: impl Into<Text>) -> Self {
        Self::with_registry(name, catalog())
    }

    /// Like [`Saga::new`], with the node types of `registry`, which must include the built-in ones.
    pub fn with_registry(name: impl Into<Text>, registry: Registry) -> Self {
        Self {
            builder: WorkflowBuilder::new(name),
            registry,
            steps: Vec::new(),
            results: Vec::new(),
            inputs: BTreeSet::new(),
            issues: Vec::new(),
        }
    }

    /// Adds the step `id`, with the `compensation` that undoes its `action`.
    ///
    /// The functions become the node types `SAGA.ID` and `SAGA.ID.undo`. A worker, or a process that resumes a run, gets
    /// them from the workflow with [`Registry::add_types_of`].
    pub fn step<A, C>(
        self,
        id: &str,
        action: impl IntoSagaAction<A>,
        compensation: impl IntoSagaAction<C>,
    ) -> Self {
        self.with_step(id, action.into_action(), Some(compensation.into_action()))
    }

    /// Adds the step `id` without a compensation, so that its effect stays.
    pub fn action<A>(self, id: &str, action: impl IntoSagaAction<A>) -> Self {
        self.with_step(id, action.into_action(), None)
    }

    /// Adds the step `signal`, whose result is the value of that signal. It fails if none arrives within `timeout`.
    pub fn wait_for(self, signal: &str, timeout: Duration) -> Self {
        let config = value!({"signal_name": signal, "timeout_s": timeout.as_secs_f64()});
        self.action(signal, SagaAction::node("SignalWait", config))
    }

    /// Compensates and fails a run that has not ended `limit` after its start, as `timeout_ms` of a document does.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.builder.document_mut().timeout_ms = Some(millis(limit));
        self
    }

    /// Validates the saga, and returns a workflow with one `SagaCoordinator`, whose id is `saga`.
    ///
    /// # Errors
    /// All problems that were found.
    pub fn build(self) -> Result<Workflow, Issues> {
        let Self { mut builder, registry, steps, results, inputs, mut issues } = self;
        builder.add_node("SagaCoordinator", NODE, value!({"steps": steps}));
        for name in &inputs {
            builder.input(InputDraft::new(name.clone(), InputType::Any, NODE, name.clone()));
        }

        for StepResult { step, source, .. } in results {
            if inputs.contains(&step) {
                let message =
                    format!("`{step}` names a step, and an input that is read before that step has run");
                issues.push(Issue::error("saga.origin", message).hint("rename the step or the field"));
            }
            builder.output(step, format!("{NODE}.completed.{source}"));
        }

        if issues.is_empty() { builder.build(&registry) } else { Err(Issues(issues)) }
    }

    fn with_step(mut self, id: &str, action: SagaAction, compensation: Option<SagaAction>) -> Self {
        if let Err(issues) = self.add_step(id, action, compensation) {
            let in_step =
                |issue: Issue| Issue { message: format!("step `{id}`: {}", issue.message), ..issue };
            self.issues.extend(issues.into_iter().map(in_step));
        }
        self
    }

    fn add_step(
        &mut self,
        id: &str,
        action: SagaAction,
        compensation: Option<SagaAction>,
    ) -> Result<(), Vec<Issue>> {
        let function_name = format!("{}.{id}", self.builder.document().name);
        let mut step = Map::new();
        step.insert("id", id);

        let (action, node_type, ports) = self.write_action(action, &function_name)?;
        step.insert("action", action);
        let source = match result_output(&node_type, &ports) {
            Some(output) => format!("{id}.{output}").into(),
            None => id.into(),
        };
        self.results.push(StepResult { step: id.into(), source, node_type });

        if let Some(compensation) = compensation {
            let (compensation, ..) = self.write_action(compensation, &format!("{function_name}.undo"))?;
            step.insert("compensation", compensation);
        }
        self.steps.push(step.into());
        Ok(())
    }

    /// Returns an action as a document has it, with its type and its ports.
    fn write_action(
        &mut self,
        action: SagaAction,
        function_name: &str,
    ) -> Result<(Map, Arc<RegisteredType>, Ports), Vec<Issue>> {
        let SagaAction { code, config, sources, options: mut written } = action;
        let node_type =
            self.node_type(code, function_name).map_err(|error| vec![Issue::from_error(&error)])?;
        let mut config = match config {
            Value::Null => Map::new(),
            config => config.into_map().map_err(|other| {
                vec![Issue::error(
                    "config.invalid",
                    format!("the config must be a map, not {}", other.kind()),
                )]
            })?,
        };

        let whole = self.results.iter().rfind(|result| node_type.takes_fields_of(&result.node_type));
        let whole =
            whole.filter(|_| sources.is_empty() && config.is_empty()).map(|result| result.source.clone());
        if whole.is_some() {
            config.insert("as_item", true);
        }
        let configured = node_type.configure(&config, &self.registry, &Nesting::default())?;

        let is_function = node_type.spec().category == "function";
        let mut inputs: BTreeMap<Text, Text> = BTreeMap::new();
        for (input, value) in configured.ports.inputs.iter().zip(&configured.inputs) {
            let name = &input.name;
            let is_open = value.is_none() && !sources.contains_key(name) && (is_function || input.required);
            if !is_open {
                continue;
            }

            let takes_previous = is_function && name == ITEM && !node_type.has_item_form();
            let previous = self.results.last().filter(|_| takes_previous).map(|result| result.source.clone());
            let source = whole.clone().or(previous).unwrap_or_else(|| self.source_of(name));
            inputs.insert(name.clone(), source);
        }
        for (name, source) in sources {
            inputs.insert(name, self.source_of(&source));
        }

        written.insert("type", node_type.spec().name);
        written.insert("config", config);
        written.insert(
            "inputs",
            inputs.into_iter().map(|(name, source)| (name, source.into())).collect::<Map>(),
        );
        Ok((written, node_type, configured.ports))
    }

    fn node_type(&mut self, code: ActionCode, function_name: &str) -> Result<Arc<RegisteredType>> {
        let name = match code {
            ActionCode::NodeType(name) => name,
            ActionCode::Function(register) => {
                register(&mut self.registry, intern(function_name))?;
                function_name.into()
            }
        };
        self.registry.get(&name).cloned()
    }

    /// Returns the source for `name`: the result of the earlier step of that name, or else an input of the saga.
    fn source_of(&mut self, name: &Text) -> Text {
        if let Some(result) = self.results.iter().find(|result| result.step == *name) {
            return result.source.clone();
        }
        self.inputs.insert(name.clone());
        format!("inputs.{name}").into()
    }
}

/// Returns the output that is the result of an action, unless the map of all its outputs is.
fn result_output<'p>(node_type: &RegisteredType, ports: &'p Ports) -> Option<&'p Text> {
    let output = if node_type.spec().name == "SignalWait" {
        ports.output("signal_data")
    } else {
        ports.default_output()
    };
    Some(&ports.outputs[output?].name)
}

/// Returns `name` as static text, which a node type needs. Each name is leaked only once.
fn intern(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.locked();
    if let Some(known) = names.get(name) {
        return known;
    }

    let leaked: &'static str = name.to_owned().leak();
    names.insert(leaked);
    leaked
}
