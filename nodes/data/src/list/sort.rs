//! `Sort`: sorts a list by its items or by one of their fields.

use std::cmp::Ordering;

use kailash_core::{
    Kind, Result, Value,
    comparison::{Comparison, SortKey},
    import::SdkNode,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Spec},
    ports,
};
use kailash_nodes_kit::field::{Field, comparing};
use schemars::JsonSchema;
use serde::Deserialize;

use super::total_rows::TotalFinder;

/// Sorts a list. The sort is stable, also in reverse.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SortNode {
    /// How text is ordered: `number` sorts numeric text by value among the numbers, and `text` sorts all text by code
    /// points.
    compare: Comparison,
    /// Whether to accept a `field` that no item has.
    optional: bool,
}

ports! {
    inputs In {
        DATA as Data: required(
            Kind::List,
            "The items. Kinds sort in this order: booleans, numbers (including numeric text), times, other text (by code points), bytes, lists, maps.",
        ),
        FIELD as Data: optional(Kind::Text, "The field or dot path to sort map items by."),
        REVERSE: with_default(
            Kind::Bool,
            false,
            "Whether to sort in descending order. Numbers and times then come first. Null and missing fields always come last.",
        ),
    }
    outputs Out {
        SORTED_DATA: new(Kind::List, "The sorted items."),
    }
}

impl NodeType for SortNode {
    fn spec() -> Spec {
        Spec::new("Sort", "data", "Sorts a list.").ports(In).ports(Out)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("compare", "text").set("optional", true)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let comparison = self.compare;
        let optional = self.optional;
        Ok(Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let items = inputs.list(In::DATA)?;
            let field = Field::from_input(&inputs, In::FIELD);
            let reverse = inputs.bool(In::REVERSE)?.unwrap_or(false);
            let sorted = match field {
                None => {
                    let order = comparing(None, cx, || sorted_indices(&items, comparison, reverse));
                    permute(items, order)
                }
                Some(field) => {
                    if !optional {
                        field.check_present(&items, cx)?;
                    }
                    let mut values: Vec<Value> =
                        items.iter().map(|item| field.get(item).unwrap_or_default()).collect();
                    let summed =
                        if matches!(comparison, Comparison::Text) { Vec::new() } else { vec![field.clone()] };
                    for total in TotalFinder::new(summed, Vec::new(), "comes last").find(&items, cx) {
                        values[total] = Value::Null;
                    }
                    let order = comparing(Some(&field), cx, || sorted_indices(&values, comparison, reverse));
                    permute(items, order)
                }
            };
            Ok(Outcome::Done(Outputs::one(sorted)))
        }))
    }
}

/// Returns the indices of `values` in sorted order. In both directions, words follow numbers, and null is last.
fn sorted_indices(values: &[Value], comparison: Comparison, reverse: bool) -> Vec<usize> {
    let keys: Vec<SortKey<'_>> = values.iter().map(|value| SortKey::new(comparison, value)).collect();
    let compare = |a: usize, b: usize| -> Ordering {
        let order = keys[a].cmp(&keys[b]);
        if reverse && !values[a].is_null() && !values[b].is_null() {
            keys[b].is_measure().cmp(&keys[a].is_measure()).then(order.reverse())
        } else {
            order
        }
    };
    let mut order: Vec<usize> = (0..values.len()).collect();
    order.sort_by(|a, b| compare(*a, *b));
    SortKey::check_all(order.iter().map(|index| &keys[*index]));
    order
}

fn permute(items: Vec<Value>, order: Vec<usize>) -> Vec<Value> {
    let mut items: Vec<Option<Value>> = items.into_iter().map(Some).collect();
    order.into_iter().filter_map(|index| items.get_mut(index)?.take()).collect()
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn sort(config: Value, data: Value) -> Value {
        let node = NodeTest::new::<SortNode>(config, &Services::default()).unwrap();
        node.run(value!({"data": data})).await.unwrap().get("sorted_data").cloned().unwrap()
    }

    #[tokio::test]
    async fn items_sort_in_both_directions_with_numeric_text_by_value() {
        assert_eq!(sort(value!({}), value!([3, 1.5, 2])).await, value!([1.5, 2, 3]));
        assert_eq!(sort(value!({"reverse": true}), value!(["9", "10", "b"])).await, value!(["10", "9", "b"]));
        let prices = value!(["100", "n/a", "7.50", 20, "", "03"]);
        assert_eq!(sort(value!({}), prices).await, value!(["03", "7.50", 20, "100", "", "n/a"]));
        assert_eq!(sort(value!({"compare": "text"}), value!(["9", "10"])).await, value!(["10", "9"]));
        assert_eq!(sort(value!({}), value!([])).await, value!([]));
    }

    #[tokio::test]
    async fn sort_by_field_is_stable_with_missing_values_last() {
        let data =
            value!([{"i": 1, "v": 2}, {"i": 2}, {"i": 3, "v": 1}, {"i": 4, "v": 2}, {"i": 5, "v": null}]);
        let ids = |sorted: Value| {
            let rows = sorted.into_list().unwrap();
            rows.iter().map(|row| row.get("i").and_then(Value::as_i64).unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(ids(sort(value!({"field": "v"}), data.clone()).await), [3, 1, 4, 2, 5]);
        assert_eq!(ids(sort(value!({"field": "v", "reverse": true}), data).await), [1, 4, 3, 2, 5]);
    }

    #[tokio::test]
    async fn total_does_not_lead_a_descending_sort() {
        let data = value!([{"v": 1}, {"v": 2}, {"k": "Total", "v": 3}]);
        let sorted = sort(value!({"field": "v", "reverse": true}), data).await;
        assert_eq!(sorted, value!([{"v": 2}, {"v": 1}, {"k": "Total", "v": 3}]));
    }

    #[tokio::test]
    async fn mixed_kinds_do_not_fail() {
        let sorted = sort(value!({}), value!(["a", null, 2, [1], true, {"a": 1}, 1])).await;
        assert_eq!(sorted, value!([true, 1, 2, "a", [1], {"a": 1}, null]));
    }

    #[tokio::test]
    async fn unknown_field_is_an_error_unless_optional() {
        let data = value!([{"Qty": 1}, {"Qty": 2}]);
        let run = async |config| {
            let node = NodeTest::new::<SortNode>(config, &Services::default()).unwrap();
            node.run(value!({"data": (data.clone())})).await
        };
        let error = run(value!({"field": "qtty"})).await.unwrap_err();
        assert_eq!((error.code(), error.message()), ("data.field", "no item has a field `qtty`"));
        assert_eq!(error.hint(), Some("did you mean `Qty`?"));
        assert!(run(value!({"field": "qtty", "optional": true})).await.is_ok());
    }
}
