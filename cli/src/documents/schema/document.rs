//! The JSON Schema of workflow documents, extended with the node types of a registry.
//!
//! ```text
//! Node.type ──> NodeType          the names, with their summaries
//! Node      ──> ConfigByType      if `type` is NAME, then `config` is a config.NAME
//! config.ForEach.workflow ──> NestedWorkflow ──> the document itself
//! ```
//!
//! `enumDescriptions`, `doNotSuggest`, `defaultSnippets` and the error messages are extensions of the YAML language
//! server and VS Code. Other validators ignore them.

use kailash_core::{RegisteredType, Registry};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};

use super::{config, subschemas::append};

/// The places in configs that hold a workflow or a node: the node type, a JSON Pointer into its schema, and the
/// definition that also applies there.
const NESTED: &[(&str, &str, &str)] = &[
    ("ForEach", "/properties/workflow", "NestedWorkflow"),
    ("Workflow", "/properties/workflow", "NestedWorkflow"),
    ("SagaCoordinator", "/properties/steps/items/properties/action", "SagaAction"),
    ("SagaCoordinator", "/properties/steps/items/properties/compensation", "SagaAction"),
];

/// Returns the schema of native documents whose nodes have the types of `registry`.
pub(super) fn schema(registry: &Registry) -> Json {
    let types: Vec<&RegisteredType> = registry.types().into_iter().map(AsRef::as_ref).collect();
    let mut root = kailash_core::format::schema();
    let definitions = &mut root["$defs"];
    let mut config_by_type = Vec::new();
    for registered in &types {
        let key = format!("config.{}", registered.spec().name);
        definitions[&key] = config_schema(registered, &location(&key));
        let then = json!({"properties": {"config": reference(&key)}});
        config_by_type.push(json!({"if": has_type(&[registered]), "then": then}));
    }
    definitions["ConfigByType"] = json!({"allOf": config_by_type});
    definitions["NodeType"] = type_names(&types);
    // Without `format`, a nested workflow is in another dialect, which this schema does not describe.
    definitions["NestedWorkflow"] = json!({
        "properties": {"format": {"description": "The format version. Editors need it to check the workflow."}},
        "if": {"type": "object", "required": ["format"]},
        "then": {"$ref": "#"},
    });
    definitions["SagaAction"] = json!({
        "properties": {
            "type": {"anyOf": [reference("NodeType"), {"type": "null"}]},
            "workflow": reference("NestedWorkflow"),
        },
        "allOf": [reference("ConfigByType")],
    });

    let node = &mut definitions["Node"];
    append(&mut node["properties"]["type"], "allOf", reference("NodeType"));
    append(node, "allOf", reference("ConfigByType"));
    let mut need_config = types;
    need_config.retain(|registered| !config::required_parameters(registered).is_empty());
    append(node, "allOf", json!({"if": has_type(&need_config), "then": {"required": ["config"]}}));
    root
}

fn config_schema(registered: &RegisteredType, location: &str) -> Json {
    let mut schema = config::schema(registered, location);
    for (_, pointer, definition) in NESTED.iter().filter(|(name, ..)| *name == registered.spec().name) {
        if let Some(nested) = schema.pointer_mut(pointer) {
            append(nested, "allOf", reference(definition));
        }
    }
    config::allow_tags(&mut schema);
    schema
}

/// Returns the schema of `type`. Editors suggest the names in `enum`; the pattern admits the other spellings.
fn type_names(types: &[&RegisteredType]) -> Json {
    let (names, summaries): (Vec<&str>, Vec<&str>) =
        types.iter().map(|registered| (registered.spec().name, registered.spec().summary)).unzip();
    let message = "Unknown node type; `kailash nodes` lists the known types.";
    json!({"anyOf": [
        {"enum": names, "enumDescriptions": summaries, "errorMessage": message},
        {"type": "string", "pattern": name_pattern(types), "patternErrorMessage": message},
    ]})
}

/// Returns a schema that matches nodes of one of `types`.
fn has_type(types: &[&RegisteredType]) -> Json {
    json!({
        "type": "object",
        "properties": {"type": {"type": "string", "pattern": name_pattern(types)}},
        "required": ["type"],
    })
}

