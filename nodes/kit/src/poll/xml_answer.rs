//! Lets `poll.items` and `poll.next` read the elements of an answer in XML, as they read the fields of one in JSON.

use kailash_core::{Result, Text, Value, expr::PartialExpr, node::Context};

use super::Poll;
use crate::{
    field::ITEM,
    xml::{self, ElementSelector, ValueBuilder, ValueShape},
};

impl Poll {
    /// Returns the `answer` as `next` reads it, and its items. Without `items`, XML stays one item of text.
    pub(super) fn read_answer(&self, answer: Value, cx: &Context) -> Result<(Value, Vec<Value>)> {
        let has_item_fields = self.items.as_deref().is_some_and(reads_fields);
        let has_next_field = self.next.as_deref().is_some_and(reads_fields);
        let document = match answer.as_str() {
            Some(text) if (has_item_fields || has_next_field) && text.trim_start().starts_with('<') => {
                self.read_xml(text, cx)?
            }
            _ => answer.clone(),
        };

        let items = self.items_of(if has_item_fields { &document } else { &answer })?;
        Ok((if has_next_field { document } else { answer }, items))
    }

    fn read_xml(&self, text: &str, cx: &Context) -> Result<Value> {
        let shape = ValueShape {
            lists: self.items.as_deref().and_then(element_of).into_iter().collect(),
            warns_of_repeats: false,
            rows: None,
            name_field: None,
            keep: Vec::new(),
            attribute_prefix: Some(ValueShape::ATTRIBUTE_PREFIX.to_owned()),
            text_field: ValueShape::TEXT_FIELD.into(),
            has_prefixes: false,
        };

        let mut builder = ValueBuilder::new(&shape, cx);
        xml::read(text, &mut builder, cx)?;
        Ok(builder.into_values().pop().unwrap_or_default())
    }
}

/// An expression that names `item` reads the text of the answer itself.
fn reads_fields(expression: &PartialExpr) -> bool {
    expression.expression().variables().iter().all(|variable| variable.name != ITEM)
}

/// Returns the element that `items` names, which is a list also in an answer that has one of them or none.
fn element_of(items: &PartialExpr) -> Option<ElementSelector> {
    let lookups: Vec<&[Text]> = items.needs().collect();
    let [steps] = lookups[..] else { return None };

    let path: Vec<&str> = steps.iter().map(Text::as_str).collect();
    ElementSelector::new(&format!("/{}", path.join("/")), false).ok()
}
