//! The inputs that a node computes before each call, and the item that it keeps beside its answer.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use super::{ExpandedConfig, ITEM, value::ComputedValue};
use crate::{
    Error, Kind, Map, NodeConfig, Result, Size, Text, Value,
    data_warnings::reporting,
    expr::{EvaluationTime, Expr, MemoryCeiling, Variable},
    node::{Context, Effect, Input, Inputs, Output, Outputs},
    validate::Issue,
};

/// The field that holds an item which is not a map.
const VALUE_FIELD: &str = "value";

/// What arrives at a node from outside its config.
#[derive(Debug, Default)]
pub(crate) struct IncomingNames<'d> {
    /// Whether a connection leaves its input out.
    pub(crate) has_unnamed: bool,
    /// The inputs that connections, declared inputs and an enclosing node name.
    pub(crate) named: Vec<&'d str>,
}

/// The work around the body of a node with computed inputs or with `into`.
#[derive(Debug)]
pub(crate) struct ComputedInputs {
    pub(super) targets: Vec<ComputedInput>,
    /// The input that receives the item, if the node works on items.
    pub(crate) item: Option<usize>,
    /// The other inputs that the tags read, by name.
    named: Vec<(Text, usize)>,
    /// Those of them that exist only for the tags.
    pub(crate) variables: Vec<Variable>,
    pub(super) answer: Option<Answer>,
    /// The number of inputs that the body takes, unless it takes any.
    pub(super) body_inputs: Option<usize>,
}

/// An input with its computed value.
#[derive(Debug)]
pub(super) struct ComputedInput {
    pub(super) index: usize,
    /// The port as the node type declares it.
    port: Input,
    value: ComputedValue,
}

/// Where the outputs of the body go in the item.
#[derive(Debug)]
pub(super) struct Answer {
    field: Text,
    /// The outputs of the body.
    pub(super) outputs: Arc<[Output]>,
    /// The one that is the answer. Without one, the answer is a map of all.
    default: Option<usize>,
}

impl ComputedInputs {
    /// Adds the computed inputs of `expanded`, and `into`, to the `config` that its constants have yielded.
    ///
    /// # Errors
    /// An input that cannot be computed.
    pub(crate) fn attach(
        config: &mut NodeConfig,
        expanded: ExpandedConfig,
        into: Option<&Text>,
        incoming: &IncomingNames<'_>,
    ) -> Result<(), Issue> {
        let ExpandedConfig { constants, mut computed } = expanded;
        config.constants = Some(Arc::new(constants));
        if computed.is_empty() && into.is_none() {
            return Ok(());
        }
        let mut read: BTreeMap<Text, bool> = BTreeMap::new();
        for (name, value) in &computed {
            for expression in value.expressions() {
                config.reads_time |= expression.reads_time();
                config.warnings.extend(expression.warnings(name).map(Issue::in_config));
                for variable in expression.variables() {
                    *read.entry(variable.name.clone()).or_default() |= variable.required;
                }
            }
        }
        if let Some(fields) = config.node.poll_fields() {
            check_poll(read.keys(), fields, into)?;
            read.clear();
        }

        let names: HashSet<&str> = incoming.named.iter().copied().collect();
        let is_named = |name: &str| names.contains(name);
        let reads_item = read.keys().any(|name| name == ITEM || !is_named(name));
        let has_item = into.is_some() || is_named(ITEM) || incoming.has_unnamed && reads_item;
        if has_item && incoming.has_unnamed {
            computed.extend(implied_input(config, &computed, incoming)?);
        }

        let mut ports = config.ports.inputs.to_vec();
        let body_inputs = (!config.ports.open_inputs).then_some(ports.len());
        let mut targets = Vec::with_capacity(computed.len());
        for (name, value) in computed {
            let index = config.ports.input(&name).ok_or_else(|| {
                Issue::error("config.unknown", format!("there is no input `{name}`"))
                    .at(format!("config.{name}"))
            })?;
            targets.push(ComputedInput { index, port: ports[index].clone(), value });
            ports[index].required = false;
            ports[index].default = None;
        }
        let mut positions: HashMap<Text, usize> =
            ports.iter().map(|port| port.name.clone()).zip(0..).collect();
        let mut position = |name: &str, doc: &str| {
            *positions.entry(name.into()).or_insert_with(|| {
                ports.push(Input::optional(name, Kind::Any, doc));
                ports.len() - 1
            })
        };
        let item = has_item.then(|| position(ITEM, "The item that the node is called for."));
        let mut named = Vec::new();
        let mut variables = Vec::new();
        for (name, required) in read {
            // Beside an item, a name without a connection is one of its fields.
            if !has_item || name != ITEM && is_named(&name) {
                named.push((name.clone(), position(&name, "A variable of the computed inputs.")));
                variables.push(Variable { name, required });
            }
        }
        variables.extend(config.node.variables().iter().cloned());
        if let Some(item) = item {
            ports[item].required = true;
        }

        let answer = into.map(|field| Answer {
            field: field.clone(),
            outputs: Arc::clone(&config.ports.outputs),
            default: config.ports.default_output(),
        });
        if let Some(field) = into {
            config.ports.outputs =
                [Output::new(ITEM, Kind::Map, &format!("The item, with the answer in `{field}`."))].into();
        }
        config.inputs.resize(ports.len(), None);
        config.ports.inputs = ports.into();
        config.computed = Some(Arc::new(Self { targets, item, named, variables, answer, body_inputs }));
        Ok(())
    }

