//! Makes the document's object schemas strict, so that an undocumented field in a response fails the test.

use serde_json::Value as Json;

/// Forbids additional properties in the schemas of `document`. Clients get open schemas, because fields may be added.
pub(crate) fn make_strict(document: &mut Json) {
    document["components"]["schemas"]
        .as_object_mut()
        .expect("schemas")
        .values_mut()
        .for_each(make_schema_strict);
}

fn is_object_type(kind: &Json) -> bool {
    kind == "object" || kind.as_array().is_some_and(|kinds| kinds.iter().any(is_object_type))
}

fn make_schema_strict(schema: &mut Json) {
    match schema {
        Json::Object(fields) => {
            let is_fully_described = fields.get("type").is_some_and(is_object_type)
                && fields.contains_key("properties")
                && fields.contains_key("required")
                // Documents in the SDK format have more fields than their schema lists.
                && !fields.contains_key("not");
            if is_fully_described {
                fields.entry("additionalProperties").or_insert(Json::Bool(false));
            }
            fields.values_mut().for_each(make_schema_strict);
        }
        Json::Array(items) => items.iter_mut().for_each(make_schema_strict),
        _ => {}
    }
}
