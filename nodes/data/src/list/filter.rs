//! `Filter`: keeps the items of a list that satisfy a comparison or a condition.

use kailash_core::{
    Kind, Result, Value,
    columns::{Columns, segments},
    comparison::Comparison,
    expr::Selector,
    import::SdkNode,
    node::{
        Body, BuildContext, Context, Inputs, ItemBatch, NodeType, Outcome, Outputs, Role, Run, Setup, Spec,
        StreamAdapter,
    },
    ports,
};
use kailash_nodes_kit::{
    compare::{Operator, matches_by},
    field::{CANCEL_CHECK_ITEMS, Field, at_item, comparing, record_columns, with_streamed_item},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{item_expr::ItemExpr, numeric_bound::NumericBound, total_rows};
use crate::static_input;

/// Filters the items of a list.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FilterNode {
    /// An expression over the item's keys and `item` that must also be true: `age >= 18 and country in ['DE', 'FR']`.
    /// Without a comparison, it is the only test.
    #[schemars(transform = Role::Expression)]
    condition: Option<String>,
    /// How `field` and `value` are compared: `number` treats numeric text as a number, and `text` compares text only
    /// with text.
    compare: Comparison,
    /// Whether to accept a `field` that no item has.
    optional: bool,
}

/// If fewer than one in this many rows of a batch pass, they are copied so that they do not keep the batch in memory.
const SPARSE_RATIO: usize = 16;

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
        FIELD as Data: optional(
            Kind::Text,
            "The field or dot path to compare. A missing field is null. If not set, the item itself is compared.",
        ),
        OPERATOR as Data: with_default(
            Kind::Text,
            "==",
            "One of == != > < >= <= contains in not_in starts_with ends_with is_null not_null.",
        ),
        VALUE as Data: optional(
            Kind::Any,
            "The value to compare with. A number also compares with numeric text.",
        ),
    }
    outputs Out {
        FILTERED_DATA: new(Kind::List, "The matching items, in input order.").streaming(),
    }
}

impl NodeType for FilterNode {
    fn spec() -> Spec {
        Spec::new("Filter", "data", "Keeps the items of a list that satisfy a comparison.")
            .ports(In)
            .ports(Out)
    }

    fn sdk(_: &str) -> SdkNode {
        // The SDK converts numeric text for ordering operators, but not for equality.
        SdkNode::new().set("optional", true).rewrite(|config| {
            let ordering =
                config.get("operator").and_then(Value::as_str).is_some_and(|op| op.starts_with(['<', '>']));
            if !ordering && config.get("compare").is_none() && config.get("condition").is_none() {
                config.set("compare", "text");
            }
        })
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        static_input::validate(setup, "operator", str::parse::<Operator>)?;
        match &self.condition {
            Some(condition) => setup.expression("condition", condition).map(drop),
            None => Ok(()),
        }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let condition = self.condition.as_deref().map(ItemExpr::compile).transpose()?;
        let body = FilterBody { condition, compare: self.compare, optional: self.optional };
        Ok(Body::compute_with(body).bounded().with_stream_adapter(StreamAdapter::PerBatch))
    }
}

struct FilterBody {
    condition: Option<ItemExpr>,
    compare: Comparison,
    optional: bool,
}

impl FilterBody {
    /// Fails if the items lack the compared field.
    fn check_field(&self, items: &[Value], predicate: &FilterPredicate<'_>, cx: &Context) -> Result<()> {
        match &predicate.field {
            Some(field) if !self.optional && !predicate.is_null_check() => field.check_present(items, cx),
            _ => Ok(()),
        }
    }

    fn filter_batch(&self, batch: &mut ItemBatch, inputs: &Inputs, cx: &Context) -> Result<()> {
        let predicate = FilterPredicate::new(inputs, self.condition.as_ref(), self.compare)?;
        let is_selected = |item: &mut Value, index| {
            self.check_field(std::slice::from_ref(item), &predicate, cx)?;
            let is_match = predicate.test(item, index, cx)?;
            if is_match {
                total_rows::warn(std::iter::once(&*item), cx);
            }
            Ok(is_match)
        };
        comparing(predicate.only_field(), cx, || batch.retain(cx, is_selected))
    }
}

