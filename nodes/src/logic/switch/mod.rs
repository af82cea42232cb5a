//! The `Switch` node: routes a value to one of several outputs.
//!
//! ```text
//!                          ┌─ true_output           ┌─ case_a
//! input_data ─> condition ─┤           or, by cases ┼─ case_b
//!                          └─ false_output          └─ default
//! ```
//! The output of a branch that is not taken has no value, so nodes that depend only on it are skipped.

mod cases;
mod routing;

use std::{collections::HashSet, sync::Arc};

use cases::SwitchCases;
use kailash_core::{
    Error, Kind, Result, Value,
    comparison::Comparison,
    data_warnings::reporting,
    expr::Expr,
    import::SdkNode,
    node::{Body, BuildContext, Inputs, NodeType, Output, Outputs, Role, Setup, Spec, StreamAdapter},
    ports,
};
use kailash_nodes_kit::{compare::Operator, field::Field};
use routing::{ConditionSubject, SwitchRouter};
use schemars::JsonSchema;
use serde::Deserialize;

/// Routes a value to `true_output` or `false_output`, or with `cases` to the output of the matching case.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Switch {
    /// The cases. Each has an output named `case_` plus the case as Python prints it, with `_` for spaces and hyphens
    /// and without other symbols. A value that matches no case goes to the output `default`.
    #[serde(default)]
    #[schemars(with = "Option<Vec<serde_json::Value>>")]
    #[schemars(transform = Role::Data)]
    cases: Option<Vec<Value>>,
    /// The prefix of the case output names.
    #[serde(default = "case_prefix")]
    #[schemars(transform = Role::Data)]
    case_prefix: String,
    /// Explicit names for the case outputs, in order. Each is appended to `case_prefix` instead of the derived name.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    case_names: Option<Vec<String>>,
    /// The name of the output for values that match no case.
    #[serde(default = "default_field")]
    #[schemars(transform = Role::Data)]
    default_field: String,
    /// Whether to add the output `condition_result`: the result of the condition, or the last matching case.
    #[serde(default = "default_true")]
    pass_condition_result: bool,
    /// Whether only the first case that matches is taken.
    #[serde(default = "default_true")]
    break_after_first_match: bool,
    /// An expression to use instead of `condition_field`, `operator` and `value`. It can use `input_data` and, if that
    /// is a map, its entries by name. With `cases`, it computes the value to compare.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    expression: Option<String>,
    /// The comparison mode: `number` treats numeric strings as numbers, `text` compares strings only with strings.
    #[serde(default)]
    compare: Comparison,
    /// Whether to accept a list in which no item has `condition_field`.
    #[serde(default)]
    optional: bool,
    #[serde(skip)]
    compiled: Option<Arc<Expr>>,
}

fn case_prefix() -> String {
    "case_".into()
}

fn default_field() -> String {
    "default".into()
}

fn default_true() -> bool {
    true
}

fn output(name: &str, doc: &str) -> Output {
    Output::new(name, Kind::Any, doc).streaming()
}

fn result_output() -> Output {
    output("condition_result", "The result of the condition; with cases, the last matching case, or null.")
}

impl Switch {
    fn cases(&self) -> Option<SwitchCases> {
        let cases = self.cases.clone()?;
        Some(SwitchCases {
            names: match &self.case_names {
                Some(names) => names.iter().map(|name| format!("{}{name}", self.case_prefix)).collect(),
                None => cases.iter().map(|case| cases::output_name(&self.case_prefix, case)).collect(),
            },
            cases,
            first_only: self.break_after_first_match,
        })
    }

    fn ports(&self) -> Result<Vec<Output>> {
        let mut outputs: Vec<Output> = match self.cases() {
            None => vec![
                output("true_output", "The input, if the condition is true."),
                output("false_output", "The input, if the condition is false."),
            ],
            Some(cases) => {
                let doc = "The input, if it matches this case.";
                let matched = cases.names.iter().map(|name| output(name, doc));
                matched.chain([output(&self.default_field, "The input, if it matches no case.")]).collect()
            }
        };
        if self.pass_condition_result {
            outputs.push(result_output());
        }

        let mut names = HashSet::new();
        for output in &outputs {
            if !names.insert(&output.name) {
                let message = format!("duplicate output name `{}`", output.name);
                return Err(Error::invalid("switch.outputs", message)
                    .at("cases")
                    .with_hint("cases must differ in letters or digits, and from `default_field`"));
            }
        }
        Ok(outputs)
    }
}

