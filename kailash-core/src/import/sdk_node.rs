//! The rules that map a node type of the SDK to a native one.

use super::SdkConfig;
use crate::{Text, Value};

/// How the Kailash SDK for Python configures a node type.
#[derive(Clone, Debug, Default)]
pub struct SdkNode {
    renamed: Vec<(&'static str, &'static str)>,
    fixed: Vec<FixedKey>,
    without_effect: Vec<&'static str>,
    ignored: Vec<&'static str>,
    unsupported: Vec<&'static str>,
    options: Vec<(&'static str, Value)>,
    rewrite: Option<fn(&mut SdkConfig<'_>)>,
    primary: Option<&'static str>,
}

/// A key that is accepted only with certain values.
#[derive(Clone, Debug)]
struct FixedKey {
    key: &'static str,
    accepted: Vec<Value>,
    reason: &'static str,
}

impl SdkNode {
    /// Creates rules for a type whose keys and defaults are the same as in the SDK.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Maps the SDK's key or input `key` to the native name `name`.
    #[must_use]
    pub fn rename(mut self, key: &'static str, name: &'static str) -> Self {
        self.renamed.push((key, name));
        self
    }

    /// Accepts and drops `key` if its value is `default`. Any other value is rejected with `reason`, which completes
    /// "`key` cannot be `value`: ".
    #[must_use]
    pub fn only(self, key: &'static str, default: impl Into<Value>, reason: &'static str) -> Self {
        self.only_of(key, [default.into()], reason)
    }

    /// [`SdkNode::only`] with several accepted values.
    #[must_use]
    pub fn only_of(
        mut self,
        key: &'static str,
        accepted: impl IntoIterator<Item = Value>,
        reason: &'static str,
    ) -> Self {
        self.fixed.push(FixedKey { key, accepted: accepted.into_iter().collect(), reason });
        self
    }

    /// Drops `keys`, which never affect the result.
    #[must_use]
    pub fn without_effect(mut self, keys: &[&'static str]) -> Self {
        self.without_effect.extend(keys);
        self
    }

    /// Drops `keys` with a warning. The SDK documents these keys but ignores them.
    #[must_use]
    pub fn ignored(mut self, keys: &[&'static str]) -> Self {
        self.ignored.extend(keys);
        self
    }

    /// Keeps `keys` an error: they have an effect in the SDK, but no counterpart. Other unknown keys are dropped with a
    /// warning.
    #[must_use]
    pub fn unsupported(mut self, keys: &[&'static str]) -> Self {
        self.unsupported.extend(keys);
        self
    }

    /// Sets `option` to `value` on import, unless the document sets it.
    #[must_use]
    pub fn set(mut self, option: &'static str, value: impl Into<Value>) -> Self {
        self.options.push((option, value.into()));
        self
    }

    /// Calls `rewrite` before the other rules, for changes that depend on several keys or on the form of a value.
    #[must_use]
    pub fn rewrite(mut self, rewrite: fn(&mut SdkConfig<'_>)) -> Self {
        self.rewrite = Some(rewrite);
        self
    }

    /// Names the input that receives values connected to an undeclared input, as in the SDK.
    #[must_use]
    pub fn primary(mut self, input: &'static str) -> Self {
        self.primary = Some(input);
        self
    }

    pub(super) fn primary_input(&self) -> Option<&'static str> {
        self.primary
    }

    pub(super) fn is_unsupported(&self, key: &str) -> bool {
        self.unsupported.contains(&key)
    }

    /// Whether only some values of `key` are accepted.
    pub(super) fn restricts(&self, key: &str) -> bool {
        self.fixed.iter().any(|fixed| fixed.key == key)
    }

    /// Whether `value` under `key` does not affect the result.
    pub(super) fn drops(&self, key: &str, value: &Value) -> bool {
        self.without_effect.contains(&key)
            || self.fixed.iter().any(|fixed| fixed.key == key && fixed.accepted.contains(value))
    }

    /// Returns the native name of the SDK's input `name`.
    pub(super) fn input(&self, name: &str) -> Option<&'static str> {
        self.renamed.iter().find(|(key, _)| *key == name).map(|(_, native_name)| *native_name)
    }

    /// Translates an SDK config into a native one.
    pub(super) fn apply(&self, config: &mut SdkConfig<'_>) {
        if let Some(rewrite) = self.rewrite {
            rewrite(config);
        }
        for (key, name) in &self.renamed {
            match config.take(key) {
                Some(_) if config.get(name).is_some() => {
                    config.refuse(key, format!("`{key}` and `{name}` mean the same: set only one of them"));
                }
                Some(value) => config.set(name, value),
                None => {}
            }
        }
        for FixedKey { key, accepted, reason } in &self.fixed {
            if let Some(value) = config.take(key)
                && !accepted.contains(&value)
            {
                let message = format!("`{key}` cannot be {}: {reason}", describe_value(&value));
                config.refuse(key, message);
            }
        }
        for key in &self.without_effect {
            config.take(key);
        }
        for key in &self.ignored {
            if config.take(key).is_some() {
                config.warn(key, format!("`{key}` has no effect, as in the SDK"));
            }
        }
        for (option, value) in &self.options {
            if config.get(option).is_none() {
                config.set(option, value.clone());
            }
        }
    }
}

/// Formats `value` for a message.
fn describe_value(value: &Value) -> Text {
    const MAX_SHOWN_BYTES: usize = 60;
    match value.to_json() {
        Ok(text) if text.len() <= MAX_SHOWN_BYTES => format!("`{text}`").into(),
        _ => value.kind().to_string().into(),
    }
}