    /// Returns whether input `index` is computed.
    pub(crate) fn computes(&self, index: usize) -> bool {
        self.targets.iter().any(|target| target.index == index)
    }

    /// Sets the computed inputs that no connection or run parameter has set. Returns the item, or else null.
    pub(super) fn apply(&self, inputs: &mut Inputs, cx: &Context) -> Result<Value> {
        let item = self.item.and_then(|index| inputs.get(index)).cloned().unwrap_or_default();
        self.apply_for(&item, inputs, cx)?;
        Ok(item)
    }

    /// Like [`ComputedInputs::apply`], for an `item` that is not among the inputs.
    pub(super) fn apply_for(&self, item: &Value, inputs: &mut Inputs, cx: &Context) -> Result<()> {
        let variables = (!self.named.is_empty()).then(|| Arc::new(self.variables_of(item, inputs)));

        // Each evaluation has a limit, and this is the limit of their sum.
        let memory = RefCell::new(cx.reservation("the computed inputs"));
        let evaluate = |expression: &Expr| {
            let value = match &variables {
                Some(variables) => expression.eval(Arc::clone(variables)),
                None => expression.eval_item(ITEM, item),
            }?;
            memory.borrow_mut().grow_for_work(Size::of(&value, cx.max_value_bytes()).bytes)?;
            Ok(value)
        };

        let _ceiling = MemoryCeiling::set(cx.max_value_bytes());
        let _now = EvaluationTime::set(cx.logical_time());
        for target in &self.targets {
            if inputs.get(target.index).is_none() {
                let value = reporting(cx, || target.value.evaluate_with(&evaluate));
                let value =
                    value.and_then(|value| target.fit(value)).map_err(|error| target.locate(&error))?;
                value.into_iter().for_each(|value| inputs.set(target.index, value));
            }
        }
        if let Some(count) = self.body_inputs {
            inputs.truncate(count);
        }
        Ok(())
    }

    /// Returns each computed input by its name, as its tags read with the values of vars put in.
    pub(crate) fn sources(&self) -> Map {
        self.targets.iter().map(|target| (target.port.name.clone(), target.value.source())).collect()
    }

    fn variables_of(&self, item: &Value, inputs: &Inputs) -> Map {
        let mut variables = item.as_map().cloned().unwrap_or_default();
        if self.item.is_some() {
            variables.insert(ITEM, item.clone());
        }
        variables.extend(
            self.named.iter().filter_map(|(name, index)| Some((name.clone(), inputs.get(*index)?.clone()))),
        );
        variables
    }
}

