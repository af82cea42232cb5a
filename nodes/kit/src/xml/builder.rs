//! Builds values from the tags and the text of XML documents.

use std::{borrow::Cow, ops::Range};

use indexmap::IndexMap;
use kailash_core::{Error, ErrorKind, Map, Reservation, Result, Retry, Text, Value, node::Context};

use super::selector::ElementSelector;

/// Each level may become a list of maps, and the result must still be valid as JSON, which allows 127 levels.
const MAX_DEPTH: usize = 60;

/// Estimates of the memory for a map, and for one field without its texts.
const MAP_BYTES: usize = 128;
const FIELD_BYTES: usize = 64;

/// The names and values of the attributes of one tag.
pub(super) type TagAttributes<'a> = Vec<(&'a str, Cow<'a, str>)>;

/// How elements become values.
pub struct ValueShape {
    /// The elements that are always lists.
    pub lists: Vec<ElementSelector>,
    /// Whether another element that is repeated causes a warning.
    pub warns_of_repeats: bool,
    /// The elements that are returned in place of the document.
    pub rows: Option<ElementSelector>,
    /// The field for the name of a row's element.
    pub name_field: Option<Text>,
    /// What each row gets from the elements around it.
    pub keep: Vec<KeptAttribute>,
    /// `None` if attributes are left out.
    pub attribute_prefix: Option<String>,
    /// The field for the text of an element that is a map.
    pub text_field: Text,
    /// Whether names keep their namespace prefixes.
    pub has_prefixes: bool,
}

impl ValueShape {
    /// What the field of an attribute starts with by default.
    pub const ATTRIBUTE_PREFIX: &str = "@";
    /// The default of `text_field`.
    pub const TEXT_FIELD: &str = "#text";
}

/// An attribute of an enclosing element that each row gets.
pub struct KeptAttribute {
    /// The field of the row.
    pub field: Text,
    /// The enclosing element.
    pub element: ElementSelector,
    /// The name of its attribute.
    pub attribute: String,
}

/// An element whose end tag is still to come.
#[derive(Default)]
struct OpenElement {
    /// Whether it is part of the result. The elements around the rows are not.
    is_built: bool,
    is_row: bool,
    is_nil: bool,
    attributes: Map,
    children: IndexMap<Text, Vec<Value>>,
    /// The value of each kept attribute, as the rows within this element get it.
    kept: Vec<Value>,
    /// Where its text and that of its children lie in the collected text, without the indentation around them.
    span: Option<Range<usize>>,
    has_own_text: bool,
}

impl OpenElement {
    fn extend_span(&mut self, span: Range<usize>) {
        self.span.get_or_insert(span.start..span.end).end = span.end;
    }
}

/// Collects the documents that it is given, or their rows.
pub struct ValueBuilder<'a> {
    shape: &'a ValueShape,
    cx: &'a Context,
    memory: Reservation,
    /// The open elements and their names, from the root on.
    elements: Vec<OpenElement>,
    names: Vec<Text>,
    /// All text of the present document or row, in its order.
    text: String,
    values: Vec<Value>,
    /// The number of values before the present document.
    earlier_values: usize,
}

impl<'a> ValueBuilder<'a> {
    /// Creates a builder whose memory counts against the budget of `cx`.
    #[must_use]
    pub fn new(shape: &'a ValueShape, cx: &'a Context) -> Self {
        Self {
            shape,
            cx,
            memory: cx.reservation("the values of an XML document"),
            elements: Vec::new(),
            names: Vec::new(),
            text: String::new(),
            values: Vec::new(),
            earlier_values: 0,
        }
    }

    /// Returns the documents, or their rows.
    #[must_use]
    pub fn into_values(self) -> Vec<Value> {
        self.values
    }

    /// Returns the name of the innermost open element.
    pub(super) fn open_element(&self) -> Option<&str> {
        self.names.last().map(Text::as_str)
    }

    pub(super) fn open(&mut self, name: &str, attributes: &TagAttributes<'_>) -> Result<()> {
        if self.elements.len() == MAX_DEPTH {
            let message = format!("the elements are nested more than {MAX_DEPTH} levels deep");
            let error = Error::new(ErrorKind::Limit, "xml.depth", message).with_retry(Retry::Never);
            return Err(error.with_fixed_limit("check that each element has its end tag"));
        }
        let local_name = name.rsplit(':').next().unwrap_or(name);
        self.names.push(Text::from(if self.shape.has_prefixes { name } else { local_name }));

        let mut element = OpenElement::default();
        match &self.shape.rows {
            Some(rows) if !self.elements.last().is_some_and(|parent| parent.is_built) => {
                element.is_row = rows.selects(&self.names);
                element.is_built = element.is_row;
                element.kept = self.kept_values(attributes);
            }
            _ => element.is_built = true,
        }

        if element.is_built {
            self.memory.grow((FIELD_BYTES + name.len()) as u64)?;
            for (name, value) in attributes {
                if name.ends_with(":nil") {
                    element.is_nil = *value == "true" || *value == "1";
                } else if let Some(prefix) = &self.shape.attribute_prefix {
                    self.memory.grow((FIELD_BYTES + name.len() + value.len()) as u64)?;
                    element.attributes.insert(format!("{prefix}{name}"), &**value);
                }
            }
        }
        self.elements.push(element);
        Ok(())
    }