impl Run for FilterBody {
    fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<Outcome> {
        let data = inputs.value(In::DATA)?;
        let predicate = FilterPredicate::new(&inputs, self.condition.as_ref(), self.compare)?;

        let selected = match data {
            Value::List(items) => {
                self.check_field(&items, &predicate, cx)?;
                select(&items, &predicate, cx)?
            }
            other => select(&Inputs::from_iter([Some(other)]).list(0)?, &predicate, cx)?,
        };
        Ok(Outcome::Done(Outputs::one(selected)))
    }

    fn run_items(&self, batch: &mut ItemBatch, inputs: &Inputs, cx: &Context) -> Option<Result<()>> {
        Some(self.filter_batch(batch, inputs, cx))
    }

    fn selector(&self, inputs: &Inputs) -> Option<Selector> {
        let predicate = FilterPredicate::new(inputs, self.condition.as_ref(), self.compare).ok()?;
        match &predicate.comparison {
            Some((Operator::Eq, value)) => {
                Selector::of_field(predicate.field.as_ref().map(Field::name), value)
            }
            Some(_) => None,
            None => predicate.condition?.selector(),
        }
    }

    fn run_columns(&self, columns: &Columns, inputs: Inputs, cx: &Context) -> Option<Columns> {
        let predicate = FilterPredicate::new(&inputs, self.condition.as_ref(), self.compare).ok()?;
        let selected = comparing(predicate.only_field(), cx, || {
            predicate.matching_rows(columns, columns.all_rows(), cx)
        })?;
        if total_rows::may_have_total(columns, &selected) {
            let rows: Vec<Value> = selected.iter().map(|row| columns.row(*row).into()).collect();
            total_rows::warn(rows.iter(), cx);
        }
        record_columns(columns, cx);
        Some(columns.take(&selected))
    }
}

fn select(items: &[Value], predicate: &FilterPredicate<'_>, cx: &Context) -> Result<Vec<Value>> {
    let selected = comparing(predicate.only_field(), cx, || filter_list(items, predicate, cx))?;
    total_rows::warn(selected.iter(), cx);
    Ok(selected)
}

fn filter_list(items: &[Value], predicate: &FilterPredicate<'_>, cx: &Context) -> Result<Vec<Value>> {
    let mut selected = Vec::new();
    let mut first = cx.first_index(items.len());
    for segment in segments(items) {
        let columnar = segment.batch.and_then(|(columns, rows)| {
            let passed = predicate.matching_rows(columns, rows.clone(), cx)?;
            Some((columns, rows, passed))
        });
        match columnar {
            Some((columns, _, passed)) if passed.len() * SPARSE_RATIO < columns.len() => {
                cx.check()?;
                selected.extend(passed.into_iter().map(|row| Value::from(columns.row(row))));
            }
            Some((_, rows, passed)) => {
                cx.check()?;
                let mut passed = passed.into_iter().peekable();
                let items = segment.items.iter().zip(&rows);
                selected.extend(
                    items.filter(|(_, row)| passed.next_if_eq(*row).is_some()).map(|(item, _)| item.clone()),
                );
            }
            None => {
                for (index, item) in (first..).zip(segment.items) {
                    if predicate.test(item, index, cx)? {
                        selected.push(item.clone());
                    }
                }
            }
        }
        first += segment.items.len();
    }
    Ok(selected)
}

struct FilterPredicate<'a> {
    compare: Comparison,
    field: Option<Field>,
    comparison: Option<(Operator, Value)>,
    condition: Option<&'a ItemExpr>,
}

impl<'a> FilterPredicate<'a> {
    fn new(inputs: &Inputs, condition: Option<&'a ItemExpr>, compare: Comparison) -> Result<Self> {
        let field = Field::from_input(inputs, In::FIELD);
        let operator: Operator = match inputs.get(In::OPERATOR) {
            Some(Value::Str(operator)) => operator.parse()?,
            // This reports an input that is absent or no text.
            _ => inputs.clone().text(In::OPERATOR)?.parse()?,
        };
        let value = inputs.get(In::VALUE).cloned();
        let compares = field.is_some() || value.is_some() || operator != Operator::default();
        let condition_only = condition.is_some() && !compares;
        let comparison = (!condition_only).then(|| (operator, value.unwrap_or_default()));
        Ok(Self { compare, field, comparison, condition })
    }

