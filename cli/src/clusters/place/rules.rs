//! Parses the values of `--place` into placement rules.

use kailash_core::{
    Error, Result, Text, Value, from_value, nearest,
    workflow::{ALL_NODES, Coordinates, Document, PlaceRules, PlaceSection},
};

/// The rules as they are written after `NODE.`.
const RULES: [&str; 14] = [
    "hosts",
    "zones",
    "regions",
    "capabilities",
    "labels.NAME",
    "resources.NAME",
    "gpu_types",
    "apart_from",
    "prefer",
    "near",
    "optimize",
    "policy",
    "priority",
    "standbys",
];

/// Parses `NODE=HOST` and `NODE.RULE=VALUE` for the nodes of `workflow`.
///
/// # Errors
/// Kind `Invalid`, code `place.rules`.
pub(crate) fn parse_rules(document: &Document, arguments: &[String]) -> Result<PlaceSection> {
    let nodes: Vec<&str> = document.nodes.iter().map(|node| node.id.as_str()).collect();
    parse(&nodes, arguments)
}

fn parse(nodes: &[&str], arguments: &[String]) -> Result<PlaceSection> {
    let mut section = PlaceSection::new();
    for argument in arguments {
        add(&mut section, nodes, argument).map_err(|error| error.at(format!("--place {argument}")))?;
    }
    Ok(section)
}

fn add(section: &mut PlaceSection, nodes: &[&str], argument: &str) -> Result<()> {
    let (key, value) = argument.split_once('=').filter(|(_, value)| !value.is_empty()).ok_or_else(|| {
        invalid(format!("`{argument}` is not a placement rule"))
            .with_hint("use NODE=HOST or NODE.RULE=VALUE, such as `count=edge-2` or `count.zones=gdpr`")
    })?;
    let rule_of =
        |node: &str| if key == node { Some("prefer") } else { key.strip_prefix(node)?.strip_prefix('.') };
    // The longest id wins, because ids may contain dots.
    let matching = nodes.iter().chain(&[ALL_NODES]).filter_map(|node| Some((*node, rule_of(node)?)));
    let (node, rule) = matching.max_by_key(|(node, _)| node.len()).ok_or_else(|| {
        let node = key.split('.').next().unwrap_or(key);
        let hint = nearest(node, nodes.iter().copied())
            .map_or_else(|| "use the id of a node, or `*`".to_owned(), |id| format!("did you mean `{id}`?"));
        invalid(format!("the flow has no node `{node}`")).with_hint(hint)
    })?;
    let rules = section.entry(node.into()).or_default();
    set(rules, rule, value)?;
    rules.validate()
}

fn set(rules: &mut PlaceRules, rule: &str, value: &str) -> Result<()> {
    let list = || value.split(',').map(Text::from);
    let expected = |what: &str| invalid(format!("`{rule}` must be {what}, not `{value}`"));
    let number = |text: &str| text.trim().parse::<f64>().ok().filter(|number| number.is_finite());
    let integer = || value.parse::<u8>().map_err(|_| expected("a small whole number"));
    let unknown_choice = |error: Error| invalid(format!("cannot read `{rule}`: {}", error.message()));
    match rule.split_once('.').unwrap_or((rule, "")) {
        ("hosts", "") => rules.hosts.extend(list()),
        ("zones", "") => rules.zones.extend(list()),
        ("regions", "") => rules.regions.extend(list()),
        ("capabilities", "") => rules.capabilities.extend(list()),
        ("gpu_types", "") => rules.gpu_types.extend(list()),
        ("apart_from", "") => rules.apart_from.extend(list()),
        ("prefer", "") => rules.prefer.extend(list()),
        ("labels", name) if !name.is_empty() => {
            rules.labels.insert(name.into(), value.into());
        }
        ("resources", name) if !name.is_empty() => {
            rules.resources.insert(name.into(), number(value).ok_or_else(|| expected("a number"))?);
        }
        ("near", "") => {
            let degrees = value.split_once(',').and_then(|(north, east)| number(north).zip(number(east)));
            let (latitude, longitude) = degrees.ok_or_else(|| expected("LATITUDE,LONGITUDE"))?;
            rules.near = Some(Coordinates { latitude, longitude });
        }
        ("optimize", "") => rules.optimize = Some(from_value(&Value::from(value)).map_err(unknown_choice)?),
        ("policy", "") => rules.policy = Some(from_value(&Value::from(value)).map_err(unknown_choice)?),
        ("priority", "") => rules.priority = Some(integer()?),
        ("standbys", "") => rules.standbys = Some(integer()?),
        _ => {
            let error = invalid(format!("there is no placement rule `{rule}`"));
            return Err(error.with_hint(format!("the rules are {}", RULES.join(", "))));
        }
    }
    Ok(())
}

fn invalid(message: String) -> Error {
    Error::invalid("place.rules", message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parsed(arguments: &str) -> Result<PlaceSection> {
        parse(&["count", "count.v2"], &arguments.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_become_rules_by_node() {
        let section = parsed(
            "count=edge-2,edge-1 count.zones=gdpr count.zones=hipaa *.labels.site=7 count.v2=edge-3 \
             count.v2.resources.gpu=0.5 count.near=52.5,-13.4 count.optimize=cost count.standbys=0",
        );
        let expected = json!({
            "*": { "labels": { "site": "7" } },
            "count": {
                "prefer": ["edge-2", "edge-1"], "zones": ["gdpr", "hipaa"], "optimize": "cost", "standbys": 0,
                "near": { "latitude": 52.5, "longitude": -13.4 },
            },
            "count.v2": { "prefer": ["edge-3"], "resources": { "gpu": 0.5 } },
        });
        assert_eq!(json!(section.unwrap()), expected);
    }

    #[test]
    fn every_rule_of_a_document_can_be_set() {
        let schema = json!(schemars::schema_for!(PlaceRules));
        let mut fields: Vec<&str> =
            schema["properties"].as_object().unwrap().keys().map(String::as_str).collect();
        let mut rules = RULES.map(|rule| rule.trim_end_matches(".NAME"));
        fields.sort_unstable();
        rules.sort_unstable();
        assert_eq!(fields, rules);
        for rule in RULES {
            let result = set(&mut PlaceRules::default(), rule, "1");
            assert!(!result.is_err_and(|error| error.message().contains("no placement rule")), "{rule}");
        }
    }

    #[test]
    fn invalid_argument_is_named_with_the_reason() {
        for (argument, reason) in [
            ("count", "is not a placement rule"),
            ("count=", "is not a placement rule"),
            ("cuont.zones=gdpr", "no node `cuont`"),
            ("count.zone=gdpr", "no placement rule `zone`"),
            ("count.labels=x", "no placement rule `labels`"),
            ("count.resources.cpu=inf", "must be a number"),
            ("count.near=52", "LATITUDE,LONGITUDE"),
            ("count.policy=best", "cannot read `policy`"),
            ("count.priority=-1", "whole number"),
        ] {
            let error = parsed(argument).unwrap_err();
            assert!(error.message().contains(reason), "{argument}: {error}");
        }
        assert_eq!(parsed("count.priority=11").unwrap_err().code(), "place.rules");
    }
}
