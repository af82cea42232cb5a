//! The `Merge` node: combines up to five values into one.

use std::collections::HashMap;

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Output, Outputs, Setup, Spec},
    ports,
    reading::key_text,
};
use kailash_nodes_kit::field::Field;
use schemars::JsonSchema;
use serde::Deserialize;

/// Combines up to five values by concatenating them, zipping them or merging them into one map.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Merge {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MergeType {
    Concat,
    Zip,
    MergeDict,
}

impl std::str::FromStr for MergeType {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        match name {
            "concat" => Ok(Self::Concat),
            "zip" => Ok(Self::Zip),
            "merge_dict" => Ok(Self::MergeDict),
            other => Err(Error::invalid("merge.type", format!("unknown merge_type `{other}`"))
                .with_hint("one of: concat zip merge_dict")),
        }
    }
}

const DATA_DOC: &str = "A value to merge. At least one is required.";

ports! {
    inputs In {
        DATA1 as Data: optional(Kind::Any, DATA_DOC),
        DATA2 as Data: optional(Kind::Any, DATA_DOC),
        DATA3 as Data: optional(Kind::Any, DATA_DOC),
        DATA4 as Data: optional(Kind::Any, DATA_DOC),
        DATA5 as Data: optional(Kind::Any, DATA_DOC),
        MERGE_TYPE as Data: with_default(
            Kind::Text,
            "concat",
            "concat: one list, in which a non-list value is one item; zip: a list of lists of the first items, the \
             second items and so on, as long as the shortest; merge_dict: one map, where the later value of a key wins",
        ),
        KEY as Data: optional(
            Kind::Text,
            "For merge_dict on lists of maps: the field by which maps are merged; `7` equals the string `\"7\"`. If a value occurs several times in one list, use Join.",
        ),
        SKIP_NONE: with_default(Kind::Bool, true, "Whether null values are omitted."),
    }
}

impl NodeType for Merge {
    fn spec() -> Spec {
        Spec::new("Merge", "logic", "Combines up to five values into one list or map.")
            .aliases(&["AsyncMerge"])
            .ports(In)
            .outputs([Output::new(
                "merged_data",
                Kind::Any,
                "The merged values. A single value is passed through unchanged.",
            )])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().ignored(&["strategy", "input_sources"]).without_effect(&["chunk_size"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        match setup.config.get("merge_type").and_then(Value::as_str) {
            Some(name) => name.parse::<MergeType>().map(drop).map_err(|error| error.at("merge_type")),
            None => Ok(()),
        }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::compute(merge))
    }
}

fn merge(mut inputs: Inputs, cx: &Context) -> Result<Outcome> {
    let merge_type = match inputs.get(In::MERGE_TYPE).and_then(Value::as_str) {
        Some(name) => name.parse()?,
        None => MergeType::Concat,
    };
    let key = inputs.get(In::KEY).and_then(Value::as_str).map(str::to_owned);
    let skip_none = inputs.bool(In::SKIP_NONE)?.unwrap_or(true);
    let mut values: Vec<Value> = (In::DATA1..=In::DATA5).filter_map(|index| inputs.take(index)).collect();
    if values.is_empty() {
        return Err(Error::missing("merge.empty", "nothing to merge")
            .with_hint("connect or set at least one of data1 to data5"));
    }
    if skip_none {
        values.retain(|value| !value.is_null());
    }
    if values.len() > 1 {
        // The same list may be passed five times, and each number of an array expands to a value.
        let length = |value: &Value| {
            value.as_array().map_or_else(|| value.as_list().map_or(0, <[_]>::len), |array| array.len())
        };
        let count: usize = values.iter().map(length).sum();
        cx.check_value_bytes("the merged items", (count as u64).saturating_mul(size_of::<Value>() as u64))?;
    }
    let merged = match values.len() {
        0 => Value::Null,
        1 => values.swap_remove(0),
        _ => match merge_type {
            MergeType::Concat => values.into_iter().flat_map(items).collect(),
            MergeType::Zip => zip(values.into_iter().map(items).collect()),
            MergeType::MergeDict => merge_maps(values, key.as_deref(), cx)?,
        },
    };
    Ok(Outputs::one(merged).into())
}

/// Returns the items of a list or array. Any other value is a single item.
fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(array) => (0..array.len()).filter_map(|index| array.numbers().get(index)).collect(),
        other => other.into_list().unwrap_or_else(|other| vec![other]),
    }
}

fn zip(lists: Vec<Vec<Value>>) -> Value {
    let mut lists: Vec<_> = lists.into_iter().map(Vec::into_iter).collect();
    std::iter::from_fn(|| lists.iter_mut().map(Iterator::next).collect::<Option<Vec<_>>>())
        .map(Value::from)
        .collect()
}

fn merge_maps(values: Vec<Value>, key: Option<&str>, cx: &Context) -> Result<Value> {
    if values.iter().all(|value| value.as_map().is_some()) {
        let mut merged = Map::new();
        for map in values {
            merged.extend(map.into_map().unwrap_or_default());
        }
        return Ok(merged.into());
    }
    let Some(key) = key else {
        return Err(Error::invalid("merge.kind", "merge_dict requires maps")
            .with_hint("set `key` to merge lists of maps, or use merge_type concat"));
    };
    values.iter().try_for_each(|list| reject_conflicting_rows(list, key))?;
    let mut rows: Vec<Map> = Vec::new();
    let mut positions: HashMap<String, usize> = HashMap::new();
    let values: Vec<Value> = values.into_iter().flat_map(items).collect();
    Field::new(key).check_present(&values, cx)?;
    for value in values {
        let row = value.into_map().map_err(|other| {
            Error::invalid(
                "merge.kind",
                format!("merge_dict by `{key}` requires lists of maps, not of {}", other.kind()),
            )
        })?;
        match row.get(key).map(key_text).transpose()? {
            Some(id) => match positions.get(&id) {
                Some(index) => rows[*index].extend(row),
                None => {
                    positions.insert(id, rows.len());
                    rows.push(row);
                }
            },
            None => rows.push(row),
        }
    }
    Ok(rows.into_iter().map(Value::from).collect())
}

