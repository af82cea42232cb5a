//! Validation of placement rules: their ranges, the nodes that they name, and contradictions.

use std::collections::BTreeSet;

use super::{
    place::{ALL_NODES, GPU, MAX_PRIORITY, MAX_STANDBYS, PlaceRules, PlaceSection},
    place_combination::check_against_all_nodes,
};
use crate::{Error, Result, Text, nearest, validate::MAX_ID_BYTES};

/// The maximum number of entries of a list or map in the rules.
const MAX_ENTRIES: usize = 256;

/// The maximum amount of a resource, so that sums stay exact.
const MAX_AMOUNT: f64 = 1e12;

/// The maximum number of errors that are reported for a section, since each may search for a similar id.
const MAX_ERRORS: usize = 50;

/// Checks the `place` section of a workflow whose node ids are `nodes`.
///
/// # Errors
/// Kind `Invalid`, with a location such as `place.count.priority`: code `place.node` for an unknown node, `place.rules`
/// for a value out of range, and `place.conflict` for rules that contradict those for all nodes.
pub fn validate_place(section: &PlaceSection, nodes: &[Text]) -> Result<()> {
    let ids = nodes.iter().map(Text::as_str).collect();
    place_errors(section, &ids).into_iter().next().map_or(Ok(()), Err)
}

/// Returns the errors that [`validate_place`] describes.
pub(crate) fn place_errors(section: &PlaceSection, ids: &BTreeSet<&str>) -> Vec<Error> {
    let mut errors = Vec::new();
    for (node, rules) in section {
        if errors.len() >= MAX_ERRORS {
            break;
        }
        if node.as_str() != ALL_NODES && !ids.contains(node.as_str()) {
            errors.push(unknown_node(node, ids).at(format!("place.{node}")));
        }
        if let Err(error) = rules.validate() {
            let location = format!("place.{node}.{}", error.place().unwrap_or_default());
            errors.push(error.at(location));
            continue;
        }
        let invalid = rules.apart_from.iter().filter(|other| *other == node || !ids.contains(other.as_str()));
        for other in invalid.take(MAX_ERRORS.saturating_sub(errors.len())) {
            let error = if ids.contains(other.as_str()) {
                Error::invalid("place.rules", format!("`{node}` cannot be apart from itself"))
                    .with_hint(format!("remove `{node}` from `apart_from`"))
            } else {
                unknown_node(other, ids)
            };
            errors.push(error.at(format!("place.{node}.apart_from")));
        }
        errors.extend(check_against_all_nodes(section, node).err());
    }
    errors
}

fn unknown_node(id: &str, ids: &BTreeSet<&str>) -> Error {
    let error = Error::invalid("place.node", format!("there is no node `{id}`"));
    match nearest(id, ids.iter().copied()) {
        Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
        None => error.with_hint("use the id of a node of this workflow"),
    }
}

impl PlaceRules {
    /// Checks the ranges of all values.
    ///
    /// # Errors
    /// Kind `Invalid`, code `place.rules`, with the name of the rule as its location.
    pub fn validate(&self) -> Result<()> {
        let lists = [
            ("hosts", &self.hosts),
            ("zones", &self.zones),
            ("regions", &self.regions),
            ("capabilities", &self.capabilities),
            ("gpu_types", &self.gpu_types),
            ("apart_from", &self.apart_from),
            ("prefer", &self.prefer),
        ];
        for (rule, names) in lists {
            check_names(rule, names.iter())?;
        }
        check_names("labels", self.labels.keys())?;
        if let Some((name, _)) = self.labels.iter().find(|(_, value)| value.len() > MAX_ID_BYTES) {
            return Err(invalid_rule(
                &format!("labels.{name}"),
                &format!("have at most {MAX_ID_BYTES} bytes"),
            ));
        }
        check_names("resources", self.resources.keys())?;
        for (name, amount) in &self.resources {
            check_amount(name, *amount)?;
        }
        if let Some(near) = self.near.filter(|near| !near.is_valid()) {
            let ranges = "a latitude from -90 to 90 and a longitude from -180 to 180";
            let actual = format!("{} and {}", near.latitude, near.longitude);
            return Err(invalid_rule("near", &format!("have {ranges}, not {actual}")));
        }
        let numbers =
            [("priority", self.priority, 1, MAX_PRIORITY), ("standbys", self.standbys, 0, MAX_STANDBYS)];
        for (rule, number, min, max) in numbers {
            if let Some(number) = number.filter(|number| !(min..=max).contains(number)) {
                return Err(invalid_rule(rule, &format!("be from {min} to {max}, not {number}")));
            }
        }
        Ok(())
    }
}

fn check_names<'a>(rule: &str, mut names: impl ExactSizeIterator<Item = &'a Text>) -> Result<()> {
    if names.len() > MAX_ENTRIES {
        return Err(invalid_rule(rule, &format!("have at most {MAX_ENTRIES} entries, not {}", names.len())));
    }
    match names.find(|name| name.is_empty() || name.len() > MAX_ID_BYTES) {
        Some(name) => {
            Err(invalid_rule(rule, &format!("have names of 1 to {MAX_ID_BYTES} bytes, not {}", name.len())))
        }
        None => Ok(()),
    }
}

fn check_amount(name: &str, amount: f64) -> Result<()> {
    let requirement = if !(0.0..=MAX_AMOUNT).contains(&amount) {
        format!("be a number from 0 to {MAX_AMOUNT:e}, not {amount}")
    } else if name == GPU && amount > 1.0 && amount.fract() > 0.0 {
        format!("be a fraction of one device or a whole number, not {amount}")
    } else {
        return Ok(());
    };
    Err(invalid_rule(&format!("resources.{name}"), &requirement))
}

fn invalid_rule(rule: &str, requirement: &str) -> Error {
    Error::invalid("place.rules", format!("`{rule}` must {requirement}")).at(rule)
}
