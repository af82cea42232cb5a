//! The components that decide which stages run: `conditional`, `router` and `return`.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{Error, Map, Result, Services, Text, Value};

use crate::{
    component::{Component, ComponentCall, ComponentType, ComponentWork, PipelineDialect, StageSetup},
    components::Fields,
    condition::{self, Condition},
    record,
    template::python,
};

pub(crate) const CONDITIONAL: &str = "conditional";
pub(crate) const ROUTER: &str = "router";
pub(crate) const RETURN: &str = "return";

/// The field in which a conditional or router lists the stages to skip. It is not part of the stage's record.
pub(crate) const DIRECTIVE: &str = "directive";

pub(crate) const ALL: &[ComponentType] = &[
    ComponentType {
        names: &[CONDITIONAL],
        dialect: PipelineDialect::Studio,
        settings: &[
            "condition",
            "condition_expression",
            "true_branch_stages",
            "false_branch_stages",
            "pass_data",
        ],
        timeout_ms: None,
        counterpart: None,
        prepare: |setup| Decision::prepare(setup, "condition_expression", conditional),
    },
    ComponentType {
        names: &[ROUTER],
        dialect: PipelineDialect::Studio,
        settings: &["value", "routes", "default_route", "value_expression", "case_insensitive", "pass_data"],
        timeout_ms: None,
        counterpart: None,
        prepare: |setup| Decision::prepare(setup, "value_expression", router),
    },
    ComponentType {
        names: &[RETURN],
        dialect: PipelineDialect::Studio,
        settings: &["condition", "condition_expression", "return_value", "message", "status"],
        timeout_ms: None,
        counterpart: None,
        prepare: |setup| Decision::prepare(setup, "condition_expression", early_return),
    },
];

/// Returns whether `component` skips other stages.
pub(crate) fn decides(component: &str) -> bool {
    matches!(component, CONDITIONAL | ROUTER)
}

/// Returns the value with which the `record` of a `return` stage ends its pipeline, if it does.
pub(crate) fn returned_value(record: &Value) -> Option<Value> {
    let returns = record.get("should_return").is_some_and(Value::is_truthy_in_python);
    returns.then(|| record.get("return_value").cloned().unwrap_or_default())
}

/// A setting that holds an expression. Without templates, it is parsed only once.
#[derive(Clone)]
pub(crate) struct ExpressionSetting {
    name: &'static str,
    parsed: Option<Arc<Condition>>,
}

impl ExpressionSetting {
    /// Prepares the setting `name`, and refuses code in it.
    pub(crate) fn new(name: &'static str, literal: &Map, written: &Map) -> Result<Self> {
        let locate = |error: Error| error.at(format!("settings.{name}"));
        written.get(name).map(condition::check).transpose().map_err(locate)?;
        let source = literal.get(name).and_then(Value::as_str).filter(|source| !source.is_empty());
        Ok(Self { name, parsed: source.map(Condition::parse).transpose().map_err(locate)?.map(Arc::new) })
    }

    /// Returns the expression of one call, unless it is absent or empty.
    pub(crate) fn get(&self, settings: &Map) -> Result<Option<Arc<Condition>>> {
        if self.parsed.is_some() {
            return Ok(self.parsed.clone());
        }
        let source = Fields::new(settings).optional::<Text>(self.name)?.filter(|source| !source.is_empty());
        source.map(|source| Condition::parse(&source).map(Arc::new)).transpose()
    }
}

type Decide = fn(&ComponentCall, Option<&Condition>) -> Result<Map>;

/// A prepared stage of one of the three components.
struct Decision {
    expression: ExpressionSetting,
    decide: Decide,
}

impl Decision {
    fn prepare(
        setup: &StageSetup<'_>,
        expression: &'static str,
        decide: Decide,
    ) -> Result<Arc<dyn Component>> {
        Ok(Arc::new(Self {
            expression: ExpressionSetting::new(expression, setup.literal, setup.written)?,
            decide,
        }))
    }
}

