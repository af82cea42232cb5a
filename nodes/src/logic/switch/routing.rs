//! Selects the branches of a switch for a value or for each item of a list.

use std::sync::Arc;

use kailash_core::{Result, Value, comparison::Comparison, expr::Expr, node::Context};
use kailash_nodes_kit::{
    compare::{Operator, matches_by},
    field::Field,
};

use super::cases::SwitchCases;

/// The part of the input that the condition tests.
pub(super) enum ConditionSubject {
    /// The input itself.
    Whole,
    /// A field of it, or a dot path into it, if it is a map.
    Field(Field),
    /// The result of an expression over the input.
    Expression(Arc<Expr>),
}

/// The routing rules of a switch.
pub(super) struct SwitchRouter {
    pub(super) subject: ConditionSubject,
    pub(super) operator: Operator,
    pub(super) compare: Comparison,
    /// Whether to accept a list in which no item has the field.
    pub(super) optional: bool,
}

impl SwitchRouter {
    /// Returns the value of each branch (true and false, or each case and the default) and the condition result.
    pub(super) fn branches(
        &self,
        input: Value,
        cases: Option<&SwitchCases>,
        operand: &Value,
        cx: &Context,
    ) -> Result<(Vec<Option<Value>>, Value)> {
        let count = cases.map_or(2, |cases| cases.cases.len() + 1);
        self.check_field(&input, cx)?;
        let items = match (&self.subject, input) {
            (ConditionSubject::Field(_), Value::List(items)) => items,
            (_, input) => {
                let selected = self.select_branches(&input, cases, operand)?;
                let mut branches = vec![None; count];
                for branch in &selected {
                    branches[*branch] = Some(input.clone());
                }
                return Ok((branches, result(&selected, cases)));
            }
        };
        let mut groups: Vec<Vec<Value>> = vec![Vec::new(); count];
        let mut result_of_items = cases.map_or(Value::Bool(false), |_| Value::Null);
        for item in items.iter() {
            let selected = self.select_branches(item, cases, operand)?;
            for branch in &selected {
                groups[*branch].push(item.clone());
            }
            let result = result(&selected, cases);
            if result.is_truthy() || (cases.is_some() && !result.is_null()) {
                result_of_items = result;
            }
        }
        if groups.iter().all(Vec::is_empty) {
            let branches =
                (1..=count).map(|branch| (branch == count).then(|| Value::list(Vec::new()))).collect();
            return Ok((branches, result_of_items));
        }
        let branches = groups.into_iter().map(|group| (!group.is_empty()).then(|| Value::list(group)));
        Ok((branches.collect(), result_of_items))
    }

    /// Reports a field that no item has, in a list or in a stream. A single value may lack it.
    fn check_field(&self, input: &Value, cx: &Context) -> Result<()> {
        let ConditionSubject::Field(field) = &self.subject else { return Ok(()) };
        if self.optional || matches!(self.operator, Operator::IsNull | Operator::NotNull) {
            return Ok(());
        }
        let Some(stream) = cx.stream() else {
            return input.as_list().map_or(Ok(()), |items| field.check_present(items, cx));
        };
        let items = input.as_list().unwrap_or(std::slice::from_ref(input));
        field.check_present(items, cx)?;
        stream.advance(items.len());
        Ok(())
    }

    /// Returns the branches that one value takes, at least one.
    fn select_branches(
        &self,
        value: &Value,
        cases: Option<&SwitchCases>,
        operand: &Value,
    ) -> Result<Vec<usize>> {
        let subject = self.subject_value(value)?;
        let Some(cases) = cases else {
            let holds = match self.subject {
                ConditionSubject::Expression(_) => subject.is_truthy(),
                _ => matches_by(self.compare, self.operator, &subject, operand)?,
            };
            return Ok(vec![usize::from(!holds)]);
        };
        let mut selected = Vec::with_capacity(1);
        for (branch, case) in cases.cases.iter().enumerate() {
            if matches_by(self.compare, self.operator, &subject, case)? {
                selected.push(branch);
                if cases.first_only {
                    break;
                }
            }
        }
        if selected.is_empty() {
            selected.push(cases.cases.len());
        }
        Ok(selected)
    }

    fn subject_value(&self, value: &Value) -> Result<Value> {
        match (&self.subject, value) {
            (ConditionSubject::Field(field), Value::Map(_)) => Ok(field.get(value).unwrap_or_default()),
            (ConditionSubject::Expression(expression), value) => expression.eval_item("input_data", value),
            (_, value) => Ok(value.clone()),
        }
    }
}

/// Returns whether the true branch was taken or, with cases, the last matching case.
fn result(selected: &[usize], cases: Option<&SwitchCases>) -> Value {
    match (cases, selected.last()) {
        (None, last) => Value::Bool(last == Some(&0)),
        (Some(cases), Some(last)) => cases.cases.get(*last).cloned().unwrap_or_default(),
        (Some(_), None) => Value::Null,
    }
}