    /// Returns the compared field, unless a condition may compare others.
    fn only_field(&self) -> Option<&Field> {
        self.field.as_ref().filter(|_| self.condition.is_none())
    }

    /// Returns whether the predicate has no comparison or only tests for null.
    fn is_null_check(&self) -> bool {
        matches!(self.comparison, None | Some((Operator::IsNull | Operator::NotNull, _)))
    }

    /// Returns whether the `item` at `index` matches. An error names that item.
    fn test(&self, item: &Value, index: usize, cx: &Context) -> Result<bool> {
        if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
            cx.check()?;
        }
        self.matches(item, index).map_err(|error| {
            let error = if error.place().is_some() { error } else { at_item(error, index) };
            with_streamed_item(error, item, cx)
        })
    }

    fn matches(&self, item: &Value, index: usize) -> Result<bool> {
        if let Some((operator, value)) = &self.comparison {
            let is_match = match &self.field {
                Some(field) if item.as_map().is_some() => {
                    matches_by(self.compare, *operator, &field.get(item).unwrap_or_default(), value)?
                }
                _ => matches_by(self.compare, *operator, item, value)?,
            };
            if !is_match {
                return Ok(false);
            }
        }
        match self.condition {
            Some(condition) => condition.eval(item, index).map(|value| value.is_truthy()),
            None => Ok(true),
        }
    }

    /// Returns the `rows` that [match](FilterPredicate::matches). Returns `None` if the field is not a column or a row
    /// fails.
    fn matching_rows(&self, columns: &Columns, mut rows: Vec<u32>, cx: &Context) -> Option<Vec<u32>> {
        if let Some((operator, value)) = &self.comparison {
            let column = self.field.as_ref()?.column(columns)?;
            let bound = NumericBound::new(self.compare, *operator, value);
            let mut count = 0;
            for index in 0..rows.len() {
                let row = rows[index];
                // Branchless, because the matches are hard to predict.
                rows[count] = row;
                let in_general = || matches_by(self.compare, *operator, &column.value(row), value).ok();
                count +=
                    usize::from(bound.and_then(|bound| bound.admits(column.cell(row))).or_else(in_general)?);
            }
            rows.truncate(count);
        }
        let Some(condition) = self.condition else { return Some(rows) };
        let mut selected = Vec::with_capacity(rows.len());
        condition.eval_rows(columns, &rows, cx, |row, value| {
            if value.is_truthy() {
                selected.push(row);
            }
            Some(())
        })?;
        Some(selected)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Error, Services, testing::NodeTest, value};
    use proptest::prelude::*;

    use super::*;

    fn node(config: Value) -> Result<NodeTest> {
        NodeTest::new::<FilterNode>(config, &Services::default())
    }

    async fn filter(config: Value, data: Value) -> Result<Value> {
        let outputs = node(config)?.run(value!({"data": data})).await?;
        Ok(outputs.get("filtered_data").cloned().unwrap_or_default())
    }

    async fn filter_error(config: Value, data: Value) -> Error {
        filter(config, data).await.unwrap_err()
    }

    fn rows() -> Value {
        value!([{"id": "1", "value": "10"}, {"id": "2", "value": "20"}, {"id": "3", "value": "5"}, {"id": "4"}])
    }

    #[tokio::test]
    async fn numeric_text_is_compared_with_a_number() {
        let config = value!({"field": "value", "operator": ">=", "value": 10});
        let expected = value!([{"id": "1", "value": "10"}, {"id": "2", "value": "20"}]);
        assert_eq!(filter(config, rows()).await.unwrap(), expected);
    }

    #[tokio::test]
    async fn items_themselves_are_compared_without_a_field() {
        let config = value!({"operator": ">", "value": 3});
        assert_eq!(filter(config, value!([1, 5, "4", null, "x"])).await.unwrap(), value!([5, "4"]));
    }

    #[tokio::test]
    async fn values_without_an_order_are_reported_with_a_count() {
        for config in [value!({"operator": ">", "value": 30}), value!({"condition": "item > 30"})] {
            let node = node(config).unwrap();
            let outputs = node.run(value!({"data": ["180,5", "40 °C", "NAN", "", null, 7]})).await.unwrap();
            assert_eq!(outputs.get("filtered_data"), Some(&value!(["180,5"])));
            let (count, example) = node.warnings().remove(0);
            assert_eq!((count, example.message()), (2, "`40 °C` cannot be compared with `30`"));
        }
    }

    #[tokio::test]
    async fn dot_path_resolves_and_a_missing_field_is_null() {
        let data = value!([{"a": {"b": 1}}, {"a.b": 1}, {"a": {}}, {"c": 1}]);
        let equal = value!({"field": "a.b", "value": 1});
        assert_eq!(filter(equal, data.clone()).await.unwrap(), value!([{"a": {"b": 1}}, {"a.b": 1}]));
        let missing = value!({"field": "a.b", "operator": "is_null"});
        assert_eq!(filter(missing, data).await.unwrap(), value!([{"a": {}}, {"c": 1}]));
    }

    #[tokio::test]
    async fn condition_applies_alone_or_with_the_comparison() {
        let data = value!([{"n": 1, "s": "a"}, {"n": 5, "s": "b"}, {"n": 9, "s": "a"}]);
        let condition_only = value!({"condition": "n > 2 and item.s == 'a'"});
        assert_eq!(filter(condition_only, data.clone()).await.unwrap(), value!([{"n": 9, "s": "a"}]));
        let both = value!({"condition": "n < 9", "field": "s", "value": "a"});
        assert_eq!(filter(both, data).await.unwrap(), value!([{"n": 1, "s": "a"}]));
    }

    #[tokio::test]
    async fn texts_that_are_false_do_not_match() {
        let data = value!([{"released": "true"}, {"released": "FALSE"}, {"released": "0"}]);
        for config in [
            value!({"condition": "released"}),
            value!({"condition": "released == true"}),
            value!({"field": "released", "value": true}),
        ] {
            assert_eq!(filter(config, data.clone()).await.unwrap(), value!([{"released": "true"}]));
        }
    }

    #[tokio::test]
    async fn run_parameters_override_the_config() {
        let config = value!({"field": "value", "operator": ">=", "value": 10});
        let inputs = value!({"data": (rows()), "operator": "<"});
        let outputs = node(config).unwrap().run(inputs).await.unwrap();
        assert_eq!(outputs.get("filtered_data"), Some(&value!([{"id": "3", "value": "5"}])));
    }

    #[tokio::test]
    async fn invalid_input_is_rejected_with_its_location() {
        let error = node(value!({"condition": "n >"})).err().unwrap();
        assert!(error.message().contains("expression.syntax"), "{error}");
        let error = node(value!({"operator": "~"})).err().unwrap();
        assert!(error.message().contains("compare.operator"), "{error}");
        let error = node(value!({})).unwrap().run(value!({"data": [1], "operator": "~"})).await.unwrap_err();
        assert_eq!(error.code(), "compare.operator");
        let error = filter_error(value!({"operator": "in", "value": 1}), value!([1])).await;
        assert_eq!((error.code(), error.place()), ("compare.operand", Some("item 0")));
        let error = filter_error(value!({"condition": "typo > 1"}), value!([{"n": 1}])).await;
        assert_eq!((error.code(), error.place()), ("expression.eval", Some("item 0")));
        assert_eq!(filter_error(value!({}), value!("text")).await.code(), "input.kind");
    }

    #[tokio::test]
    async fn shared_input_list_is_not_modified() {
        let data = rows();
        filter(value!({"field": "id", "value": 1}), data.clone()).await.unwrap();
        assert_eq!(data, rows());
    }

    proptest! {
        #[test]
        fn batches_and_list_have_the_same_result(numbers in prop::collection::vec(-50_i64..50, 0..60), size in 1_usize..20) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let config = value!({"operator": ">", "value": 0});
                let items: Vec<Value> = numbers.into_iter().map(Value::from).collect();
                let expected = filter(config.clone(), Value::list(items.clone())).await.unwrap();
                let mut parts = Vec::new();
                for batch in items.chunks(size) {
                    let part = filter(config.clone(), Value::list(batch.to_vec())).await.unwrap();
                    parts.extend(part.into_list().unwrap());
                }
                assert_eq!(Value::list(parts), expected);
            });
        }
    }
}