/// Checks that the tags of a poll `read` only the `fields` of its position, because it has no item.
fn check_poll<'n>(
    mut read: impl Iterator<Item = &'n Text>,
    fields: &[&str],
    into: Option<&Text>,
) -> Result<(), Issue> {
    if into.is_some() {
        let issue = Issue::error("config.per_item", "`into` adds to an item, and a poll is a source");
        return Err(issue.hint("remove `into`").at("into"));
    }

    if let Some(name) = read.find(|name| !fields.contains(&name.as_str())) {
        let issue = Issue::error("config.per_item", format!("a poll has no item with a field `{name}`"));
        return Err(issue
            .hint(format!("its tags can read `vars`, `{}`", fields.join("` and `")))
            .in_config());
    }
    Ok(())
}

/// Returns the input that takes the item itself, because the node needs it and nothing else sets it.
fn implied_input(
    config: &NodeConfig,
    computed: &[(Text, ComputedValue)],
    incoming: &IncomingNames<'_>,
) -> Result<Option<(Text, ComputedValue)>, Issue> {
    let is_set =
        |name: &str| incoming.named.contains(&name) || computed.iter().any(|(input, _)| input == name);
    let Ok(input) = config.default_input(is_set) else { return Ok(None) };
    if input.name == ITEM || !input.required && (input.streams || input.kind != Kind::Any) {
        return Ok(None);
    }
    let item =
        ComputedValue::Whole(Box::new(Expr::compile(ITEM).map_err(|error| Issue::from_error(&error))?));
    if !input.takes_items() {
        return Ok(Some((input.name.clone(), item)));
    }
    // A node that replaces its result would keep only the last item.
    if config.effect != Effect::Effectful {
        let message =
            format!("the node takes all items at `{}`, so it cannot be called for each of them", input.name);
        let hint = format!(
            "remove `into` and the tags that read the item, or compute `{}` from the item too",
            input.name
        );
        return Err(Issue::error("config.per_item", message).hint(hint).in_config());
    }
    Ok(Some((input.name.clone(), ComputedValue::list(vec![item]))))
}

impl ComputedInput {
    /// Checks `value` against the port. Null stands for the default of an optional input that has a kind.
    fn fit(&self, value: Value) -> Result<Option<Value>> {
        let Input { kind, required, default, .. } = &self.port;
        match value {
            value if kind.accepts(&value) => Ok(Some(value)),
            Value::Null if !required => Ok(default.clone()),
            number @ (Value::Int(_) | Value::UInt(_)) if *kind == Kind::Text => {
                Ok(Some(number.to_json()?.into()))
            }
            other => {
                Err(Error::invalid("input.kind", format!("the input expects {kind}, not {}", other.kind())))
            }
        }
    }

    /// Names the input in the message, because a runtime reports the node as the place.
    fn locate(&self, error: &Error) -> Error {
        let tag = error.place().map(|tag| format!("{tag}: ")).unwrap_or_default();
        let message = format!("cannot compute `{}`: {tag}{}", self.port.name, error.message());
        let located = Error::new(error.kind(), error.code().to_owned(), message).with_retry(error.retry());
        error.hint().into_iter().fold(located, Error::with_hint)
    }
}

impl Answer {
    /// Returns `item` with the answer among `outputs`. A node that takes no branch emits nothing.
    pub(super) fn add_to(&self, item: Value, mut outputs: Outputs) -> Outputs {
        let answer = match self.default {
            Some(index) => outputs.take(index),
            None => {
                let named = self.outputs.iter().zip(outputs);
                let values: Map =
                    named.filter_map(|(port, value)| Some((port.name.clone(), value?))).collect();
                (!values.is_empty()).then(|| values.into())
            }
        };
        match answer {
            Some(answer) => Outputs::one(item_with_answer(item, &self.field, answer)),
            None => Outputs::none(1),
        }
    }
}

/// Returns `item` with `answer` in `field`, as `into` emits it.
#[must_use]
pub fn item_with_answer(item: Value, field: &Text, answer: Value) -> Value {
    let mut fields = item.into_map().unwrap_or_else(|other| Map::from_iter([(VALUE_FIELD.into(), other)]));
    fields.insert(field.clone(), answer);
    fields.into()
}
