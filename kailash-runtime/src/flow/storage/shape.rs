//! The *shape* of a node's state: the settings under which it was built, and whether it fits other settings.
//!
//! The layout has the shape of each node, so that a change is refused before anything stops. The node's own ledger has it
//! too. A reset is therefore one checkpoint of that node, and happens once, wherever the node starts.

use kailash_core::{
    Error, Map, Result, Text, Value, duration, from_value,
    node::{StageState, StateSetting, is_runtime_entry},
    to_value,
};
use serde::{Deserialize, Serialize};

use super::durable::CheckpointWriter;
use crate::plan::FlowMember;

/// The state key of the shape.
pub(in crate::flow) const SHAPE_KEY: &str = "\0shape";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct StateShape {
    pub(in crate::flow) type_name: Text,
    /// The option `state_version`.
    pub(in crate::flow) version: u32,
    /// The prefixes of the entries that come from items. A type that declares no state has none.
    pub(in crate::flow) entries: Vec<Text>,
    /// The values of the settings that shape the state.
    settings: Map,
}

/// What happens to a saved state under new settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::flow) enum StateFit {
    Kept,
    /// The node adapts it to these settings.
    Converted(Vec<&'static str>),
    /// It is deleted, for this reason.
    Reset(String),
}

impl StateShape {
    pub(in crate::flow) fn of(member: &FlowMember) -> Self {
        let mut shape = Self {
            type_name: member.spec_name.into(),
            version: member.flow.state_version,
            ..Self::default()
        };
        let Some(state) = &member.state else { return shape };

        shape.entries = state.entries.iter().copied().map(Text::from).collect();
        for setting in &state.settings {
            if let Some(value) = member.setting(setting.name()) {
                shape.settings.insert(setting.name(), value.clone());
            }
        }
        shape
    }

    pub(in crate::flow) fn is_declared(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Returns whether the state entry `name` comes from items.
    pub(in crate::flow) fn has_entry(&self, name: &str) -> bool {
        !is_runtime_entry(name) && self.entries.iter().any(|prefix| name.starts_with(prefix.as_str()))
    }

    /// Returns what happens to a state of this shape in `member`. It calls `holds_state` only if the answer matters.
    ///
    /// # Errors
    /// Code `flow.state` if the state does not fit, and the document does not allow a reset.
    pub(in crate::flow) fn fit(
        &self,
        member: &FlowMember,
        holds_state: impl FnOnce() -> Result<bool>,
    ) -> Result<StateFit> {
        let version = member.flow.state_version;
        if version > self.version {
            return Ok(StateFit::Reset("`state_version` is raised".to_owned()));
        }

        let Some(obstacle) = self.obstacle(member) else {
            let converted = self.changed_settings(member).map(StateSetting::name).collect::<Vec<_>>();
            return Ok(if converted.is_empty() { StateFit::Kept } else { StateFit::Converted(converted) });
        };

        // The version is lower when a change that has raised it is undone.
        if version < self.version {
            return Ok(StateFit::Reset(obstacle));
        }
        if !self.is_declared() || !holds_state()? {
            return Ok(StateFit::Reset(format!("{obstacle}, and it holds nothing from items")));
        }
        Err(refusal(member, &obstacle))
    }

    /// Returns why a state of this shape has no meaning in `member`, if it has none.
    fn obstacle(&self, member: &FlowMember) -> Option<String> {
        if self.type_name != member.spec_name {
            let matters = self.is_declared() || member.state.is_some();
            return matters
                .then(|| format!("its type changes from {} to {}", self.type_name, member.spec_name));
        }

        for setting in self.changed_settings(member) {
            let name = setting.name();
            match (setting, self.settings.get(name), member.setting(name)) {
                (StateSetting::Converted(_), ..) | (StateSetting::Mode(_), Some(_), Some(_)) => {}
                (_, None, _) => return Some(format!("`{name}` is added")),
                (_, _, None) => return Some(format!("`{name}` is removed")),
                (StateSetting::Entries(_), Some(old), Some(new)) => {
                    if !has_all_entries(old, new) && !has_all_entries(new, old) {
                        return Some(format!("an entry of `{name}` is replaced"));
                    }
                }
                _ => return Some(format!("`{name}` changes")),
            }
        }
        None
    }

    fn changed_settings<'s>(&'s self, member: &'s FlowMember) -> impl Iterator<Item = StateSetting> + 's {
        let settings = member.state.iter().flat_map(|state| state.settings.iter().copied());
        settings.filter(|setting| match (self.settings.get(setting.name()), member.setting(setting.name())) {
            (Some(old), Some(new)) => !is_same_setting(old, new),
            (old, new) => old.is_some() != new.is_some(),
        })
    }
}

/// Returns whether two values mean the same, such as 60 and `1m`.
fn is_same_setting(old: &Value, new: &Value) -> bool {
    old == new || duration::parse(old).is_some_and(|length| duration::parse(new) == Some(length))
}

/// Returns whether the map `whole` has each value of the map `part`, under any name.
fn has_all_entries(whole: &Value, part: &Value) -> bool {
    let (Some(whole), Some(part)) = (whole.as_map(), part.as_map()) else { return false };
    part.values().all(|wanted| whole.values().any(|value| value == wanted))
}

/// Returns the error for a state that does not fit `member`, because of `obstacle`.
pub(in crate::flow) fn refusal(member: &FlowMember, obstacle: &str) -> Error {
    let message = format!("the saved state of the node `{}` does not fit, because {obstacle}", member.id);
    let version = member.flow.state_version.saturating_add(1);
    Error::invalid("flow.state", message).with_hint(format!(
        "to start only this node without its state, give it `flow: {{state_version: {version}}}`"
    ))
}

/// Resets the saved state if the node's settings call for that, and records these settings with it.
///
/// # Errors
/// As [`StateShape::fit`].
pub(in crate::flow) fn settle_shape(member: &FlowMember, checkpoints: &mut CheckpointWriter) -> Result<()> {
    let shape = StateShape::of(member);

    // Without an entry, the state is of a type that declares none, or was saved before shapes were recorded.
    let entry = checkpoints.entry(SHAPE_KEY).map(from_value::<StateShape>).transpose()?;
    let stored = entry.clone().unwrap_or_else(|| StateShape { version: 0, ..shape.clone() });
    let holds_state = || Ok(checkpoints.keys().any(|name| stored.has_entry(name)));
    if let StateFit::Reset(_) = stored.fit(member, holds_state)? {
        checkpoints.clear_state();
    }

    let is_needed = shape.is_declared() || shape.version > 0;
    let mut change =
        StageState::from_iter(checkpoints.entry(SHAPE_KEY).map(|old| (SHAPE_KEY.into(), old.clone())));
    if !is_needed {
        change.remove(SHAPE_KEY);
    } else if entry.as_ref() != Some(&shape) {
        change.set(SHAPE_KEY, to_value(&shape)?);
    }
    checkpoints.record_changes(Some(&mut change));
    Ok(())
}
