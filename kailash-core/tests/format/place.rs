//! Tests of the `place` section: its spellings, its errors, and how rules combine.

use kailash_core::{
    Registry, Text, Value, Workflow, WorkflowBuilder,
    format::{Syntax, document_of, locate, read, to_text, write},
    from_value, to_value,
    validate::Issues,
    value,
    workflow::{Dialect, PlaceRules, PlaceSection, validate_place},
};

const NODES: &str = "nodes: { read: { type: One }, count: { type: One }, store: { type: One } }";

fn document_text(place: &str) -> String {
    format!("format: \"1.1\"\n{NODES}\nplace: {place}\n")
}

fn section(place: &str) -> PlaceSection {
    read(&document_text(place), Syntax::Yaml).unwrap().place.unwrap()
}

fn rules(fields: &str) -> PlaceRules {
    section(&format!("{{ count: {{ {fields} }} }}")).remove("count").unwrap()
}

fn registry() -> Registry {
    let mut registry = Registry::new();
    registry.function("One", |item: i64| item).unwrap();
    registry
}

fn build(text: &str) -> Result<Workflow, Issues> {
    WorkflowBuilder::from(read(text, Syntax::Yaml)?).build(&registry())
}

/// Returns the location and the code of each error.
fn errors(text: &str) -> Vec<String> {
    let issues = build(text).unwrap_err();
    issues.errors().map(|issue| format!("{} {}", issue.place.as_deref().unwrap(), issue.code)).collect()
}

fn first_hint(place: &str) -> String {
    build(&document_text(place)).unwrap_err().0.remove(0).hint.unwrap()
}

fn ids(names: &[&str]) -> Vec<Text> {
    names.iter().copied().map(Text::from).collect()
}

#[test]
fn every_rule_round_trips_through_documents_and_serde() {
    let fields = "hosts: [a, b], zones: [gdpr], regions: [eu], capabilities: [ssd], labels: { site: berlin }, \
                  resources: { cpu: 2, gpu: 0.5 }, gpu_types: [T4], apart_from: [read], prefer: [b], \
                  near: { latitude: 52.5, longitude: 13.4 }, optimize: cost, policy: best_fit, priority: 7, \
                  standbys: 0";
    let all = rules(fields);
    assert_eq!(to_value(&all).unwrap().as_map().unwrap().len(), 14);
    assert_eq!(from_value::<PlaceRules>(&to_value(&all).unwrap()).unwrap(), all);
    assert_eq!(serde_json::from_str::<PlaceRules>(&serde_json::to_string(&all).unwrap()).unwrap(), all);

    let workflow = build(&document_text(&format!("{{ count: {{ {fields} }} }}"))).unwrap();
    for syntax in [Syntax::Yaml, Syntax::Json] {
        let text = to_text(workflow.document(), Dialect::Own, syntax).unwrap();
        assert_eq!(read(&text, syntax).unwrap().place.unwrap()["count"], all);
    }
}

