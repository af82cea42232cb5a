//! The rules that follow from the roles of fields, checked over the whole catalog.

use std::sync::Arc;

use kailash_core::{
    FieldRoles, Map, RegisteredType, Registry, Value,
    node::Role,
    validate::{Issue, Nesting},
    value,
};
use kailash_nodes_kit::policy::{NodePolicy, PolicySettings};
use serde_json::Value as Json;

use crate::catalog;

/// Returns the types that documents name. The parts of a saga get their configs from `SagaCoordinator`.
fn public_types(registry: &Registry) -> Vec<&Arc<RegisteredType>> {
    registry.types().into_iter().filter(|registered| !registered.spec().name.starts_with("saga:")).collect()
}

/// Returns a catalog in which every type is listed, and nothing but the host `shop.example`.
fn confined_catalog() -> Registry {
    let mut registry = catalog();
    let mut settings = PolicySettings::default();
    settings.hosts = vec!["shop.example".into()];
    settings.types =
        Some(public_types(&registry).iter().map(|registered| registered.spec().name.into()).collect());

    NodePolicy::new(&settings, None).unwrap().guard(&mut registry, None).unwrap();
    registry
}

fn is_refused(registry: &Registry, type_name: &str, config: &Value) -> bool {
    let configured =
        registry.get(type_name).unwrap().configure(config.as_map().unwrap(), registry, &Nesting::default());
    let is_denial = |issue: &Issue| issue.code.starts_with("policy.");
    configured.is_err_and(|issues| issues.iter().any(is_denial))
}

/// Returns a value of `role` that [`confined_catalog`] forbids, if the policy has a rule for that role.
fn forbidden_value(role: Role) -> Option<Value> {
    Some(match role {
        Role::Url | Role::SecretUrl | Role::Server => "https://other.example/".into(),
        Role::Servers { .. } | Role::HostPattern | Role::Machine { .. } | Role::ControlledMachine { .. } => {
            "other.example:9".into()
        }
        Role::Listen => "127.0.0.1:9".into(),
        Role::Database | Role::Secret => "env:OTHER".into(),
        Role::Environment => value!({"NAME": "env:OTHER"}),
        Role::PythonMemory => value!(513),
        Role::Sandbox => "trusted".into(),
        _ if matches!(role.noun(), Some("file" | "command")) => "/etc".into(),
        _ => return None,
    })
}

/// Returns, for each field below `roles` that the policy guards, a value in which only that field is set and forbidden.
fn forbidden_values(roles: &FieldRoles) -> Vec<Value> {
    let mut values: Vec<Value> = roles.role().and_then(forbidden_value).into_iter().collect();
    for (name, entry) in roles.entries() {
        let within = |value| Value::from(Map::from_iter([(name.into(), value)]));
        values.extend(forbidden_values(entry).into_iter().map(within));
    }
    values
}

#[test]
fn every_field_that_can_hold_text_declares_its_role() {
    let mut undeclared = Vec::new();
    for registered in public_types(&catalog()) {
        let name = registered.spec().name;
        undeclared.extend(registered.undeclared_fields().iter().map(|path| format!("{name}.{path}")));
    }
    assert!(undeclared.is_empty(), "declare a role, if only `Role::Data`, for: {undeclared:#?}");
}

#[test]
fn every_role_of_a_spec_belongs_to_a_field() {
    for registered in catalog().types() {
        for (path, _) in &registered.spec().roles {
            let field = path.split('.').next().unwrap();
            let property: &Json = &registered.schema()["properties"][field];
            assert!(!property.is_null(), "{} has no `{field}`", registered.spec().name);
        }
    }
}

#[test]
fn every_forbidden_value_is_refused_at_registration() {
    let registry = confined_catalog();
    let mut checked = 0;
    for registered in public_types(&registry) {
        let name = registered.spec().name;
        for config in forbidden_values(registered.roles()) {
            assert!(is_refused(&registry, name, &config), "{name} takes {config:?}");
            checked += 1;
        }
    }
    assert!(checked > 20, "only {checked} fields are guarded");
}

