//! The Studio component `filter`, which tests one value or each item of a list.

use std::sync::Arc;

use kailash_core::{Error, Map, Result, Text, Value, value};

use super::{Fields, compute};
use crate::{
    component::{Component, ComponentType, PipelineDialect, StageSetup},
    condition::{self, Condition, EvalFailure, WorkBudget, equal},
    template::python,
};

pub(super) const TYPE: ComponentType = ComponentType {
    names: &["filter"],
    dialect: PipelineDialect::Studio,
    settings: &["data", "condition", "field_conditions", "pass_if_missing", "filter_mode", "invert"],
    timeout_ms: None,
    counterpart: None,
    prepare,
};

fn prepare(setup: &StageSetup<'_>) -> Result<Arc<dyn Component>> {
    setup.written.get("condition").map(condition::check).transpose()?;
    let source = Fields::new(setup.literal).filled("condition").ok().flatten();
    let prepared = source.map(|source| Condition::parse(&source)).transpose()?;
    compute(move |call, _| filter(Fields::new(&call.settings), prepared.as_ref()))
}

/// What an item or a value must satisfy. A condition takes precedence over the fields.
struct FilterCriteria<'a> {
    condition: Option<(&'a str, &'a Condition)>,
    fields: Map,
    /// Whether a missing field or a failing condition passes.
    is_lenient: bool,
    is_inverted: bool,
}

fn filter(fields: Fields<'_>, prepared: Option<&Condition>) -> Result<Value> {
    let data: Value = fields.required("data")?;
    let source = fields.filled("condition")?;
    let parsed = source.as_deref().filter(|_| prepared.is_none()).map(Condition::parse).transpose()?;
    let criteria = FilterCriteria {
        condition: source.as_deref().zip(prepared.or(parsed.as_ref())),
        fields: fields.dict("field_conditions")?.unwrap_or_default(),
        is_lenient: fields.or("pass_if_missing", false)?,
        is_inverted: fields.or("invert", false)?,
    };
    let mode = fields.or("filter_mode", Text::from("pass_fail"))?;
    if let Some(items) = data.as_list().filter(|_| mode.as_str() == "filter_array") {
        return criteria.select(items);
    }
    let (passed, reason) = criteria.test(&data)?;
    let passed = passed != criteria.is_inverted;
    let reason = if criteria.is_inverted { format!("(inverted) {reason}") } else { reason };
    Ok(value!({"passed": passed, "data": (passed.then_some(data)), "filtered_count": 0, "reason": reason}))
}

impl FilterCriteria<'_> {
    fn select(&self, items: &[Value]) -> Result<Value> {
        let verdicts: Vec<bool> = match self.condition {
            // FlowMason rejects the word anywhere, even in a quoted key.
            Some((source, _))
                if source.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "data") =>
            {
                let message = "a condition in the mode `filter_array` may not contain the word `data`";
                return Err(Error::invalid("pipeline.condition.mode", message).with_hint(
                    "write `item` for each item, or use the mode `pass_fail` for the whole list",
                ));
            }
            Some((_, condition)) => {
                let verdicts = condition.test_each(items, &Map::new())?;
                verdicts.into_iter().map(|verdict| verdict.unwrap_or(self.is_lenient)).collect()
            }
            None => {
                let mut budget = WorkBudget::default();
                items.iter().map(|item| Ok(self.test_fields(item, &mut budget)?.0)).collect::<Result<_>>()?
            }
        };
        let passing = items.iter().zip(verdicts).filter(|(_, verdict)| *verdict != self.is_inverted);
        let passing: Vec<_> = passing.map(|(item, _)| item.clone()).collect();
        let count = passing.len();
        let removed = items.len() - passing.len();
        let reason = format!("Filtered {removed} items, {count} passed");
        Ok(value!({"passed": (count > 0), "data": passing, "filtered_count": removed, "reason": reason}))
    }

    /// Returns whether `data` passes, and the `reason` of FlowMason's record, which later stages may compare.
    fn test(&self, data: &Value) -> Result<(bool, String)> {
        let Some((source, condition)) = self.condition else {
            return self.test_fields(data, &mut WorkBudget::default());
        };
        Ok(match condition.evaluate(&Map::from_iter([(Text::from("data"), data.clone())]))? {
            Ok(value) => {
                (value.is_truthy_in_python(), format!("Expression '{source}' = {}", python::to_text(&value)?))
            }
            Err(message) if self.is_lenient => {
                (true, format!("Expression error (pass_if_missing): {message}"))
            }
            Err(message) => (false, format!("Expression error: {message}")),
        })
    }

    fn test_fields(&self, data: &Value, budget: &mut WorkBudget) -> Result<(bool, String)> {
        if self.fields.is_empty() {
            return Ok((true, "No conditions specified".to_owned()));
        }
        let Some(map) = data.as_map() else {
            return Ok((false, "Field conditions require dict data".to_owned()));
        };
        budget.spend(self.fields.len())?;
        for (name, expected) in &self.fields {
            match map.get(name).map(|actual| (actual, equal(actual, expected, budget))) {
                None if self.is_lenient => {}
                None => return Ok((false, format!("Missing field: {name}"))),
                Some((_, Ok(true))) => {}
                Some((_, Err(EvalFailure::Fatal(error)))) => return Err(error),
                Some((actual, _)) => {
                    let expected = python::to_text(expected)?;
                    let actual = python::to_text(actual)?;
                    budget.scan(&expected)?;
                    return Ok((false, format!("Field '{name}': expected {expected}, got {actual}")));
                }
            }
        }
        Ok((true, "All field conditions matched".to_owned()))
    }
}
