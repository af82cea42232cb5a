//! What a node type declares about the state that it saves in a flow, so that a new version can tell whether it fits.

/// How a setting of a node affects the state that the node has saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateSetting {
    /// The state has no meaning with another value, such as the sums of a window with another `key`.
    Fixed(&'static str),
    /// The node adapts its state to another value, such as a changed limit.
    Converted(&'static str),
    /// The value may change, but the state has another form if the setting is added or removed.
    Mode(&'static str),
    /// A map that may gain entries or lose some, but not both at once. Entries may be renamed.
    Entries(&'static str),
}

impl StateSetting {
    /// Returns the name of the setting in the config.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fixed(name) | Self::Converted(name) | Self::Mode(name) | Self::Entries(name) => name,
        }
    }
}

/// The state that a node builds from its items, in its [`StageState`](super::StageState).
///
/// A flow refuses a new version whose settings do not fit that state, unless the state is empty.
///
/// ```
/// use kailash_core::node::{Spec, StateSetting, StateSpec};
///
/// let state = StateSpec::new(&["total/"]).shaped_by([StateSetting::Fixed("unit")]);
/// let spec = Spec::new("Total", "stream", "Adds up readings.").state(state);
/// assert!(spec.state.is_some_and(|state| state.has_entry("total/oven")));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateSpec {
    /// The prefixes of the entries that come from items. A state without such an entry counts as empty.
    pub entries: &'static [&'static str],
    /// The setting that names the key of an item, if each of those prefixes is followed by the JSON of a key. A flow
    /// can then move the entries to another number of replicas. A second line in a name tells entries of one key apart.
    pub key: Option<&'static str>,
    /// The settings that shape the state. All others may change freely.
    pub settings: Vec<StateSetting>,
}

impl StateSpec {
    /// Declares a state whose entries start with one of these prefixes. The empty prefix stands for all entries.
    #[must_use]
    pub fn new(entries: &'static [&'static str]) -> Self {
        Self { entries, key: None, settings: Vec::new() }
    }

    /// Declares that the setting `key` names the key of an item. Its value is [fixed](StateSetting::Fixed).
    #[must_use]
    pub fn by_key(mut self, key: &'static str) -> Self {
        self.key = Some(key);
        self.shaped_by([StateSetting::Fixed(key)])
    }

    /// Adds settings that shape the state.
    #[must_use]
    pub fn shaped_by(mut self, settings: impl IntoIterator<Item = StateSetting>) -> Self {
        self.settings.extend(settings);
        self
    }

    /// Returns whether the state entry `name` comes from items.
    #[must_use]
    pub fn has_entry(&self, name: &str) -> bool {
        !is_runtime_entry(name) && self.entries.iter().any(|prefix| name.starts_with(prefix))
    }
}

/// Returns whether the state entry `name` belongs to the runtime. No entry of a stage starts with NUL.
#[doc(hidden)]
#[must_use]
pub fn is_runtime_entry(name: &str) -> bool {
    name.starts_with('\0')
}