#[test]
fn memory_of_python_is_refused_at_registration_only_above_the_limit() {
    let mut registry = catalog();
    let mut settings = PolicySettings::default();
    settings.python.memory_mb = 200;
    NodePolicy::new(&settings, None).unwrap().guard(&mut registry, None).unwrap();
    let refuses = |memory_mb: i64| is_refused(&registry, "Python", &value!({"memory_mb": memory_mb}));

    assert!(!refuses(200));
    assert!(refuses(201));
    assert!(refuses(0), "0 means no limit");
}

#[test]
fn stored_timeout_of_python_above_the_limit_still_builds() {
    let registry = confined_catalog();
    let warnings = |timeout: i64| {
        let mut builder = kailash_core::WorkflowBuilder::new("slow");
        builder.add_node("PythonCode", "code", value!({"code": "result = 1", "timeout": timeout}));
        builder.build(&registry).unwrap().warnings().to_vec()
    };

    assert!(warnings(30).is_empty());
    assert_eq!(warnings(31)[0].code, "policy.python");
}

#[test]
fn names_of_variables_must_be_listed_for_a_program() {
    let mut registry = catalog();
    let mut settings = PolicySettings::default();
    settings.programs = vec!["cat".into()];
    settings.types = Some(vec!["Program".into()]);
    NodePolicy::new(&settings, None).unwrap().guard(&mut registry, None).unwrap();

    assert!(!is_refused(&registry, "Program", &value!({"command": ["cat", "other"]})));
    assert!(is_refused(
        &registry,
        "Program",
        &value!({"command": ["cat"], "environment": {"LD_PRELOAD": "x"}})
    ));
}

#[cfg(all(feature = "pipelines", feature = "http"))]
#[test]
fn fixed_host_of_a_pipeline_must_be_listed() {
    let registry = confined_catalog();
    let refuses = |url: &str| {
        is_refused(
            &registry,
            "PipelineStage",
            &value!({"component": "http_request", "settings": {"url": url}}),
        )
    };

    assert!(refuses("https://other.example/{{input.id}}"));
    assert!(!refuses("https://shop.example/{{input.id}}"));
    assert!(!refuses("https://{{env.SHOP}}/orders"));
}

#[cfg(feature = "vision")]
#[test]
fn camera_is_refused_without_ffmpeg_even_at_a_listed_host() {
    assert!(is_refused(&confined_catalog(), "VideoReader", &value!({"url": "rtsp://shop.example/door"})));
}

#[cfg(feature = "wasm")]
#[test]
fn folder_that_a_module_may_write_must_be_listed_for_writing() {
    let folder = tempfile::tempdir().unwrap();
    let mut registry = catalog();
    let mut settings = PolicySettings::default();
    settings.read = vec![folder.path().to_owned()];
    NodePolicy::new(&settings, None).unwrap().guard(&mut registry, Some(folder.path())).unwrap();

    let grant = |writable: bool| value!({"grants": {"folders": [{"path": ".", "writable": writable}]}});
    assert!(!is_refused(&registry, "WebAssembly", &grant(false)));
    assert!(is_refused(&registry, "WebAssembly", &grant(true)));
}

/// This decides which types refuse an expired press.
#[test]
fn types_with_an_address_act_outside_the_host_and_logs_do_not() {
    let logs = ["CSVWriter", "JSONLinesWriter", "JSONLinesLog", "TextWriter", "History"];
    let is_remote = |role: Role| matches!(role.noun(), Some("address" | "command" | "recipient" | "topic"));

    for registered in public_types(&catalog()) {
        let name = registered.spec().name;
        if registered.spec().has_peer || registered.roles().find(&is_remote).is_some() {
            assert!(registered.reaches_outside(), "{name}");
        }
        if logs.contains(&name) {
            assert!(!registered.reaches_outside(), "{name}");
        }
    }
}

#[cfg(feature = "http")]
#[test]
fn only_the_content_of_a_request_is_plain_data() {
    let content = ["body", "json_data", "data", "variables", "message", "messages"];
    let registry = catalog();

    for name in ["HTTPRequest", "RateLimitedAPI", "RESTClient", "GraphQL", "WebSocket"] {
        let registered = registry.get(name).unwrap();
        for input in registered.spec().ports.inputs.iter() {
            if registered.role(&input.name) == Some(Role::Data) {
                assert!(content.contains(&input.name.as_str()), "{name}.{}", input.name);
            }
        }
    }
}
