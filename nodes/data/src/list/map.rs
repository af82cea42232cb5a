//! `Map`: transforms each item of a list with an operation or an expression.

use kailash_core::{
    Error, Kind, Result, Size, Text, Value,
    columns::{Column, Columns, segments},
    comparison::not_a_number,
    data_warnings::reporting,
    node::{
        Body, BuildContext, Context, Inputs, ItemBatch, NodeType, Outcome, Outputs, Role, Run, Setup, Spec,
        StreamAdapter,
    },
    ports,
    reading::as_number,
};
use kailash_nodes_kit::field::{CANCEL_CHECK_ITEMS, Field, at_item, record_columns, with_streamed_item};
use schemars::JsonSchema;
use serde::Deserialize;

use super::item_expr::ItemExpr;
use crate::static_input;

/// Transforms the items of a list.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct MapNode {
    /// An expression over the item's keys and `item` that computes the new value, instead of `operation`: `price *
    /// 1.19`.
    #[schemars(transform = Role::Expression)]
    expression: Option<String>,
    /// Whether to accept a `field` that no item has.
    optional: bool,
}

/// If the new values of a column batch exceed this size, its rows are processed as items, which use smaller batches.
const MAX_BATCH_BYTES: u64 = 8 << 20;

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
        FIELD as Data: optional(
            Kind::Text,
            "The field or dot path that the operation reads. If not set, map items are unchanged.",
        ),
        NEW_FIELD as Data: optional(
            Kind::Text,
            "The field that receives the result. Defaults to `field`. With neither, an expression replaces the whole item.",
        ),
        OPERATION as Data: with_default(
            Kind::Text,
            "identity",
            "One of identity upper lower multiply add string. Null stays null. multiply and add accept numbers and numeric text, and return doubles. add concatenates two texts.",
        ),
        VALUE as Data: optional(Kind::Any, "The operand of multiply or add."),
    }
    outputs Out {
        MAPPED_DATA: new(Kind::List, "The transformed items, in input order.").streaming(),
    }
}

impl NodeType for MapNode {
    fn spec() -> Spec {
        Spec::new("Map", "data", "Transforms each item of a list.").ports(In).ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        static_input::validate(setup, "operation", MapOperation::parse)?;
        match &self.expression {
            Some(expression) => setup.expression("expression", expression).map(drop),
            None => Ok(()),
        }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let expression = self.expression.as_deref().map(ItemExpr::compile).transpose()?;
        Ok(Body::compute_with(MapBody { expression, optional: self.optional })
            .bounded()
            .with_stream_adapter(StreamAdapter::PerBatch))
    }
}

struct MapBody {
    expression: Option<ItemExpr>,
    optional: bool,
}

impl MapBody {
    /// Fails if the items lack the field that the operation reads.
    fn check_field(&self, items: &[Value], transform: &MapTransform<'_>, cx: &Context) -> Result<()> {
        match &transform.field {
            Some(field) if !self.optional && transform.expression.is_none() => field.check_present(items, cx),
            _ => Ok(()),
        }
    }

    fn map_batch(&self, batch: &mut ItemBatch, inputs: &Inputs, cx: &Context) -> Result<()> {
        let transform = MapTransform::new(&mut inputs.clone(), self.expression.as_ref())?;
        let limit = cx.max_value_bytes();
        batch.retain(cx, |item, index| {
            self.check_field(std::slice::from_ref(item), &transform, cx)?;
            transform.apply(item, index, limit, cx)?;
            Ok(true)
        })
    }

    fn map_list(&self, mut inputs: Inputs, cx: &Context) -> Result<Outcome> {
        let mut items = inputs.list(In::DATA)?;
        let transform = MapTransform::new(&mut inputs, self.expression.as_ref())?;
        self.check_field(&items, &transform, cx)?;

        let first = cx.first_index(items.len());
        let limit = cx.max_value_bytes();
        let mut bytes = 0_u64;
        let mut next = 0;
        while next < items.len() {
            let Some(segment) = segments(&items[next..]).next() else { break };
            let positions = next..next + segment.items.len();
            next = positions.end;
            let columnar = segment
                .batch
                .and_then(|(columns, rows)| transform.apply_columns(&columns.take(&rows), limit - bytes, cx));
            if let Some((mapped, new_bytes)) = columnar {
                cx.check()?;
                let mut rows = Vec::new();
                mapped.shared_rows(&mut rows);
                items[positions].swap_with_slice(&mut rows);
                bytes += new_bytes;
                continue;
            }
            for index in positions {
                bytes += transform.apply(&mut items[index], first + index, limit - bytes, cx)?;
            }
        }
        Ok(Outcome::Done(Outputs::one(items)))
    }
}

