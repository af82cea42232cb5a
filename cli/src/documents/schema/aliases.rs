//! Adds the alternative spellings of parameters and values to config schemas.
//!
//! Schemas that are derived from Rust types lack `#[serde(alias)]`, so an editor would flag documents that are valid.
//! A test compares the tables with the source of the catalog.

use serde_json::{Value as Json, json};

use super::subschemas::{append, visit_all};

/// The node types, the usual spelling, and its aliases.
type AliasRow = (&'static [&'static str], &'static str, &'static [&'static str]);

const HTTP_CLIENTS: &[&str] = &["GraphQL", "HTTPRequest", "RESTClient", "RateLimitedAPI"];
const MODBUS: &[&str] = &["ModbusRead", "ModbusWrite"];

/// Aliases of keys, at any depth of a config.
const KEYS: &[AliasRow] = &[
    (HTTP_CLIENTS, "timeout_s", &["timeout"]),
    (HTTP_CLIENTS, "retry_backoff_s", &["retry_backoff"]),
    (&["HTTPRequest"], "delay_s", &["rate_limit_delay"]),
    (&["RateLimitedAPI"], "time_window_s", &["time_window"]),
    (&["HealthCheck", "MJPEGCamera", "SignalWait", "WebSocket"], "timeout_s", &["timeout"]),
    (&["KafkaConsumer", "MQTTSubscribe", "StreamPublisher"], "timeout_s", &["timeout"]),
    (&["KafkaConsumer", "StreamPublisher"], "brokers", &["bootstrap_servers"]),
    (&["KafkaConsumer"], "start_from", &["auto_offset_reset"]),
    (&["Embedding", "LLMAgent"], "timeout_s", &["timeout"]),
    (&["SQLBulkUpsert", "SQLDatabase"], "timeout_s", &["timeout"]),
    (&["AsyncSQLDatabase"], "timeout", &["timeout_s"]),
    (&["Cache"], "ttl_s", &["ttl"]),
    (&["ForEach", "SagaCoordinator", "Workflow"], "workflow", &["workflow_dict"]),
    (&["ForEach", "Workflow"], "workflow_file", &["workflow_path"]),
    (&["ForEach", "Workflow"], "parameter", &["input"]),
    (&["SagaCoordinator"], "id", &["step_id", "name"]),
    (&["SagaCoordinator"], "type", &["node_type"]),
    (&["SagaCoordinator"], "config", &["parameters"]),
];

/// Aliases of the values of enums.
const VALUES: &[AliasRow] = &[
    (&["AsyncSQLDatabase"], "postgresql", &["postgres"]),
    (&["AsyncSQLDatabase"], "mysql", &["mariadb"]),
    (&["CSVReader"], "text", &["string", "str"]),
    (&["CSVReader"], "integer", &["int"]),
    (&["CSVReader"], "number", &["float", "decimal"]),
    (&["CSVReader"], "boolean", &["bool"]),
    (&["CSVReader"], "time", &["date", "datetime", "timestamp"]),
    (MODBUS, "bool", &["boolean"]),
    (MODBUS, "int16", &["i16", "s16"]),
    (MODBUS, "uint16", &["u16", "word"]),
    (MODBUS, "int32", &["i32", "s32", "dint"]),
    (MODBUS, "uint32", &["u32", "dword"]),
    (MODBUS, "int64", &["i64", "s64"]),
    (MODBUS, "uint64", &["u64"]),
    (MODBUS, "float32", &["f32", "float", "real"]),
    (MODBUS, "float64", &["f64", "double"]),
    (MODBUS, "string", &["text"]),
];

/// The inputs that `auth_type` adds to an HTTP client. A config may set them, although secrets belong in `auth`.
const SECRET_INPUTS: [&str; 3] = ["auth_token", "auth_username", "auth_password"];

/// Makes `config`, the schema of the type `type_name`, accept its aliases. Editors do not suggest them.
pub(super) fn add(type_name: &str, config: &mut Json) {
    let applies = |(types, ..): &&AliasRow| types.contains(&type_name);
    for (_, key, aliases) in KEYS.iter().filter(applies) {
        visit_all(config, &mut |schema| add_keys(schema, key, aliases));
    }
    for (_, value, aliases) in VALUES.iter().filter(applies) {
        visit_all(config, &mut |schema| add_values(schema, value, aliases));
    }
    if HTTP_CLIENTS.contains(&type_name) {
        for name in SECRET_INPUTS {
            config["properties"][name] = json!({"doNotSuggest": true});
        }
    }
}

fn add_keys(schema: &mut Json, key: &str, aliases: &[&str]) {
    let Some(mut property) = schema["properties"].get(key).filter(|found| found.is_object()).cloned() else {
        return;
    };
    property["description"] = json!(format!("An alias of `{key}`."));
    property["doNotSuggest"] = json!(true);
    for alias in aliases {
        schema["properties"][*alias] = property.clone();
    }
    if let Some(Json::Array(required)) = schema.get_mut("required")
        && let Some(position) = required.iter().position(|name| name == key)
    {
        required.remove(position);
        // Unlike a plain `anyOf`, this reports the usual spelling as missing.
        let has_alias: Vec<Json> = aliases.iter().map(|alias| json!({"required": [alias]})).collect();
        append(schema, "allOf", json!({"if": {"anyOf": has_alias}, "else": {"required": [key]}}));
    }
}

fn add_values(schema: &mut Json, value: &str, aliases: &[&str]) {
    if let Some(Json::Array(variants)) = schema.get_mut("oneOf")
        && variants.iter().any(|variant| variant["const"] == value)
    {
        // Editors suggest the values of `const` and `enum`, but not those of a pattern.
        variants.push(json!({"type": "string", "pattern": format!("^({})$", aliases.join("|"))}));
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use super::{KEYS, VALUES, add};

    #[test]
    fn tables_list_the_serde_aliases_of_the_catalog() {
        let mut in_source = BTreeSet::new();
        for entry in walkdir::WalkDir::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../nodes")) {
            let path = entry.unwrap().into_path();
            // Those aliases are inside the value of an input, which no schema describes.
            let is_config = !path.ends_with("affinity/hosts.rs");
            if is_config && path.extension().is_some_and(|extension| extension == "rs") {
                let source = fs::read_to_string(path).unwrap();
                let names = source.split("alias = \"").skip(1).filter_map(|rest| rest.split('"').next());
                in_source.extend(names.map(str::to_owned));
            }
        }
        let listed = KEYS.iter().chain(VALUES).flat_map(|(.., aliases)| aliases.iter());
        assert_eq!(listed.map(|alias| (*alias).to_owned()).collect::<BTreeSet<_>>(), in_source);
    }

    #[test]
    fn every_row_finds_its_place_in_the_schema() {
        let registry = crate::local::load::registry();
        for (types, usual, aliases) in KEYS.iter().chain(VALUES) {
            // A build may lack some of the types.
            for registered in types.iter().filter_map(|name| registry.get(name).ok()) {
                let name = registered.spec().name;
                let mut schema = registered.schema().clone();
                add(name, &mut schema);
                let text = schema.to_string();
                let added = [format!("An alias of `{usual}`."), format!("^({})$", aliases.join("|"))];
                assert!(added.iter().any(|part| text.contains(part)), "`{usual}` of {name}");
            }
        }
    }
}