/// Returns a regular expression for the names and aliases of `types`, with or without the suffix `Node`.
fn name_pattern(types: &[&RegisteredType]) -> String {
    let specs = types.iter().map(|registered| registered.spec());
    let names = specs.flat_map(|spec| [spec.name].into_iter().chain(spec.aliases.iter().copied()));
    let stems = names.map(|name| name.strip_suffix("Node").filter(|stem| !stem.is_empty()).unwrap_or(name));
    format!("^({})(Node)?$", stems.map(escape_regex).collect::<Vec<_>>().join("|"))
}

fn escape_regex(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if r"\^$.|?*+()[]{}".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

fn reference(definition: &str) -> Json {
    json!({"$ref": location(definition)})
}

/// Returns the URI fragment of a definition. The name of a custom type may contain any character.
fn location(definition: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'~');
    let token = definition.replace('~', "~0").replace('/', "~1");
    format!("#/$defs/{}", utf8_percent_encode(&token, RESERVED))
}

#[cfg(test)]
mod tests {
    use kailash_core::{
        Result,
        node::{Body, BuildContext, NodeType, Outputs, Spec},
    };
    use schemars::JsonSchema;
    use serde::Deserialize;

    use super::{super::subschemas::visit_all, *};

    /// A config that refers to itself and to another recursive type.
    #[derive(Deserialize, JsonSchema)]
    struct Menu {
        submenus: Vec<Menu>,
        rule: Option<MenuRule>,
    }

    #[derive(Deserialize, JsonSchema)]
    struct MenuRule {
        all: Vec<MenuRule>,
    }

    impl NodeType for Menu {
        fn spec() -> Spec {
            Spec::new("acme/Menu (v2)", "test", "Counts entries.").aliases(&["CarteNode"])
        }

        fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
            let is_empty = self.submenus.is_empty() && self.rule.iter().all(|rule| rule.all.is_empty());
            Ok(Body::inline(move |_, _| Ok(Outputs::one(is_empty).into())))
        }
    }

    fn schema_with_menu() -> Json {
        let mut registry = crate::local::load::registry();
        registry.register::<Menu>().unwrap();
        schema(&registry)
    }

    #[test]
    fn custom_type_is_suggested_by_its_name_and_accepted_by_its_aliases() {
        let schema = schema_with_menu();
        let names = schema["$defs"]["NodeType"]["anyOf"][0]["enum"].as_array().unwrap();
        assert!(names.contains(&json!("acme/Menu (v2)")) && !names.contains(&json!("CarteNode")));
        let rules = schema["$defs"]["ConfigByType"]["allOf"].as_array().unwrap();
        let pattern = r"^(acme/Menu \(v2\)|Carte)(Node)?$";
        let rule = rules.iter().find(|rule| rule["if"]["properties"]["type"]["pattern"] == pattern).unwrap();
        assert_eq!(rule["then"]["properties"]["config"]["$ref"], "#/$defs/config.acme~1Menu%20%28v2%29");
        assert_eq!(schema["$defs"]["config.acme/Menu (v2)"]["required"], json!(["submenus"]));
    }

    #[test]
    fn references_resolve_and_those_of_a_type_stay_within_it() {
        let schema = schema_with_menu();
        let references = |schema: &Json| {
            let mut found = Vec::new();
            visit_all(&mut schema.clone(), &mut |subschema| {
                found.extend(subschema.get("$ref").and_then(Json::as_str).map(str::to_owned));
            });
            found
        };
        for reference in references(&schema) {
            let pointer = percent_encoding::percent_decode_str(&reference[1..]).decode_utf8().unwrap();
            assert!(schema.pointer(&pointer).is_some(), "{reference}");
        }
        let own = references(&schema["$defs"]["config.acme/Menu (v2)"]);
        let base = location("config.acme/Menu (v2)");
        assert!(own.contains(&format!("{base}/$defs/MenuRule")), "{own:?}");
        assert!(own.iter().all(|reference| reference.starts_with(&base)), "{own:?}");
    }
}
