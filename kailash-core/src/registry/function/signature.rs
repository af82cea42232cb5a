//! The ports of a function node, derived from the JSON Schemas of its types.

use std::{collections::BTreeSet, sync::Mutex};

use schemars::{JsonSchema, generate::SchemaSettings};
use serde::{
    Deserializer,
    de::{DeserializeOwned, Error as _, Visitor},
    forward_to_deserialize_any,
};
use serde_json::{Map as JsonMap, Value as Json};

use super::arguments::{Arguments, ITEM};
use crate::{
    Kind, Result, Text,
    locks::MutexExt,
    node::{Effect, Input, Output, Spec},
    registry::AS_ITEM,
    value::Mismatch,
};

/// What the Rust types of a function tell beyond the kinds of its ports.
#[derive(Clone, Default)]
pub(in crate::registry) struct FunctionTypes {
    /// The schema id of the argument, if that is a struct.
    pub(in crate::registry) argument: Option<String>,
    /// The schema id of the result.
    pub(in crate::registry) result: Option<String>,
    /// The kind of the items, if the result is a list.
    pub(in crate::registry) result_items: Kind,
    /// The name of each input with the kind of its items, if it takes a list.
    pub(in crate::registry) input_items: Vec<(Text, Kind)>,
}

/// The inputs and the output of a function.
#[doc(hidden)]
pub struct Signature {
    /// Each input with the schema of its type.
    inputs: Vec<(Input, Json)>,
    is_struct: bool,
    /// False if a field has an alias, is flattened, or is missing from the schema.
    is_positional: bool,
    /// The schemas of recursive types, which those of the inputs refer to.
    definitions: JsonMap<String, Json>,
    summary: &'static str,
    output: Kind,
    /// Whether the function is known never to return `None`.
    pub(super) always_emits: bool,
    pub(in crate::registry) types: FunctionTypes,
}

impl Signature {
    pub(super) fn without_inputs<R: JsonSchema>() -> Self {
        let (output, _) = schema_of::<R>();
        let id = R::schema_id();
        let result = id.strip_prefix("Option<").and_then(|inner| inner.strip_suffix('>')).unwrap_or(&id);
        Self {
            inputs: Vec::new(),
            types: FunctionTypes {
                result: Some(result.to_owned()),
                result_items: kind_of(&output["items"]),
                ..FunctionTypes::default()
            },
            is_struct: true,
            is_positional: false,
            definitions: JsonMap::new(),
            summary: "A function of this program.",
            output: kind_of(&output),
            always_emits: !output["type"].is_null() && !is_nullable(&output),
        }
    }

    pub(super) fn of<A: DeserializeOwned + JsonSchema, R: JsonSchema>() -> Self {
        let (schema, definitions) = schema_of::<A>();
        let signature = Self { definitions, ..Self::without_inputs::<R>() };
        let declared = field_names::<A>();
        let Some(declared) = declared.filter(|_| is_struct(&schema)) else {
            let input = input(ITEM, &schema, !is_nullable(&schema));
            return Self { inputs: vec![(input, schema)], is_struct: false, ..signature }.with_input_items();
        };
        let is_required =
            |name: &str| schema["required"].as_array().is_some_and(|all| all.contains(&name.into()));
        let fields = schema["properties"].as_object().into_iter().flatten();
        let mut inputs: Vec<_> =
            fields.map(|(name, field)| (input(name, field, is_required(name)), field.clone())).collect();
        // A schema sorts its properties by name.
        inputs.sort_by_key(|(input, _)| declared.iter().position(|name| input.name == *name));
        let summary = schema["description"].as_str().or_else(|| schema["title"].as_str());
        let types = FunctionTypes { argument: Some(A::schema_id().into_owned()), ..signature.types };
        let is_positional = inputs.iter().map(|(input, _)| input.name.as_str()).eq(declared.iter().copied());
        Self {
            inputs,
            is_positional,
            types,
            summary: summary.map_or(signature.summary, intern_summary),
            ..signature
        }
        .with_input_items()
    }

    fn with_input_items(mut self) -> Self {
        for (input, schema) in &self.inputs {
            self.types.input_items.push((input.name.clone(), kind_of(&schema["items"])));
        }
        self
    }

    /// Returns the input at which the argument can also arrive whole, if it is a struct.
    pub(super) fn whole_struct_input(&self) -> Option<Input> {
        self.types.argument.as_ref()?;
        if self.inputs.iter().any(|(input, _)| input.name == AS_ITEM) {
            return None;
        }
        Some(Input::required(ITEM, Kind::Map, "The argument of the function.").streaming())
    }

