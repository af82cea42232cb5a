//! `Split`: turns a list into items.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Value,
    expr::Expr,
    node::{
        Body, BuildContext, Context, Input, Inputs, NodeType, Output, Outputs, Setup, Spec, StreamAdapter,
        TextSyntax,
    },
};
use kailash_nodes_kit::field::{Field, at_item, eval};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::keyed::with_fields;

/// Emits each element of a list as an item.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Split {
    /// An expression for the list in an item, such as `payload.readings`. A map counts as a list of `key` and `value`,
    /// and null as an empty one. If omitted, an item that is a list is split, and any other passes.
    #[serde(default)]
    list: Option<String>,
    /// The fields or dot paths of the item that each element gets too, under their last name.
    #[serde(default)]
    keep: Vec<String>,
}

impl NodeType for Split {
    fn spec() -> Spec {
        Spec::new("Split", "stream", "Emits each element of a list as an item.")
            .inputs([Input::required("data", Kind::Any, "The items, or a single one.").streaming()])
            .outputs([Output::new("items", Kind::List, "The elements, in order.").streaming()])
    }

    fn syntax(parameter: &str) -> TextSyntax {
        if parameter == "list" { TextSyntax::Expression } else { TextSyntax::Plain }
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.list.as_deref().map(|list| setup.expression("list", list)).transpose().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let list = self.list.as_deref().map(Expr::compile).transpose()?;
        let keep: Arc<[Field]> = self.keep.iter().map(|name| Field::new(name)).collect();
        let split = move |mut inputs: Inputs, cx: &Context| {
            let items = inputs.value(0)?.into_list().unwrap_or_else(|single| vec![single]);
            let mut elements = Vec::with_capacity(items.len());
            for (index, item) in (cx.first_index(items.len())..).zip(items) {
                cx.check()?;
                let parts = match &list {
                    Some(list) => {
                        elements_of(eval(list, &item, index)?).map_err(|error| at_item(error, index))?
                    }
                    None => item.as_list().map_or_else(|| vec![item.clone()], <[Value]>::to_vec),
                };
                let kept =
                    || keep.iter().map(|field| (last_name(field), field.get(&item).unwrap_or_default()));
                elements.extend(
                    parts
                        .into_iter()
                        .map(|part| if keep.is_empty() { part } else { with_fields(part, kept()) }),
                );
            }
            Ok(Outputs::one(elements).into())
        };
        Ok(Body::compute(split).bounded().with_stream_adapter(StreamAdapter::PerBatch))
    }
}

fn last_name(field: &Field) -> &str {
    field.name().rsplit('.').next().unwrap_or_default()
}

/// Returns the elements of a list or an array, or the entries of a map.
pub(super) fn elements_of(list: Value) -> Result<Vec<Value>> {
    match list {
        Value::Null => Ok(Vec::new()),
        Value::Map(map) => {
            let entry = |(key, value): (&kailash_core::Text, &Value)| kailash_core::value!({"key": (key.clone()), "value": (value.clone())});
            Ok(map.iter().map(entry).collect())
        }
        Value::List(_) | Value::Array(_) => Inputs::from_iter([Some(list)]).list(0),
        other => Err(Error::invalid("input.kind", format!("expected a list or a map, not {}", other.kind()))),
    }
}
