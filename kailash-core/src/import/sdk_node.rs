//! What a node type states about its counterpart in the SDK.

use super::SdkConfig;
use crate::{Text, Value};

/// How the Kailash SDK for Python configures a node type.
#[derive(Clone, Debug, Default)]
pub struct SdkNode {
    renamed: Vec<(&'static str, &'static str)>,
    fixed: Vec<FixedKey>,
    without_effect: Vec<&'static str>,
    ignored: Vec<&'static str>,
    options: Vec<(&'static str, Value)>,
    rewrite: Option<fn(&mut SdkConfig<'_>)>,
    primary: Option<&'static str>,
}

/// A key that is accepted with some values only.
#[derive(Clone, Debug)]
struct FixedKey {
    key: &'static str,
    accepted: Vec<Value>,
    reason: &'static str,
}

impl SdkNode {
    /// The SDK's keys and defaults are the same as ours.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The key or input `key` of the SDK is called `name` here.
    #[must_use]
    pub fn rename(mut self, key: &'static str, name: &'static str) -> Self {
        self.renamed.push((key, name));
        self
    }

    /// `key` is accepted with the value `default` and dropped; any other value is refused for this `reason`, which
    /// completes "`key` cannot be `value`: ".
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

    /// These keys change no result, whatever their value: they are dropped.
    #[must_use]
    pub fn without_effect(mut self, keys: &[&'static str]) -> Self {
        self.without_effect.extend(keys);
        self
    }

    /// The SDK ignores these keys, although its documentation names them: they are dropped with a warning.
    #[must_use]
    pub fn ignored(mut self, keys: &[&'static str]) -> Self {
        self.ignored.extend(keys);
        self
    }

    /// Import sets `option` to `value` unless the document sets it.
    #[must_use]
    pub fn set(mut self, option: &'static str, value: impl Into<Value>) -> Self {
        self.options.push((option, value.into()));
        self
    }

    /// Import calls `rewrite` first, for what depends on several keys or on the form of a value.
    #[must_use]
    pub fn rewrite(mut self, rewrite: fn(&mut SdkConfig<'_>)) -> Self {
        self.rewrite = Some(rewrite);
        self
    }

    /// The SDK gives `input` what arrives under a name that it does not declare.
    #[must_use]
    pub fn primary(mut self, input: &'static str) -> Self {
        self.primary = Some(input);
        self
    }

    pub(super) fn primary_input(&self) -> Option<&'static str> {
        self.primary
    }

    /// Whether only some values of `key` are accepted.
    pub(super) fn restricts(&self, key: &str) -> bool {
        self.fixed.iter().any(|fixed| fixed.key == key)
    }

    /// Whether `value` under `key` changes no result.
    pub(super) fn drops(&self, key: &str, value: &Value) -> bool {
        self.without_effect.contains(&key)
            || self.fixed.iter().any(|fixed| fixed.key == key && fixed.accepted.contains(value))
    }

    /// What input `name` of the SDK is called here.
    pub(super) fn input(&self, name: &str) -> Option<&'static str> {
        self.renamed.iter().find(|(key, _)| *key == name).map(|(_, ours)| *ours)
    }

    /// Changes a config of the SDK into one of ours.
    pub(super) fn apply(&self, config: &mut SdkConfig<'_>) {
        if let Some(rewrite) = self.rewrite {
            rewrite(config);
        }
        for (key, name) in &self.renamed {
            match config.take(key) {
                Some(_) if config.get(name).is_some() => {
                    config.refuse(key, format!("`{key}` and `{name}` mean the same: give one of them"));
                }
                Some(value) => config.set(name, value),
                None => {}
            }
        }
        for FixedKey { key, accepted, reason } in &self.fixed {
            if let Some(value) = config.take(key)
                && !accepted.contains(&value)
            {
                let message = format!("`{key}` cannot be {}: {reason}", short(&value));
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

/// `value` as text for a message.
fn short(value: &Value) -> Text {
    const LONGEST: usize = 60;
    match value.to_json() {
        Ok(text) if text.len() <= LONGEST => format!("`{text}`").into(),
        _ => value.kind().to_string().into(),
    }
}
