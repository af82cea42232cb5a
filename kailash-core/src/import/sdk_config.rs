//! The config of one node during translation.

use crate::{Map, Registry, Text, Value, validate::Issue};

/// The config of an SDK node while it is translated into a native config.
pub struct SdkConfig<'a> {
    type_name: &'a str,
    config: &'a mut Map,
    registry: &'a Registry,
    connected: &'a [(bool, Text)],
    /// The results of translation other than the config.
    pub(super) result: NodeTranslation,
}

/// The issues and graph changes that result from translating a node.
#[derive(Debug, Default)]
pub(super) struct NodeTranslation {
    pub(super) issues: Vec<Issue>,
    pub(super) type_name: Option<Text>,
    pub(super) shares_context: bool,
    pub(super) state: Option<&'static str>,
}

impl<'a> SdkConfig<'a> {
    pub(super) fn new(
        type_name: &'a str,
        config: &'a mut Map,
        registry: &'a Registry,
        connected: &'a [(bool, Text)],
    ) -> Self {
        Self { type_name, config, registry, connected, result: NodeTranslation::default() }
    }

    /// The SDK's name of the type.
    #[must_use]
    pub fn type_name(&self) -> &str {
        self.type_name
    }

    /// The registry of node types, for configs that contain other nodes.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        self.registry
    }

    /// The value under `key`; null counts as absent.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.config.get(key).filter(|value| !value.is_null())
    }

    /// The keys.
    #[must_use]
    pub fn keys(&self) -> Vec<Text> {
        self.config.keys().cloned().collect()
    }

    /// Removes and returns the value under `key`; null counts as absent.
    pub fn take(&mut self, key: &str) -> Option<Value> {
        self.config.remove(key).filter(|value| !value.is_null())
    }

    /// Sets `key`.
    pub fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.config.insert(key, value);
    }

    /// Reports an error: the value under `key` has no native counterpart.
    pub fn refuse(&mut self, key: &str, message: impl Into<String>) {
        self.result.issues.push(Issue::error("config.unsupported", message).at(key).in_config());
    }

    /// Reports a warning about `key`.
    pub fn warn(&mut self, key: &str, message: impl Into<String>) {
        self.result.issues.push(Issue::warning("config.unsupported", message).at(key).in_config());
    }

    /// Whether a connection reads the node's output `name`, or a value in it.
    #[must_use]
    pub fn has_output(&self, name: &str) -> bool {
        self.outputs().any(|output| output == name)
    }

    /// The outputs that connections read.
    pub fn outputs(&self) -> impl Iterator<Item = &str> {
        let outputs = self.connected.iter().filter(|(is_output, _)| *is_output);
        outputs.map(|(_, output)| output.split('.').next().unwrap_or_default())
    }

    /// Whether a connection feeds the node's input `name`.
    #[must_use]
    pub fn has_input(&self, name: &str) -> bool {
        self.connected.iter().any(|(is_output, input)| !is_output && input == name)
    }

    /// Changes the type of the node to `type_name`.
    pub fn set_type(&mut self, type_name: &str) {
        self.result.type_name = Some(type_name.into());
    }

    /// Passes the node's output `_context` to the downstream nodes that also share the context. Each receives it in an
    /// input named `_context_` followed by the id of this node.
    pub fn share_context(&mut self) {
        self.result.shares_context = true;
    }

    /// In a cycle, feeds the output `port` of one iteration to the input of the same name in the next. The SDK keeps
    /// such state in the node.
    pub fn keep_state(&mut self, port: &'static str) {
        self.result.state = Some(port);
    }
}