ports! {
    inputs In {
        INPUT_DATA as Data: required(
            Kind::Any,
            "The value to route. With `condition_field`, a list is routed item by item.",
        ).streaming(),
        CONDITION_FIELD as Data: optional(
            Kind::Text,
            "The field of a map, or dot path into it, to check instead of the value itself.",
        ),
        OPERATOR as Data: with_default(
            Kind::Text,
            "==",
            "The comparison operator: == != > < >= <= contains in not_in starts_with ends_with is_null not_null",
        ),
        VALUE as Data: optional(Kind::Any, "The value to compare with, if there are no cases."),
    }
}

impl NodeType for Switch {
    fn spec() -> Spec {
        Spec::new("Switch", "logic", "Routes a value to one of several outputs, by a condition or by cases.")
            .aliases(&["AsyncSwitch"])
            .ports(In)
            .outputs([
                output("true_output", "The input, if the condition is true; absent with cases."),
                output("false_output", "The input, if the condition is false; absent with cases."),
                result_output(),
            ])
    }

    fn sdk(_: &str) -> SdkNode {
        let sdk = SdkNode::new().set("compare", "text").set("optional", true);
        sdk.rename("data", "input_data").primary("input_data").rewrite(|config| {
            if config.get("operator").and_then(Value::as_str) == Some("is_not_null") {
                config.set("operator", "not_null");
            }
            let cases = config.get("cases").and_then(Value::as_list).unwrap_or_default();
            let names: Vec<String> = cases.iter().map(cases::sdk_name).collect();
            if cases.iter().zip(&names).any(|(case, name)| cases::output_name("", case) != *name) {
                config.set("case_names", names.into_iter().map(Value::from).collect::<Value>());
            }
        })
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(name) = setup.config.get("operator").and_then(Value::as_str) {
            name.parse::<Operator>().map_err(|error| error.at("operator"))?;
        }
        if let Some(source) = &self.expression {
            if setup.config.get("condition_field").is_some_and(|field| !field.is_null()) {
                return Err(Error::invalid(
                    "switch.condition",
                    "`expression` and `condition_field` are mutually exclusive",
                ));
            }
            self.compiled = Some(Arc::new(setup.expression("expression", source)?));
        }
        if self.cases.as_ref().is_some_and(Vec::is_empty) {
            self.cases = None;
        }
        if let Some(names) = &self.case_names
            && self.cases.as_ref().map(Vec::len) != Some(names.len())
        {
            return Err(Error::invalid("switch.outputs", "`case_names` must name each case").at("case_names"));
        }
        setup.ports.outputs = self.ports()?.into();
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let cases = self.cases();
        let expression = self.compiled.clone();
        let passes_result = self.pass_condition_result;
        let compare = self.compare;
        let optional = self.optional;
        let body = Body::compute(move |mut inputs: Inputs, cx| {
            let operator = match inputs.get(In::OPERATOR).and_then(Value::as_str) {
                Some(name) => name.parse()?,
                None => Operator::default(),
            };
            let field = Field::from_input(&inputs, In::CONDITION_FIELD);
            let subject = match (&expression, field) {
                (Some(expression), _) => ConditionSubject::Expression(Arc::clone(expression)),
                (None, Some(field)) => ConditionSubject::Field(field),
                (None, None) => ConditionSubject::Whole,
            };
            let operand = inputs.take(In::VALUE).unwrap_or_default();
            let decision = SwitchRouter { subject, operator, compare, optional };
            let input = inputs.value(In::INPUT_DATA)?;
            let (branches, result) =
                reporting(cx, || decision.branches(input, cases.as_ref(), &operand, cx))?;
            let result = passes_result.then_some(Some(result));
            Ok(branches.into_iter().chain(result).collect::<Outputs>().into())
        });
        Ok(body.bounded().with_stream_adapter(StreamAdapter::PerItem))
    }
}

#[cfg(test)]
mod tests;