impl Run for MapBody {
    fn run(&self, inputs: Inputs, cx: &Context) -> Result<Outcome> {
        reporting(cx, || self.map_list(inputs, cx))
    }

    fn run_items(&self, batch: &mut ItemBatch, inputs: &Inputs, cx: &Context) -> Option<Result<()>> {
        Some(reporting(cx, || self.map_batch(batch, inputs, cx)))
    }

    fn run_columns(&self, columns: &Columns, mut inputs: Inputs, cx: &Context) -> Option<Columns> {
        let transform = MapTransform::new(&mut inputs, self.expression.as_ref()).ok()?;
        let (mapped, _) = reporting(cx, || transform.apply_columns(columns, cx.max_value_bytes(), cx))?;
        record_columns(columns, cx);
        Some(mapped)
    }
}

struct MapTransform<'a> {
    field: Option<Field>,
    target: Option<Text>,
    operation: MapOperation,
    value: Value,
    expression: Option<&'a ItemExpr>,
}

impl<'a> MapTransform<'a> {
    fn new(inputs: &mut Inputs, expression: Option<&'a ItemExpr>) -> Result<Self> {
        let field = Field::from_input(inputs, In::FIELD);
        let new_field = Field::from_input(inputs, In::NEW_FIELD);
        let target = new_field.as_ref().or(field.as_ref()).map(|field| Text::from(field.name()));
        let operation = MapOperation::parse(&inputs.text(In::OPERATION)?)?;
        let value = inputs.take(In::VALUE).unwrap_or_default();
        if expression.is_none() && operation.needs_value() && value.is_null() {
            let error = Error::missing("map.value", "`multiply` and `add` need a `value`");
            return Err(error.with_hint("set `value` in the config or as a run parameter"));
        }
        Ok(Self { field, target, operation, value, expression })
    }

    /// Returns the new value for the `item` at `index`, or `None` if it stays as it is.
    fn compute(&self, item: &Value, index: usize) -> Result<Option<Value>> {
        let input = match (self.expression, &self.field) {
            (Some(expression), _) => return expression.eval(item, index).map(Some),
            (None, None) if item.as_map().is_some() => return Ok(None),
            (None, Some(field)) if item.as_map().is_some() => field.get(item).unwrap_or_default(),
            (None, _) => item.clone(),
        };
        self.operation.apply(input, &self.value).map(Some).map_err(|error| at_item(error, index))
    }

    /// Transforms `item` in place, and returns the size of the new value, which must fit into `room` bytes. An error
    /// leaves the item as it was.
    fn apply(&self, item: &mut Value, index: usize, room: u64, cx: &Context) -> Result<u64> {
        if index.is_multiple_of(CANCEL_CHECK_ITEMS) {
            cx.check()?;
        }
        let computed = self.compute(item, index).map_err(|error| with_streamed_item(error, item, cx))?;
        let Some(result) = computed else { return Ok(0) };

        let bytes = Size::of(&result, room).bytes;
        if bytes > room {
            return Err(Size::exceeded("the mapped items", cx.max_value_bytes()));
        }
        match (item, &self.target) {
            (Value::Map(map), Some(target)) => {
                std::sync::Arc::make_mut(map).insert(target, result);
            }
            (item, _) => *item = result,
        }
        Ok(bytes)
    }

