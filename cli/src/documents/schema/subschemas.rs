//! Traverses the subschemas of a JSON Schema.

use serde_json::Value as Json;

/// Calls `visit` on every subschema of `schema` that is an object, and then on `schema` itself. Data, such as a
/// `default`, is not visited even if it looks like a schema.
pub(super) fn visit_all(schema: &mut Json, visit: &mut impl FnMut(&mut Json)) {
    let Some(keywords) = schema.as_object_mut() else { return };
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("properties" | "patternProperties" | "dependentSchemas" | "$defs", Json::Object(by_name)) => {
                by_name.values_mut().for_each(|subschema| visit_all(subschema, visit));
            }
            ("allOf" | "anyOf" | "oneOf" | "prefixItems", Json::Array(list)) => {
                list.iter_mut().for_each(|subschema| visit_all(subschema, visit));
            }
            (
                "items"
                | "contains"
                | "additionalProperties"
                | "propertyNames"
                | "unevaluatedItems"
                | "unevaluatedProperties"
                | "not"
                | "if"
                | "then"
                | "else",
                subschema,
            ) => visit_all(subschema, visit),
            _ => {}
        }
    }
    visit(schema);
}

/// Appends `item` to the list under `keyword`, which is created if it is absent.
pub(super) fn append(schema: &mut Json, keyword: &str, item: Json) {
    match &mut schema[keyword] {
        Json::Array(list) => list.push(item),
        absent => *absent = Json::Array(vec![item]),
    }
}