#[test]
fn short_spellings_equal_the_long_ones_and_are_written_back_unchanged() {
    assert_eq!(rules("hosts: a, zones: gdpr, prefer: 7"), rules("hosts: [a], zones: [gdpr], prefer: ['7']"));
    assert_eq!(
        rules("labels: { rack: 7, ssd: true, cuda: 12.0, plz: 01067 }"),
        rules("labels: { rack: '7', ssd: 'true', cuda: '12.0', plz: '01067' }")
    );
    assert_eq!(section(""), PlaceSection::new());
    assert_eq!(section("{ count: null }"), section("{ count: {} }"));
    for place in ["null", "{}", r#"{"a": null}"#, r#"{"*": {"hosts": "a", "labels": {"rack": 7}}}"#] {
        let value =
            Value::from_json(&format!(r#"{{"format": "1.1", "place": {place}, "nodes": {{}}}}"#)).unwrap();
        assert_eq!(write(&document_of(&value).unwrap(), Dialect::Own).unwrap(), value);
    }
}

#[test]
fn place_is_rejected_in_formats_where_older_readers_would_ignore_it() {
    let text = document_text("{}");
    assert_eq!(errors(&text.replace("1.1", "1.0")), ["format document.format"]);
    assert_eq!(errors(&text.replace("format: \"1.1\"\n", "")), ["place document.format"]);
    for dialect in [Dialect::Export, Dialect::Builder] {
        let error = write(&read(&text, Syntax::Yaml).unwrap(), dialect).unwrap_err();
        assert_eq!((error.code(), error.place()), ("document.format", Some("place")));
    }
}

#[test]
fn stored_document_with_extra_field_named_place_still_parses() {
    for extra in [value!("Berlin"), value!({}), Value::Null] {
        let mut stored = value!({"format": "1.0", "nodes": {}}).into_map().unwrap();
        stored.insert("extra", kailash_core::Map::from_iter([(Text::from("place"), extra)]));
        let stored = Value::from(stored);
        let document = document_of(&stored).unwrap();
        assert_eq!(document.place, None);
        assert_eq!(write(&document, Dialect::Own).unwrap(), stored);
        assert!(document_of(&write(&document, Dialect::Builder).unwrap()).is_ok());
    }
}

#[test]
fn shape_errors_are_all_reported_with_their_locations() {
    let place = "\n  count: { zone: gdpr, hosts: { a: 1 }, priority: 300, optimize: speed }\n  read: a";
    let expected = [
        "place.count.zone document.field.unknown",
        "place.count.hosts document.shape",
        "place.count.priority document.shape",
        "place.count.optimize document.shape",
        "place.read document.shape",
    ];
    assert_eq!(errors(&document_text(place)), expected);
    assert_eq!(first_hint(place), "did you mean `zones`?");
    assert_eq!(locate(&document_text(place), Syntax::Yaml, "place.read").unwrap().line, 5);
    assert_eq!(errors(&document_text("[a]")), ["place document.shape"]);
    assert!(first_hint("{ zones: gdpr }").starts_with("write rules for all nodes under"));
}

#[test]
fn unknown_nodes_are_answered_with_the_nearest_id() {
    let place = "{ cuont: {}, read: { apart_from: [stor, read] } }";
    let expected =
        ["place.cuont place.node", "place.read.apart_from place.node", "place.read.apart_from place.rules"];
    assert_eq!(errors(&document_text(place)), expected);
    assert_eq!(first_hint(place), "did you mean `count`?");
    let error = validate_place(&section("{ '*': { apart_from: stor } }"), &ids(&["store"])).unwrap_err();
    assert_eq!((error.place(), error.hint()), (Some("place.*.apart_from"), Some("did you mean `store`?")));
}

#[test]
fn values_out_of_range_are_rejected() {
    let many_hosts = format!("hosts: [{}]", ["a"; 257].join(", "));
    for (fields, rule) in [
        ("priority: 0", "priority"),
        ("priority: 11", "priority"),
        ("standbys: 5", "standbys"),
        ("resources: { cpu: -1 }", "resources.cpu"),
        ("resources: { gpu: 1.5 }", "resources.gpu"),
        ("near: { latitude: 91, longitude: 0 }", "near"),
        ("zones: ''", "zones"),
        (many_hosts.as_str(), "hosts"),
    ] {
        let text = document_text(&format!("{{ count: {{ {fields} }} }}"));
        assert_eq!(errors(&text), [format!("place.count.{rule} place.rules")]);
    }
    let mut not_a_number = PlaceRules::default();
    not_a_number.resources.insert("cpu".into(), f64::NAN);
    assert_eq!(not_a_number.validate().unwrap_err().code(), "place.rules");
    rules("priority: 10, standbys: 4, resources: { gpu: 2, cpu: 0 }").validate().unwrap();
}

#[test]
fn hard_rules_of_both_levels_apply_and_single_values_of_the_node_win() {
    let place = section(
        "{ '*': { hosts: [a, b], zones: GDPR, labels: { site: x }, resources: { cpu: 1, memory_mb: 64 }, \
         apart_from: count, prefer: a, priority: 3, optimize: cost }, \
         count: { hosts: [b, c], zones: [hipaa, gdpr], resources: { cpu: 2 }, prefer: b, priority: 8 } }",
    );
    let expected = rules(
        "hosts: b, zones: [hipaa, gdpr], labels: { site: x }, resources: { cpu: 2, memory_mb: 64 }, \
         prefer: [b, a], priority: 8, optimize: cost",
    );
    assert_eq!(PlaceRules::of_node(&place, "count"), expected);
    assert_eq!(PlaceRules::of_group(&place, &ids(&["count"])).unwrap(), expected);
    assert_eq!(PlaceRules::of_node(&place, "read").apart_from, ids(&["count"]));
}

#[test]
fn contradicting_rules_are_rejected_and_never_allow_every_host() {
    for (place, rule) in [
        ("{ '*': { hosts: a }, count: { hosts: b } }", "hosts"),
        ("{ '*': { regions: eu }, count: { regions: us } }", "regions"),
        ("{ '*': { labels: { site: x } }, count: { labels: { site: z } } }", "labels.site"),
    ] {
        assert_eq!(errors(&document_text(place)), [format!("place.count.{rule} place.conflict")]);
        assert_eq!(PlaceRules::of_node(&section(place), "count").hosts, ids(&[""]));
    }
}

#[test]
fn group_adds_resources_and_takes_the_highest_protection() {
    let place = section(
        "{ '*': { resources: { cpu: 1 }, optimize: cost }, \
         read: { hosts: [a, b], resources: { gpu: 0.5 }, standbys: 0, priority: 9 }, \
         count: { hosts: [b, c], resources: { gpu: 0.75 }, apart_from: store, optimize: load } }",
    );
    let expected = rules(
        "hosts: b, resources: { cpu: 2, gpu: 2 }, apart_from: store, optimize: load, priority: 9, standbys: 1",
    );
    assert_eq!(PlaceRules::of_group(&place, &ids(&["read", "count"])).unwrap(), expected);
}

#[test]
fn group_that_no_host_could_run_is_a_conflict() {
    for place in ["{ read: { hosts: a }, count: { hosts: b } }", "{ count: { apart_from: read } }"] {
        let error = PlaceRules::of_group(&section(place), &ids(&["read", "count"])).unwrap_err();
        assert_eq!(error.code(), "place.conflict");
        assert!(error.message().contains("`read`") && error.message().contains("`count`"), "{error}");
    }
}

#[test]
fn override_replaces_only_the_fields_that_it_sets() {
    let base = rules("hosts: [a, b], zones: gdpr, labels: { site: x }, standbys: 2");
    let changed = base.overridden_by(&rules("hosts: c, labels: { rack: 7 }, standbys: 0"));
    assert_eq!(changed, rules("hosts: c, zones: gdpr, labels: { rack: 7 }, standbys: 0"));
    assert_eq!(base.overridden_by(&PlaceRules::default()), base);
}

#[test]
fn fingerprint_does_not_depend_on_place() {
    let unplaced = build(&format!("format: \"1.0\"\n{NODES}")).unwrap().fingerprint();
    for place in ["", "{}", "{ count: { hosts: a } }", "{ count: { hosts: [b] } }"] {
        assert_eq!(build(&document_text(place)).unwrap().fingerprint(), unplaced, "{place}");
    }
}

#[test]
fn builder_writes_rules_and_keeps_them_when_it_is_extended() {
    let mut part = WorkflowBuilder::new("part");
    part.add_node("One", "count", Value::Null).place("*", rules("zones: gdpr"));
    let mut whole = WorkflowBuilder::new("whole");
    whole.add_node("One", "read", Value::Null).place("read", rules("hosts: a")).extend(&part);
    let workflow = whole.build(&registry()).unwrap();
    assert_eq!(workflow.document().place, Some(section("{ read: { hosts: a }, count: { zones: gdpr } }")));
    assert_eq!(write(workflow.document(), Dialect::Own).unwrap().get("format"), Some(&value!("1.1")));
}
