//! Describes the requests that write entries. Their bodies are parsed by hand, for precise errors, so no type has them.

use kailash_edge::data::MAX_WRITES;
use serde_json::{Value as Json, json};

use super::{collection_in_path, query::WriteEntryQuery};
use crate::openapi::Operation;

const WRITE_DESCRIPTION: &str = "\
The host becomes a replica, and responds when the write is on its disk. It needs no other host for that, unless the \
collection is strong. A host that the rules of the collection exclude responds with 403 and the code `data.zone`.";

const IDEMPOTENCY_DESCRIPTION: &str = "\
A request with `add` that is repeated with the same key and writes counts once. A collection knows the last 1,024 \
such writes, and a strong entry its last 64.";

pub(super) fn writes_collection(api: Operation) -> Operation {
    api.description(WRITE_DESCRIPTION).with(collection_in_path).query::<WriteEntryQuery>().error(
        409,
        "Other writers kept changing a strong entry, or the collection cannot join the cluster's.",
    )
}

pub(super) fn takes_change(mut api: Operation) -> Operation {
    let schema = api.define("DataChange", one_of(&json!({}), &[], &partial_changes()));
    api.with(counts_once)
        .body_as("application/json", schema)
        .example(&json!({ "add": -3 }))
        .error(413, "The request body or the resulting value is too large.")
}

pub(super) fn takes_batch(api: Operation) -> Operation {
    let mut api = writes_collection(api);
    // The keys of a batch are in its body.
    if let Json::Array(parameters) = &mut api.json["parameters"] {
        parameters.retain(|parameter| parameter["name"] != "key");
    }
    let mut changes = partial_changes();
    changes["put"] = json!({ "description": "The new value." });
    changes["delete"] = json!({ "const": true });
    let write = one_of(&json!({ "key": { "type": "string" } }), &["key"], &changes);
    let schema = json!({
        "type": "object", "additionalProperties": false, "required": ["writes"],
        "properties": { "writes": { "type": "array", "description": "They are applied in order.", "items": write } },
    });
    let schema = api.define("DataWrites", schema);
    api.with(counts_once)
        .body_as("application/json", schema)
        .example(&json!({ "writes": [{ "key": "bolt", "add": 5 }, { "key": "nut", "delete": true }] }))
        .error(413, &format!("The request body is too large, or has more than {MAX_WRITES} writes."))
}

pub(super) fn takes_resolution(mut api: Operation) -> Operation {
    let id = json!({
        "type": ["string", "null"],
        "description": "The `id` of the conflict. With it, a version that has arrived since cannot be lost unseen.",
    });
    let choices = json!({
        "keep": { "type": "string", "description": "The host or the id of the version to keep." },
        "value": { "description": "A new value." },
        "current": { "const": true, "description": "Keeps the value that reads return now." },
        "delete": { "const": true, "description": "Deletes the entry." },
    });
    let schema = api.define("DataResolution", one_of(&json!({ "id": id }), &[], &choices));
    api.body_as("application/json", schema).example(&json!({ "keep": "edge-2", "id": "5f2c09a41be7" }))
}

fn counts_once(api: Operation) -> Operation {
    api.parameter("header", "Idempotency-Key", IDEMPOTENCY_DESCRIPTION, json!({ "type": "string" }))
}

fn partial_changes() -> Json {
    json!({
        "update": { "type": "object", "description": "Members of a map to set. The others are kept." },
        "add": { "type": "integer", "format": "int64", "description": "An amount to add to a counter." },
        "insert": { "type": "array", "items": {}, "description": "Elements to insert into a set." },
        "remove": { "type": "array", "items": {}, "description": "Elements to remove from a set." },
    })
}

/// Returns the schema of an object with the `common` properties and exactly one of `choices`.
fn one_of(common: &Json, required: &[&str], choices: &Json) -> Json {
    let variant = |(name, schema): (&String, &Json)| {
        let mut properties = common.clone();
        properties[name] = schema.clone();
        let required: Json = required.iter().copied().chain([name.as_str()]).collect();
        json!({ "type": "object", "additionalProperties": false, "required": required, "properties": properties })
    };
    json!({ "oneOf": choices.as_object().into_iter().flatten().map(variant).collect::<Json>() })
}