impl Component for Decision {
    fn work(self: Arc<Self>, _: &Services) -> Result<ComponentWork> {
        Ok(ComponentWork::Inline(Box::new(move |call, _| {
            let expression = self.expression.get(&call.settings)?;
            (self.decide)(&call, expression.as_deref()).map(Value::from)
        })))
    }
}

fn list(ids: impl IntoIterator<Item = Text>) -> Value {
    ids.into_iter().map(Value::from).collect()
}

fn conditional(call: &ComponentCall, expression: Option<&Condition>) -> Result<Map> {
    let fields = Fields::new(&call.settings);
    let value = fields.required::<Value>("condition")?;
    let holds = match expression {
        Some(expression) => expression.holds(&record([("value", value.clone())]))?,
        None => value.is_truthy_in_python(),
    };
    let (taken, other) =
        if holds { ("true", "false_branch_stages") } else { ("false", "true_branch_stages") };
    Ok(record([
        ("branch_taken", taken.into()),
        ("condition_value", value),
        ("condition_result", holds.into()),
        ("data", fields.optional::<Value>("pass_data")?.into()),
        (DIRECTIVE, list(fields.or::<Vec<Text>>(other, Vec::new())?)),
    ]))
}

fn router(call: &ComponentCall, expression: Option<&Condition>) -> Result<Map> {
    let fields = Fields::new(&call.settings);
    let value = fields.required::<Value>("value")?;
    let routes = fields.required::<Vec<(Text, Vec<Text>)>>("routes")?;
    let default_route = fields.or::<Vec<Text>>("default_route", Vec::new())?;
    let ignores_case = fields.or::<bool>("case_insensitive", false)?;
    let evaluated = expression.map(|expression| expression.evaluate(&record([("value", value.clone())])));
    // An expression that fails leaves the value as it is.
    let matched = match evaluated.transpose()?.and_then(Result::ok).unwrap_or_else(|| value.clone()) {
        Value::Str(text) if ignores_case => text.to_lowercase().into(),
        other @ (Value::List(_) | Value::Map(_)) => {
            let message = format!("a router cannot match a {}", other.kind());
            return Err(
                Error::invalid("pipeline.route", message).with_hint("route by a text, a number or a boolean")
            );
        }
        other => other,
    };
    let key = python::to_text(&matched)?;
    let is_match = |name: &Text| if ignores_case { name.to_lowercase() == key } else { name.as_str() == key };
    let (taken, chosen) = match routes.iter().rfind(|(name, _)| is_match(name)) {
        Some((name, stages)) => (name.clone(), stages),
        None => (Text::from("default"), &default_route),
    };
    let all = routes.iter().flat_map(|(_, stages)| stages).chain(&default_route);
    let skipped = list(all.filter(|id| !chosen.contains(id)).cloned().collect::<BTreeSet<_>>());
    Ok(record([
        ("route_taken", taken.into()),
        ("original_value", value),
        ("matched_value", matched),
        ("stages_to_execute", list(chosen.iter().cloned())),
        ("stages_to_skip", skipped.clone()),
        ("data", fields.optional::<Value>("pass_data")?.into()),
        (DIRECTIVE, skipped),
    ]))
}

fn early_return(call: &ComponentCall, expression: Option<&Condition>) -> Result<Map> {
    let fields = Fields::new(&call.settings);
    let condition = fields.or::<bool>("condition", true)?;
    let value = fields.optional::<Value>("return_value")?;
    let message = fields.optional::<Text>("message")?;
    let status = fields.or::<Text>("status", "completed".into())?;
    let returns = expression.map_or(Ok(condition), |expression| expression.holds(&call.inputs))?;
    Ok(record([
        ("should_return", returns.into()),
        ("return_value", value.filter(|_| returns).into()),
        ("message", message.filter(|_| returns).into()),
        ("status", if returns { status.into() } else { "running".into() }),
        ("remaining_stages", Value::list(Vec::new())),
    ]))
}
