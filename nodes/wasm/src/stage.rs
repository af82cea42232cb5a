//! `WebAssembly` with keyed state: the module reads and replaces the bytes that belong to the key of each item.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Role, Stage, StageState},
};
use kailash_functions::sandbox::WasmFunction;
use kailash_nodes_kit::{
    field::{Field, UnseenFields, at_item},
    key::KeyEntries,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::loader::{ModuleLoader, item_error};

/// The state that a module retains between items.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct KeyedStateSettings {
    /// The field or dot path whose values each have their own state. Items that lack it share the key null. If omitted,
    /// all items share one state.
    #[schemars(transform = Role::Data)]
    key: Option<String>,
    /// The maximum number of keys with a state. An item that adds a further one fails.
    max_keys: usize,
    /// The maximum size of all keys and states together, in MiB. An item that exceeds it fails.
    max_mb: u32,
}

impl Default for KeyedStateSettings {
    fn default() -> Self {
        Self { key: None, max_keys: 1_000_000, max_mb: 256 }
    }
}

impl KeyedStateSettings {
    pub(super) fn validate(&self) -> Result<()> {
        if self.key.as_deref() == Some("") {
            let error = Error::invalid("wasm.state", "`state.key` cannot be empty").at("state.key");
            return Err(error.with_hint("remove `key` to share one state between all items"));
        }
        if self.max_keys == 0 || self.max_mb == 0 {
            let message = "`state.max_keys` and `state.max_mb` must be at least 1";
            return Err(Error::invalid("config.limit", message).at("state"));
        }
        Ok(())
    }
}

pub(super) struct KeyedStage {
    loader: Arc<ModuleLoader>,
    function: Option<WasmFunction>,
    settings: KeyedStateSettings,
    key: Option<Field>,
    unseen: UnseenFields,
    /// The bytes of each key.
    states: KeyEntries,
    /// The sum of [`entry_bytes`] over `states`.
    bytes: u64,
}

fn entry_bytes(key: &str, state: Option<&Value>) -> u64 {
    state.and_then(Value::as_bytes).map_or(0, |state| (key.len() + state.len()) as u64)
}

impl KeyedStage {
    pub(super) fn new(loader: &Arc<ModuleLoader>, settings: &KeyedStateSettings) -> Self {
        let key = settings.key.as_deref().map(Field::new);
        Self {
            loader: Arc::clone(loader),
            function: None,
            settings: settings.clone(),
            unseen: UnseenFields::new(key.iter().cloned()),
            key,
            states: KeyEntries::default(),
            bytes: 0,
        }
    }

    /// Returns the result of each of `values`, as a stream of them would.
    pub(super) async fn call_each(mut self, values: Vec<Value>, cx: &Context) -> Result<Vec<Value>> {
        if let Some(key) = &self.key {
            key.check_present(&values, cx)?;
        }
        let function = self.function(cx).await?;
        let mut results = Vec::with_capacity(values.len());
        for (index, value) in values.iter().enumerate() {
            cx.check()?;
            results.push(self.call(&function, value, cx).await.map_err(|error| at_item(error, index))?);
        }
        Ok(results)
    }

    async fn function(&mut self, cx: &Context) -> Result<WasmFunction> {
        match &self.function {
            Some(function) => Ok(function.clone()),
            None => Ok(self.function.insert(self.loader.load(cx).await?).clone()),
        }
    }

    /// Calls the module with the state of the item's key. A failure leaves the state unchanged.
    async fn call(&mut self, function: &WasmFunction, item: &Value, cx: &Context) -> Result<Value> {
        let key = self.key.as_ref().and_then(|key| key.get(item)).unwrap_or_default();
        let key = self.states.claim(&key)?;
        let before = self.states.state.get(&key);
        let mut after = before.cloned();
        let result = self.loader.call(function, item, Some(&mut after), cx).await?;
        if after.as_ref() == before {
            return Ok(result);
        }
        // An inherited entry was counted under its former name, which may be shorter.
        let bytes = self.bytes.saturating_sub(entry_bytes(&key, before)) + entry_bytes(&key, after.as_ref());
        let KeyedStateSettings { max_keys, max_mb, .. } = self.settings;
        if before.is_none() && self.states.count() >= max_keys {
            return Err(state_limit(format!("more than {max_keys} keys have a state"), "max_keys"));
        }
        if bytes > self.bytes && bytes > u64::from(max_mb) << 20 {
            return Err(state_limit(format!("the state of all keys exceeds {max_mb} MiB"), "max_mb"));
        }

        self.states.join_budget(cx);
        match after {
            Some(state) => {
                self.states.check_room(&key, &state)?;
                self.states.set(key, state);
            }
            None => drop(self.states.remove(&key)),
        }
        self.bytes = bytes;
        Ok(result)
    }
}

fn state_limit(message: String, setting: &str) -> Error {
    Error::new(ErrorKind::Limit, "wasm.state_limit", message)
        .with_retry(Retry::Never)
        .with_hint(format!("let the module clear the state of finished keys, or raise `state.{setting}`"))
}

#[async_trait]
impl Stage for KeyedStage {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        self.states.take_over_or_warn(cx);
        self.bytes = self.states.state.iter().map(|(key, state)| entry_bytes(key, Some(state))).sum();
        // Without its module the flow must fail here, while its items are still in the durable link.
        self.function(cx).await.map(drop)
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.unseen.observe(&items, cx);
        let function = self.function(cx).await?;
        let mut results = Vec::with_capacity(items.len());
        for item in items {
            cx.check()?;
            match self.call(&function, &item.value, cx).await {
                Ok(value) => results.push(Item { value, ..item }),
                Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
                Err(error) => out.leave_out(item, item_error(error)).await?,
            }
        }
        if results.is_empty() { Ok(()) } else { out.emit(MAIN_PORT, results).await }
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.states.state)
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        Ok(Outputs::default())
    }
}
