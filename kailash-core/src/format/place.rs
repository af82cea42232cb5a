//! Reads and writes the placement rules of a document. Only the native format has them, since version 1.1.

use super::{
    extra,
    inputs::{unknown_field, wrong_shape},
    issue_collector::{DocumentLocation, IssueCollector},
    typed,
};
use crate::{
    Map, Result, Text, Value, from_value, to_value,
    workflow::{PlaceRules, PlaceSection},
};

/// The name of the document field.
pub(super) const PLACE: &str = "place";

/// The fields of [`PlaceRules`].
pub(super) const RULES: [&str; 14] = [
    "hosts",
    "zones",
    "regions",
    "capabilities",
    "labels",
    "resources",
    "gpu_types",
    "apart_from",
    "prefer",
    "near",
    "optimize",
    "policy",
    "priority",
    "standbys",
];

/// Reads the section. An empty `place:` is a section without rules.
pub(super) fn read(value: &Value, issues: &mut IssueCollector) -> Option<PlaceSection> {
    match value {
        Value::Null => Some(PlaceSection::new()),
        Value::Map(nodes) => {
            Some(nodes.iter().map(|(node, rules)| (node.clone(), read_rules(node, rules, issues))).collect())
        }
        other => {
            let expected = "a map of rules by node id (`{}` for no rules)";
            issues.wrong_shape(DocumentLocation::Top, PLACE, expected, other);
            None
        }
    }
}

/// Decodes a `place` field. Returns `None` if it is invalid.
pub(super) fn decode(value: &Value) -> Option<PlaceSection> {
    let mut issues = IssueCollector::default();
    read(value, &mut issues).filter(|_| issues.is_empty())
}

fn read_rules(node: &Text, value: &Value, issues: &mut IssueCollector) -> PlaceRules {
    let at = DocumentLocation::Top;
    let location = format!("{PLACE}.{node}");
    let Some(fields) = value.as_map() else {
        if !value.is_null() {
            let hint = if RULES.contains(&node.as_str()) {
                format!("write rules for all nodes under `\"*\"`: `\"*\": {{ {node}: ... }}`")
            } else {
                "to choose a host, write `{ hosts: HOST }`".to_owned()
            };
            issues.push(at, &location, wrong_shape(node, "a map of rules", value).hint(hint));
        }
        return PlaceRules::default();
    };
    if let Ok(rules) = from_value(value) {
        return rules;
    }
    // Serde stops at the first error, so each rule is read alone to report them all.
    for (rule, value) in fields {
        if RULES.contains(&rule.as_str()) {
            let alone = Value::from(Map::from_iter([(rule.clone(), value.clone())]));
            typed::deserialize::<PlaceRules>(&alone, at, &location, issues);
        } else {
            issues.push(at, &location, unknown_field(rule, &RULES).at(rule.as_str()));
        }
    }
    PlaceRules::default()
}

/// Writes the section.
pub(super) fn write(section: &PlaceSection) -> Result<Value> {
    let mut nodes = Map::with_capacity(section.len());
    for (node, rules) in section {
        // A label or a resource may have the name of a tag.
        extra::untagged_map(rules.labels.keys().map(|name| (name.clone(), Value::Null)).collect())?;
        extra::untagged_map(rules.resources.keys().map(|name| (name.clone(), Value::Null)).collect())?;
        nodes.insert(node.clone(), to_value(rules)?);
    }
    extra::untagged_map(nodes)
}
