//! `Split`: turns a list into items.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    expr::{EvaluationDeadline, Expr},
    memory_of,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outputs, Role, Setup, Spec, StreamAdapter},
    ports,
};
use kailash_nodes_kit::{
    field::{Field, at_item, eval},
    key::distinct_names,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::keyed::with_fields;

/// Emits each element of a list as an item.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Split {
    /// An expression for the list in an item, such as `payload.readings`. A map counts as a list of `key` and `value`,
    /// and null as an empty one. If omitted, an item that is a list is split, and any other passes.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    list: Option<String>,
    /// The fields or dot paths of the item that each element gets too, under their last name. An element that has such
    /// a field keeps its own, with a warning. A map such as `{order: id}` names them, and replaces fields of those names.
    #[serde(default)]
    keep: KeptFields,
}

/// Several fields, or several by name.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a list of fields, or a map of them by name")]
#[schemars(transform = Role::Data)]
enum KeptFields {
    Listed(Vec<String>),
    Named(#[schemars(with = "std::collections::BTreeMap<String, String>")] Map),
}

impl Default for KeptFields {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

/// A field of the item that each element gets.
struct KeptField {
    name: Text,
    field: Field,
    /// Whether it replaces the element's own field of that name.
    replaces: bool,
}

impl Split {
    fn kept_fields(&self) -> Result<Vec<KeptField>> {
        let mut kept = Vec::new();
        match &self.keep {
            KeptFields::Listed(paths) => {
                for (name, path) in distinct_names(paths, |path| path.rsplit('.').next())? {
                    kept.push(KeptField { name, field: Field::new(path), replaces: false });
                }
            }
            KeptFields::Named(paths) => {
                for (name, path) in paths {
                    let no_path = || {
                        Error::invalid("config.invalid", format!("`{name}` must be a field or a dot path"))
                    };
                    let field = Field::new(path.as_str().ok_or_else(no_path)?);
                    kept.push(KeptField { name: name.clone(), field, replaces: true });
                }
            }
        }
        Ok(kept)
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::Any, "The items, or a single one.").streaming(),
    }
    outputs Out {
        ITEMS: new(Kind::List, "The elements, in order.").streaming(),
    }
}

impl NodeType for Split {
    fn spec() -> Spec {
        Spec::new("Split", "stream", "Emits each element of a list as an item.").ports(In).ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.kept_fields().map_err(|error| error.at("keep"))?;
        self.list.as_deref().map(|list| setup.expression("list", list)).transpose().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let list = self.list.as_deref().map(Expr::compile).transpose()?;
        let keep: Arc<[KeptField]> = self.kept_fields()?.into();
        let split = move |mut inputs: Inputs, cx: &Context| {
            let items = inputs.value(In::DATA)?.into_list().unwrap_or_else(|single| vec![single]);
            let mut elements = Vec::with_capacity(items.len());
            let mut memory = cx.reservation("the elements");
            let _deadline = EvaluationDeadline::of(cx);
            for (index, item) in (cx.first_index(items.len())..).zip(items) {
                cx.check()?;
                let parts = match &list {
                    Some(list) => {
                        elements_of(eval(list, &item, index)?).map_err(|error| at_item(error, index))?
                    }
                    None => item.as_list().map_or_else(|| vec![item.clone()], <[Value]>::to_vec),
                };
                let parts: Vec<Value> =
                    parts.into_iter().map(|part| with_kept(part, &item, &keep, cx)).collect();
                memory.grow_for_work(memory_of(parts.iter(), u64::MAX))?;
                elements.extend(parts);
            }
            Ok(Outputs::one(elements).into())
        };
        Ok(Body::compute(split).bounded().with_stream_adapter(StreamAdapter::PerBatch))
    }
}

/// Returns `element` with the fields that it keeps of `item`.
fn with_kept(element: Value, item: &Value, keep: &[KeptField], cx: &Context) -> Value {
    if keep.is_empty() {
        return element;
    }

    let mut fields = with_fields(element, []).into_map().unwrap_or_default();
    for KeptField { name, field, replaces } in keep {
        let value = field.get(item).unwrap_or_default();
        match fields.get(name).filter(|own| !replaces && !own.is_null()) {
            None => drop(fields.insert(name.clone(), value)),
            Some(own) if *own == value || value.is_null() => {}
            Some(_) => cx.warn(&format!("split.keep {name}"), 1, || {
                let message = format!("an element has its own `{name}`, so it does not get that of its item");
                let hint = format!("give it another name, as in `keep: {{item_{name}: {}}}`", field.name());
                Error::invalid("split.keep", message).with_hint(hint)
            }),
        }
    }
    fields.into()
}

/// Returns the elements of a list or an array, or the entries of a map.
pub(super) fn elements_of(list: Value) -> Result<Vec<Value>> {
    match list {
        Value::Null => Ok(Vec::new()),
        Value::Map(map) => {
            let entry = |(key, value): (&Text, &Value)| kailash_core::value!({"key": (key.clone()), "value": (value.clone())});
            Ok(map.iter().map(entry).collect())
        }
        Value::List(_) | Value::Array(_) => Inputs::from_iter([Some(list)]).list(0),
        other => Err(Error::invalid("input.kind", format!("expected a list or a map, not {}", other.kind()))),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    /// Returns the elements of an order, and the messages of the warnings.
    async fn split(keep: Value) -> (Value, Vec<String>) {
        let node =
            NodeTest::new::<Split>(value!({"list": "lines", "keep": keep}), &Services::default()).unwrap();
        let order = value!({"id": 17, "hall": {"id": "a"}, "lines": [{"id": 1}, {"kg": 2}]});
        let elements = node.run(value!({"data": [order]})).await.unwrap().get("items").unwrap().clone();
        (elements, node.warnings().iter().map(|(_, warning)| warning.message().to_owned()).collect())
    }

    #[tokio::test]
    async fn element_keeps_its_own_field_with_a_warning() {
        let (elements, warnings) = split(value!(["id"])).await;
        assert_eq!(elements, value!([{"id": 1}, {"kg": 2, "id": 17}]));
        assert_eq!(warnings, ["an element has its own `id`, so it does not get that of its item"]);
    }

    #[tokio::test]
    async fn named_fields_are_added_or_replace() {
        let (elements, warnings) = split(value!({"order": "id", "id": "hall.id"})).await;
        assert_eq!(elements, value!([{"id": "a", "order": 17}, {"kg": 2, "order": 17, "id": "a"}]));
        assert!(warnings.is_empty());
    }

    #[tokio::test]
    async fn fields_with_the_same_last_name_are_named_by_all_steps() {
        let (elements, _) = split(value!(["id", "hall.id"])).await;
        assert_eq!(elements[1], value!({"kg": 2, "id": 17, "hall_id": "a"}));
    }
}