    /// Applies [`MapTransform::apply`] to all rows, and returns the result and the size of the new values. Returns
    /// `None` if the result is not a batch, the field is not a column, a row fails, or the size exceeds `limit`.
    fn apply_columns(&self, columns: &Columns, limit: u64, cx: &Context) -> Option<(Columns, u64)> {
        let rows = columns.all_rows();
        let mut values = Vec::with_capacity(rows.len());
        let mut bytes = 0_u64;
        let mut push = |value: Value| {
            bytes = bytes.saturating_add(Size::of(&value, limit).bytes);
            values.push(value);
            (bytes <= limit.min(MAX_BATCH_BYTES)).then_some(())
        };
        match (self.expression, &self.field, &self.target) {
            (Some(expression), _, None) => {
                let records = expression.records(columns)?;
                let bytes = rows.iter().map(|row| records.row_bytes(*row)).sum();
                return (bytes <= limit).then_some((records, bytes));
            }
            (Some(expression), ..) => {
                expression.eval_rows(columns, &rows, cx, |_, cell| push(cell.to_value()))?;
            }
            (None, None, _) => return Some((columns.clone(), 0)),
            (None, Some(field), _) => {
                let column = field.column(columns)?;
                rows.iter()
                    .try_for_each(|row| push(self.operation.apply(column.value(*row), &self.value).ok()?))?;
            }
        }
        Some((columns.with_column(self.target.clone()?, Column::from_values(&values)).ok()?, bytes))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MapOperation {
    Identity,
    Upper,
    Lower,
    Multiply,
    Add,
    Text,
}

impl MapOperation {
    fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "identity" => Self::Identity,
            "upper" => Self::Upper,
            "lower" => Self::Lower,
            "multiply" => Self::Multiply,
            "add" => Self::Add,
            "string" => Self::Text,
            _ => {
                let error = Error::invalid("map.operation", format!("unknown operation `{name}`"));
                return Err(error.with_hint("one of: identity upper lower multiply add string"));
            }
        })
    }

    fn needs_value(self) -> bool {
        matches!(self, Self::Multiply | Self::Add)
    }

    fn apply(self, item: Value, value: &Value) -> Result<Value> {
        Ok(match self {
            _ if item.is_null() => item,
            Self::Identity => item,
            Self::Upper => to_text(&item)?.to_uppercase().into(),
            Self::Lower => to_text(&item)?.to_lowercase().into(),
            Self::Text => to_text(&item)?.into(),
            Self::Multiply => (to_number(&item)? * to_number(value)?).into(),
            Self::Add
                if item.as_str().is_some() && as_number(value).is_none_or(|_| value.as_str().is_some()) =>
            {
                (to_text(&item)? + &to_text(value)?).into()
            }
            Self::Add => (to_number(&item)? + to_number(value)?).into(),
        })
    }
}

fn to_text(value: &Value) -> Result<String> {
    value.as_str().map_or_else(|| value.to_json(), |text| Ok(text.to_owned()))
}

fn to_number(value: &Value) -> Result<f64> {
    as_number(value).and_then(|number| number.as_f64()).ok_or_else(|| {
        not_a_number("map.number", value).with_hint("filter such items out first, or use `expression`")
    })
}

#[cfg(test)]
mod tests {
    use kailash_core::{Error, Services, testing::NodeTest, value};
    use proptest::prelude::*;

    use super::*;

    async fn map(config: Value, data: Value) -> Result<Value> {
        let node = NodeTest::new::<MapNode>(config, &Services::default())?;
        let outputs = node.run(value!({"data": data})).await?;
        Ok(outputs.get("mapped_data").cloned().unwrap_or_default())
    }

    async fn map_error(config: Value, data: Value) -> Error {
        map(config, data).await.unwrap_err()
    }

    #[tokio::test]
    async fn operations_transform_items() {
        let cases = [
            ("identity", value!(null), value!(["a", 1]), value!(["a", 1])),
            ("upper", value!(null), value!(["a", null]), value!(["A", null])),
            ("lower", value!(null), value!(["ÄB"]), value!(["äb"])),
            ("multiply", value!(2), value!([3, "4", 0.5]), value!([6.0, 8.0, 1.0])),
            ("add", value!(1), value!([3, 0.5]), value!([4.0, 1.5])),
            ("add", value!(1), value!(["9.50"]), value!([10.5])),
            ("add", value!("!"), value!(["a"]), value!(["a!"])),
            ("add", value!("0"), value!(["3"]), value!(["30"])),
            ("string", value!(null), value!([1, "a", [1]]), value!(["1", "a", "[1]"])),
        ];
        for (operation, value, data, expected) in cases {
            let config = value!({"operation": operation, "value": value});
            assert_eq!(map(config, data).await.unwrap(), expected, "{operation}");
        }
    }

