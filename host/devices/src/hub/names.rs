//! Validates the names, labels and positions that operators give.

use std::collections::BTreeMap;

use kailash_core::{Error, Result, Text, workflow::Coordinates};
use kailash_host_runs::workflows;

const MAX_LABELS: usize = 32;
const MAX_LABEL_BYTES: usize = 200;
/// How much of a user's text a message repeats.
const MAX_QUOTED_CHARS: usize = 100;

/// The route `/devices/codes` would hide a device of this name.
const RESERVED_DEVICE: &str = "codes";

/// Returns `text` in a form that is safe in a message.
pub(super) fn quoted(text: &str) -> String {
    format!("`{}`", text.chars().take(MAX_QUOTED_CHARS).collect::<String>().escape_debug())
}

/// Checks the name of a `subject`. The rules are those of workflows, as which devices register their pipelines.
pub(super) fn check(subject: &str, name: &str) -> Result<()> {
    workflows::check_name(name).map_err(|error| {
        Error::invalid("hub.name", format!("{} cannot be the name of a {subject}", quoted(name)))
            .with_hint(error.hint().unwrap_or_default())
    })
}

pub(super) fn check_device(name: &str) -> Result<()> {
    if name == RESERVED_DEVICE {
        let message = format!("`{RESERVED_DEVICE}` cannot be the name of a device");
        return Err(Error::invalid("hub.name", message).with_hint("the API reserves it; use another name"));
    }
    check("device", name)
}

pub(super) fn check_labels(labels: &BTreeMap<Text, Text>) -> Result<()> {
    let invalid = |message: String| Err(Error::invalid("hub.input", message).at("labels"));
    if labels.len() > MAX_LABELS {
        return invalid(format!("there may be {MAX_LABELS} labels (a fixed limit), not {}", labels.len()));
    }
    for (name, value) in labels {
        check("label", name).map_err(|error| error.at("labels"))?;
        if value.len() > MAX_LABEL_BYTES || value.chars().any(char::is_control) {
            return invalid(format!(
                "the label `{name}` must have at most {MAX_LABEL_BYTES} bytes and no control characters"
            ));
        }
    }
    Ok(())
}

pub(super) fn check_location(location: Option<Coordinates>) -> Result<()> {
    match location {
        Some(position) if !position.is_valid() => {
            let message = format!("{}, {} is not a position", position.latitude, position.longitude);
            Err(Error::invalid("hub.input", message)
                .at("location")
                .with_hint("use a latitude from -90 to 90 and a longitude from -180 to 180"))
        }
        _ => Ok(()),
    }
}
