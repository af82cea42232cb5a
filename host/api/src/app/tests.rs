//! Checks the access of every route, and that the OpenAPI document is complete and self-consistent.

use std::collections::{BTreeMap, BTreeSet};

use kailash_host_base::config::FailedRunStatus;
use serde_json::Value as Json;

use super::{
    document::{document, make_key_optional},
    topics,
};
use crate::{
    access::{Access, Visibility},
    openapi::HostProfile,
    route::Topic,
};

const DEVICE: HostProfile = HostProfile { is_device: true, failed_run_status: FailedRunStatus::ByKind };

/// Returns every operation of the document, with its path and method.
fn operations(document: &Json) -> impl Iterator<Item = (&str, &str, &Json)> {
    document["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().unwrap().iter();
        methods.map(move |(method, operation)| (path.as_str(), method.as_str(), operation))
    })
}

/// Calls `visit` with every value in `json`.
fn walk<'j>(json: &'j Json, visit: &mut impl FnMut(&'j Json)) {
    visit(json);
    match json {
        Json::Object(fields) => fields.values().for_each(|value| walk(value, visit)),
        Json::Array(items) => items.iter().for_each(|item| walk(item, visit)),
        _ => {}
    }
}

#[test]
#[cfg(feature = "sql")]
fn routes_keep_their_access_and_audit() {
    let routes = topics(true).flat_map(Topic::all_routes).chain(crate::page::routes());
    let mut rows = Vec::from_iter(routes.map(|route| {
        let audit = if route.method.is_safe() { String::new() } else { format!(" {:?}", route.audit) };
        format!("{} {} {:?}{audit}", route.path, route.method, route.access)
    }));
    rows.sort();
    insta::assert_snapshot!(rows.join("\n"));
}

/// The guard relies on this for `HEAD` and for unsupported methods.
#[test]
fn routes_of_one_path_are_admitted_in_the_same_way() {
    let mut by_path = BTreeMap::new();
    for route in topics(true).flat_map(Topic::all_routes) {
        let special = Some(route.access).filter(|access| !matches!(access, Access::Key(..) | Access::Open));
        assert_eq!(*by_path.entry(route.path).or_insert(special), special, "{}", route.path);
    }
}

#[test]
fn document_has_exactly_the_routes_of_the_router() {
    let document = document(DEVICE);
    let documented: BTreeSet<String> =
        operations(&document).map(|(path, method, _)| format!("{path} {}", method.to_uppercase())).collect();
    // OpenAPI has no notation for a parameter that may contain slashes.
    let served: BTreeSet<String> = topics(true)
        .flat_map(Topic::all_routes)
        .map(|route| format!("{} {}", route.path.replace("{*", "{"), route.method))
        .collect();
    assert_eq!(documented, served);
}

#[test]
fn operations_declare_all_their_path_parameters() {
    let document = document(DEVICE);
    for (path, method, operation) in operations(&document) {
        let parts: BTreeSet<&str> =
            path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect();
        let named: BTreeSet<&str> = operation["parameters"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|parameter| parameter["in"] == "path")
            .map(|parameter| parameter["name"].as_str().unwrap())
            .collect();
        assert_eq!(parts, named, "{method} {path}");
    }
}

#[test]
fn references_and_links_resolve_and_every_schema_is_used() {
    assert_consistent(&document(DEVICE));
    assert_consistent(&document(HostProfile { is_device: false, ..DEVICE }));
}

fn assert_consistent(document: &Json) {
    let mut used = BTreeSet::new();
    let mut linked = BTreeSet::new();
    walk(document, &mut |json| {
        used.extend(json["$ref"].as_str());
        // Only a response has a description beside its links. In the schema of documents, `links` is a property.
        if let Some(links) = json["links"].as_object().filter(|_| json["description"].is_string()) {
            linked.extend(links.values().map(|link| link["operationId"].as_str().unwrap()));
        }
    });
    for reference in &used {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(document.pointer(pointer).is_some(), "{reference} does not resolve");
    }
    for name in document["components"]["schemas"].as_object().unwrap().keys() {
        assert!(used.contains(format!("#/components/schemas/{name}").as_str()), "nothing uses {name}");
    }
    let ids: Vec<&str> =
        operations(document).map(|(_, _, operation)| operation["operationId"].as_str().unwrap()).collect();
    let unique: BTreeSet<&str> = ids.iter().copied().collect();
    assert_eq!(unique.len(), ids.len(), "an id is used twice: {ids:?}");
    assert!(linked.is_subset(&unique), "{linked:?}");
}

#[test]
fn key_is_optional_only_if_the_host_needs_none() {
    for needed in [true, false] {
        let mut document = document(DEVICE);
        if !needed {
            make_key_optional(&mut document);
        }
        for (path, _, operation) in operations(&document) {
            let requirements = operation["security"].as_array().unwrap();
            if path.starts_with("/api/v1/") {
                let is_open = matches!(path, "/api/v1/health" | "/api/v1/edge/enrol");
                let expected = (!is_open).then(|| serde_json::json!({ "device": [] }));
                assert_eq!(requirements, &Vec::from_iter(expected), "{path}");
                continue;
            }
            let open = matches!(path, "/health" | "/ready" | "/openapi.json" | "/flows/{name}/links");
            assert_eq!(requirements.is_empty(), open, "{path}");
            assert_eq!(requirements.contains(&serde_json::json!({})), !needed && !open, "{path}");
        }
    }
}

#[test]
fn security_guide_lists_every_route_with_its_scope() {
    let document = document(DEVICE);
    let mut table = String::from("| route | methods | scope | with `--workflows` |\n|---|---|---|---|\n");
    let mut rows = BTreeMap::<(&str, &str), Vec<String>>::new();
    for (path, method, operation) in operations(&document) {
        let other = if operation["security"][0]["device"].is_array() { "device key" } else { "none" };
        let scope = operation["security"][0]["bearer"][0].as_str().unwrap_or(other);
        rows.entry((path, scope)).or_default().push(method.to_uppercase());
    }
    let mut filtered = Vec::from_iter(topics(true).flat_map(Topic::all_routes));
    filtered
        .retain(|route| matches!(route.access, Access::Key(_, Visibility::ByWorkflow | Visibility::ByPanel)));
    for ((path, scope), methods) in rows {
        let listed = match scope {
            "none" | "manage" | "device key" => "",
            _ if filtered.iter().any(|route| route.path == path) => "filtered",
            _ => "denied",
        };
        table += &format!("| `{path}` | {} | {scope} | {listed} |\n", methods.join(", "));
    }
    let guide = include_str!("../../../../guides/routes.md");
    assert!(guide.contains(&table), "the table of routes in guides/routes.md should be:\n{table}");
}