    /// Returns the kept attributes within the element that is being opened with `attributes`.
    fn kept_values(&self, attributes: &TagAttributes<'_>) -> Vec<Value> {
        let mut values = match self.elements.last() {
            Some(parent) => parent.kept.clone(),
            None => vec![Value::Null; self.shape.keep.len()],
        };
        for (kept, value) in self.shape.keep.iter().zip(&mut values) {
            if kept.element.selects(&self.names) {
                let own = attributes.iter().find(|(name, _)| *name == kept.attribute);
                *value = own.map(|(_, text)| &**text).into();
            }
        }
        values
    }

    /// Adds text whose white space is indentation if it comes first or last in its element.
    pub(super) fn add_text(&mut self, text: &str) {
        let indentation = text.len() - text.trim_ascii_start().len();
        self.collect(text, indentation..text.trim_ascii_end().len());
    }

    /// Adds the text of a CDATA section or of a reference.
    pub(super) fn add_exact_text(&mut self, text: &str) {
        self.collect(text, 0..text.len());
    }

    fn collect(&mut self, text: &str, significant: Range<usize>) {
        let Some(element) = self.elements.last_mut().filter(|element| element.is_built) else { return };
        if !significant.is_empty() {
            element.extend_span(self.text.len() + significant.start..self.text.len() + significant.end);
            element.has_own_text = true;
        }
        self.text.push_str(text);
    }

    pub(super) fn close(&mut self) -> Result<()> {
        let Some(element) = self.elements.pop() else { return Ok(()) };
        let name = self.names.last().cloned().unwrap_or_default();
        let span = element.span.clone();

        if element.is_row {
            let row = self.row_of(element, &name)?;
            self.values.push(row.into());
            self.text.clear();
        } else if element.is_built {
            let value = self.value_of(element)?;
            if let Some(parent) = self.elements.last_mut() {
                parent.children.entry(name.clone()).or_default().push(value);
                span.into_iter().for_each(|span| parent.extend_span(span));
            } else {
                self.values.push(Map::from_iter([(name.clone(), value)]).into());
                self.text.clear();
            }
        }

        self.names.pop();
        if self.names.is_empty()
            && std::mem::replace(&mut self.earlier_values, self.values.len()) == self.values.len()
        {
            // The document may be a device's report of an error.
            self.cx.warn("xml.no_rows", 1, || {
                Error::invalid(
                    "xml.no_rows",
                    format!("`rows` selects nothing in a document `{:.60}`", name.as_str()),
                )
                .with_hint("check `rows` and its letter case, unless the document may be empty")
            });
        }
        Ok(())
    }

    /// Converts the innermost element, whose name is still the last one.
    fn value_of(&mut self, mut element: OpenElement) -> Result<Value> {
        self.add_missing_lists(&mut element);
        if !element.attributes.is_empty() || !element.children.is_empty() {
            return self.map_of(element).map(Value::from);
        }
        if element.is_nil && !element.has_own_text {
            return Ok(Value::Null);
        }
        self.text_of(&element)
    }

    fn row_of(&mut self, mut element: OpenElement, name: &Text) -> Result<Map> {
        self.add_missing_lists(&mut element);
        let kept = std::mem::take(&mut element.kept);
        let mut row = self.map_of(element)?;

        self.memory.grow((FIELD_BYTES * (1 + kept.len())) as u64)?;
        if let Some(field) = &self.shape.name_field {
            insert_new(&mut row, field, Value::Str(name.clone()))?;
        }
        for (attribute, value) in self.shape.keep.iter().zip(kept) {
            insert_new(&mut row, &attribute.field, value)?;
        }
        Ok(row)
    }

    fn add_missing_lists(&self, element: &mut OpenElement) {
        for child in self.shape.lists.iter().filter_map(|list| list.child_of(&self.names)) {
            element.children.entry(child.clone()).or_default();
        }
    }

    fn map_of(&mut self, mut element: OpenElement) -> Result<Map> {
        self.memory.grow(MAP_BYTES as u64)?;
        let mut fields = std::mem::take(&mut element.attributes);

        for (name, values) in std::mem::take(&mut element.children) {
            let value = self.children_value(&name, values);
            insert_new(&mut fields, &name, value)?;
        }
        if element.has_own_text {
            let text = self.text_of(&element)?;
            insert_new(&mut fields, &self.shape.text_field, text)?;
        }
        Ok(fields)
    }

    /// Returns the value of the field for the children `name` of the innermost element.
    fn children_value(&mut self, name: &Text, mut values: Vec<Value>) -> Value {
        self.names.push(name.clone());
        let is_listed = self.shape.lists.iter().any(|list| list.selects(&self.names));
        self.names.pop();

        if !is_listed && values.len() == 1 {
            return values.pop().unwrap_or_default();
        }
        if !is_listed && self.shape.warns_of_repeats {
            self.cx.warn("xml.repeated", 1, || {
                let path = format!("{:.60}/{:.60}", self.open_element().unwrap_or_default(), name.as_str());
                Error::invalid("xml.repeated", format!("`{path}` is a list only because it is repeated"))
                    .with_hint(format!("add `{path}` to `lists`, so that a single one is a list too"))
            });
        }
        Value::list(values)
    }

    fn text_of(&mut self, element: &OpenElement) -> Result<Value> {
        let span = element.span.clone().unwrap_or_default();
        self.memory.grow(span.len() as u64)?;
        Ok(Value::from(&self.text[span]))
    }
}

fn insert_new(fields: &mut Map, name: &Text, value: Value) -> Result<()> {
    if fields.insert(name.clone(), value).is_none() {
        return Ok(());
    }
    Err(Error::invalid(
        "xml.field",
        format!("two values of the element would get the field `{:.60}`", name.as_str()),
    )
    .with_hint("choose another name in `attribute_prefix`, `text_field`, `name_field` or `keep`"))
}