    #[tokio::test]
    async fn result_is_stored_in_field_or_new_field() {
        let data = value!([{"p": "2", "q": 1}, {"q": 1}]);
        let same = value!({"field": "p", "operation": "multiply", "value": 3});
        assert_eq!(map(same, data.clone()).await.unwrap(), value!([{"p": 6.0, "q": 1}, {"q": 1, "p": null}]));
        let new = value!({"field": "p", "new_field": "r", "operation": "multiply", "value": 3});
        let expected = value!([{"p": "2", "q": 1, "r": 6.0}, {"q": 1, "r": null}]);
        assert_eq!(map(new, data.clone()).await.unwrap(), expected);
        assert_eq!(map(value!({"operation": "upper"}), data.clone()).await.unwrap(), data);
    }

    #[tokio::test]
    async fn expression_computes_the_new_value() {
        let data = value!([{"a": 1, "b": 2}]);
        let new = value!({"expression": "a + b", "new_field": "c"});
        assert_eq!(map(new, data.clone()).await.unwrap(), value!([{"a": 1, "b": 2, "c": 3}]));
        let replace = value!({"expression": "{'s': item.a * 10}"});
        assert_eq!(map(replace, data).await.unwrap(), value!([{"s": 10}]));
        assert_eq!(map(value!({"expression": "item * 2"}), value!([1, 2])).await.unwrap(), value!([2, 4]));
    }

    #[tokio::test]
    async fn invalid_input_is_rejected_with_its_location() {
        let error = map_error(value!({"operation": "cube"}), value!([1])).await;
        assert!(error.message().contains("map.operation"), "{error}");
        assert_eq!(map_error(value!({"operation": "add"}), value!([1])).await.code(), "map.value");
        let error = map_error(value!({"operation": "multiply", "value": 2}), value!([1, "x"])).await;
        assert_eq!((error.code(), error.place()), ("map.number", Some("item 1")));
        assert_eq!(error.message(), "`x` is not a number");
        let error = map_error(value!({"operation": "add", "value": 2}), value!(["n/a"])).await;
        assert_eq!((error.code(), error.message()), ("map.number", "`n/a` is not a number"));
        let error =
            map_error(value!({"expression": "p * 2", "field": "p"}), value!([{"p": "1"}, {"p": "n/a"}]))
                .await;
        assert_eq!(error.place(), Some("item 1"));
        assert!(error.message().ends_with("`n/a` is not a number"), "{error}");
        let error = map_error(value!({"field": "q", "operation": "upper"}), value!([{"p": "1"}])).await;
        assert_eq!(error.code(), "data.field");
        let error = map_error(value!({"expression": "("}), value!([])).await;
        assert!(error.message().contains("expression.syntax"), "{error}");
    }

    #[tokio::test]
    async fn shared_input_items_are_not_modified() {
        let data = value!([{"a": "x"}]);
        map(value!({"field": "a", "operation": "upper"}), data.clone()).await.unwrap();
        assert_eq!(data, value!([{"a": "x"}]));
    }

    proptest! {
        #[test]
        fn batches_and_list_have_the_same_result(numbers in prop::collection::vec(-50_i64..50, 0..60), size in 1_usize..20) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let config = value!({"operation": "multiply", "value": 3});
                let items: Vec<Value> = numbers.into_iter().map(Value::from).collect();
                let expected = map(config.clone(), Value::list(items.clone())).await.unwrap();
                let mut parts = Vec::new();
                for batch in items.chunks(size) {
                    parts.extend(map(config.clone(), Value::list(batch.to_vec())).await.unwrap().into_list().unwrap());
                }
                assert_eq!(Value::list(parts), expected);
            });
        }
    }
}