    pub(super) fn spec(&self, name: &'static str) -> Spec {
        Spec::new(name, "function", self.summary)
            .inputs(self.inputs.iter().map(|(input, _)| input.clone()))
            .outputs([Output::new("result", self.output, "What the function returns.").streaming()])
            .effect(Effect::Effectful)
    }

    /// Adds the full types of the inputs to the config `schema`, which has only their kinds.
    pub(in crate::registry) fn describe_inputs(self, schema: &mut Json) {
        for (input, field) in self.inputs {
            if let (Some(property), Json::Object(field)) =
                (schema["properties"][input.name.as_str()].as_object_mut(), field)
            {
                property.extend(field);
            }
        }
        if !self.definitions.is_empty() {
            schema["$defs"] = self.definitions.into();
        }
    }

    pub(super) fn arguments(&self) -> Arguments {
        let fields = self.inputs.iter().map(|(input, _)| (input.name.as_str().into(), input.required));
        Arguments { fields: self.is_struct.then(|| fields.collect()), is_positional: self.is_positional }
    }
}

fn schema_of<T: JsonSchema>() -> (Json, JsonMap<String, Json>) {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let mut generator = settings.into_generator();
    let schema = generator.subschema_for::<T>().to_value();
    (schema, generator.take_definitions(true))
}

/// Returns whether `schema` is that of a struct with named fields, as opposed to a map or an enum.
fn is_struct(schema: &Json) -> bool {
    let has = |keyword: &&str| schema.get(keyword).is_some_and(|value| *value != false);
    schema["type"] == "object"
        && !["additionalProperties", "patternProperties", "oneOf", "anyOf"].iter().any(has)
}

fn is_nullable(schema: &Json) -> bool {
    let any_is_null = |list: &Json| {
        list.as_array()
            .is_some_and(|list| list.iter().any(|entry| entry == "null" || entry["type"] == "null"))
    };
    schema["type"] == "null" || any_is_null(&schema["type"]) || any_is_null(&schema["anyOf"])
}

fn input(name: &str, schema: &Json, required: bool) -> Input {
    let doc = schema["description"].as_str().unwrap_or("An argument of the function.");
    // These kinds would reject the text that the function can read.
    let kind = match kind_of(schema) {
        Kind::Int => Kind::Number,
        Kind::Bool => Kind::Any,
        kind => kind,
    };
    Input { required, ..Input::optional(name, kind, doc) }.streaming()
}

fn kind_of(schema: &Json) -> Kind {
    let name = match &schema["type"] {
        Json::Array(names) => match names.as_slice() {
            [name, null] if null == "null" => name,
            _ => &Json::Null,
        },
        name => name,
    };
    match name.as_str() {
        Some("boolean") => Kind::Bool,
        Some("integer") => Kind::Int,
        Some("number") => Kind::Number,
        Some("string") => Kind::Text,
        Some("object") => Kind::Map,
        // A sequence of `u8` may be a list or bytes.
        Some("array") if schema["items"]["format"] != "uint8" => Kind::List,
        _ => Kind::Any,
    }
}

/// Returns the fields of a struct in the order of their declaration, which serde passes to a deserializer. Returns
/// `None` for a newtype, whose schema is that of its content.
fn field_names<T: DeserializeOwned>() -> Option<&'static [&'static str]> {
    struct FieldProbe<'n>(&'n mut Option<&'static [&'static str]>);

    impl<'de> Deserializer<'de> for FieldProbe<'_> {
        type Error = Mismatch;

        fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Mismatch> {
            Err(Mismatch::custom("a probe has no data"))
        }

        fn deserialize_struct<V: Visitor<'de>>(
            self,
            _: &'static str,
            fields: &'static [&'static str],
            visitor: V,
        ) -> Result<V::Value, Mismatch> {
            *self.0 = Some(fields);
            self.deserialize_any(visitor)
        }

        fn deserialize_newtype_struct<V: Visitor<'de>>(
            self,
            _: &'static str,
            visitor: V,
        ) -> Result<V::Value, Mismatch> {
            *self.0 = None;
            self.deserialize_any(visitor)
        }

        forward_to_deserialize_any! {
            bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
            seq tuple tuple_struct map enum identifier ignored_any
        }
    }

    let mut names = Some(&[][..]);
    drop(T::deserialize(FieldProbe(&mut names)));
    names
}

/// Returns the first paragraph of a doc comment as static text, which a [`Spec`] needs. Each text is leaked only once.
fn intern_summary(doc: &str) -> &'static str {
    static SUMMARIES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let summary = doc.split("\n\n").next().unwrap_or(doc).replace('\n', " ");
    let mut summaries = SUMMARIES.locked();
    summaries.get(summary.as_str()).copied().unwrap_or_else(|| {
        let leaked: &'static str = summary.leak();
        summaries.insert(leaked);
        leaked
    })
}