/// Rejects a list in which maps with the same key conflict, because merging would keep only the last value.
///
/// # Errors
/// Kind `Conflict`, code `merge.duplicate`.
fn reject_conflicting_rows(list: &Value, key: &str) -> Result<()> {
    let mut merged: HashMap<String, Map> = HashMap::new();
    for row in list.as_list().unwrap_or_default().iter().filter_map(Value::as_map) {
        let Some(id) = row.get(key).map(key_text).transpose()? else { continue };
        let merged_row = merged.entry(id).or_default();
        for (name, value) in row.iter().filter(|(name, _)| name.as_str() != key) {
            if merged_row.insert(name.clone(), value.clone()).is_some_and(|other| other != *value) {
                let id = row.get(key).map(Value::to_json).transpose()?.unwrap_or_default();
                let message =
                    format!("two maps of one list have {id} as `{key}`, and different values of `{name}`");
                return Err(Error::new(ErrorKind::Conflict, "merge.duplicate", message)
                    .with_retry(Retry::Never)
                    .with_hint("use Join to combine each of them with the other list"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn run(config: Value) -> Result<Value> {
        let node = NodeTest::new::<Merge>(config, &Services::default())?;
        Ok(node.run(value!({})).await?.remove("merged_data").unwrap())
    }

    #[tokio::test]
    async fn concat_puts_lists_and_single_values_into_one_list() {
        assert_eq!(run(value!({"data1": 7, "data2": 14, "data3": 21})).await.unwrap(), value!([7, 14, 21]));
        assert_eq!(run(value!({"data1": [1, 2], "data5": [3]})).await.unwrap(), value!([1, 2, 3]));
    }

    #[tokio::test]
    async fn zip_ends_with_the_shortest_list() {
        let config = value!({"data1": [1, 2, 3], "data2": ["a", "b"], "merge_type": "zip"});
        assert_eq!(run(config).await.unwrap(), value!([[1, "a"], [2, "b"]]));
    }

    #[tokio::test]
    async fn merge_dict_lets_the_later_value_win() {
        let config = value!({"data1": {"a": 1, "b": 1}, "data2": {"b": 2}, "merge_type": "merge_dict"});
        assert_eq!(run(config).await.unwrap(), value!({"a": 1, "b": 2}));
    }

    #[tokio::test]
    async fn merge_dict_joins_rows_of_lists_by_key() {
        let config = value!({
            "data1": [{"id": "1", "a": "x"}, {"id": 2, "a": "y"}, {"id": "01"}],
            "data2": [{"id": 2.0, "b": true}, {"b": false}, {"id": 1, "c": 3}],
            "merge_type": "merge_dict",
            "key": "id",
        });
        let expected = value!([
            {"id": 1, "a": "x", "c": 3}, {"id": 2, "a": "y", "b": true}, {"id": "01"}, {"b": false},
        ]);
        assert_eq!(run(config).await.unwrap(), expected);
    }

    #[tokio::test]
    async fn merge_dict_rejects_conflicting_rows_with_the_same_key() {
        let config = value!({
            "data1": [{"cust": 1, "order": "A"}, {"cust": 1, "order": "B"}],
            "data2": [{"cust": 1, "name": "Ann"}],
            "merge_type": "merge_dict",
            "key": "cust",
        });
        let error = run(config).await.unwrap_err();
        assert!(error.code() == "merge.duplicate" && error.message().contains("`order`"), "{error}");
        assert!(error.hint().unwrap().contains("Join"));
        let harmless = value!({
            "data1": [{"id": 1, "a": 1}, {"id": 1, "b": 2}], "data2": [], "merge_type": "merge_dict", "key": "id",
        });
        assert_eq!(run(harmless).await.unwrap(), value!([{"id": 1, "a": 1, "b": 2}]));
    }

    #[tokio::test]
    async fn single_value_is_passed_through() {
        let node = NodeTest::new::<Merge>(value!({}), &Services::default()).unwrap();
        let outputs = node.run(value!({"data1": null, "data2": {"a": 1}})).await.unwrap();
        assert_eq!(outputs.get("merged_data"), Some(&value!({"a": 1})));
        let outputs = node.run(value!({"data1": null, "data2": 1, "skip_none": false})).await.unwrap();
        assert_eq!(outputs.get("merged_data"), Some(&value!([null, 1])));
    }

    #[tokio::test]
    async fn merging_nothing_is_an_error() {
        assert_eq!(run(value!({})).await.unwrap_err().code(), "merge.empty");
    }

    #[tokio::test]
    async fn unknown_merge_type_is_reported_at_validation() {
        assert!(
            run(value!({"data1": 1, "merge_type": "join"}))
                .await
                .unwrap_err()
                .message()
                .contains("merge.type")
        );
    }

    #[tokio::test]
    async fn merge_dict_of_other_values_is_an_error() {
        let config = value!({"data1": {"a": 1}, "data2": 3, "merge_type": "merge_dict"});
        assert_eq!(run(config).await.unwrap_err().code(), "merge.kind");
    }
}
