//! The stage of a plain function that has a state for each key. Not a stable interface.

use std::{
    collections::{HashMap, HashSet},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use async_trait::async_trait;
use serde::{Serialize, de::DeserializeOwned};

use super::{Body, Context, Emit, Inputs, Item, Outputs, Stage, StageFactory, StageState};
use crate::{Error, Result, Text, Value, from_value, to_value};

/// Returns the body of a stage that keeps a state for each key, initially a clone of `initial`.
///
/// `read` returns the key of an item with the argument for `call`, which appends the values to emit.
pub fn keyed_stage<S, T>(
    initial: S,
    read: impl Fn(&Value) -> Result<(Text, T)> + Send + Sync + 'static,
    call: impl Fn(&mut S, T, &mut Vec<Value>) -> Result<()> + Send + Sync + 'static,
) -> Body
where
    S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    T: 'static,
{
    // The function may block, so it gets a thread of its own.
    Body::stage(Arc::new(KeyedFunction { initial, read: Box::new(read), call: Box::new(call) })).blocking()
}

/// Calls `call` for each item, and emits the values that it appends. Leaves out the items on which it fails or panics.
///
/// # Errors
/// A cancellation, and the errors of `out`.
pub async fn process_each(
    items: Vec<Item>,
    cx: &Context,
    out: &mut dyn Emit,
    mut call: impl FnMut(&Value, &mut Vec<Value>) -> Result<()> + Send,
) -> Result<()> {
    let mut emitted = Vec::with_capacity(items.len());
    let mut values = Vec::new();
    for item in items {
        // A function may block, so this is the only point at which the stage notices a cancellation.
        cx.check()?;

        let called = catch_unwind(AssertUnwindSafe(|| call(&item.value, &mut values)));
        match called.unwrap_or_else(|panic| Err(Error::panicked(&*panic))) {
            Ok(()) => emitted.extend(values.drain(..).map(|value| item.with_value(value))),
            Err(error) => {
                values.clear();
                out.leave_out(item, error).await?;
            }
        }
    }
    out.emit(0, emitted).await
}

type ItemReader<T> = Box<dyn Fn(&Value) -> Result<(Text, T)> + Send + Sync>;
type StateUpdate<S, T> = Box<dyn Fn(&mut S, T, &mut Vec<Value>) -> Result<()> + Send + Sync>;

struct KeyedFunction<S, T> {
    initial: S,
    read: ItemReader<T>,
    call: StateUpdate<S, T>,
}

impl<S, T> StageFactory for Arc<KeyedFunction<S, T>>
where
    S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    T: 'static,
{
    fn open(&self, _: Inputs, _: &Context) -> Result<Box<dyn Stage>> {
        Ok(Box::new(KeyedStage {
            function: Arc::clone(self),
            states: HashMap::new(),
            dirty: HashSet::new(),
            saved: StageState::default(),
        }))
    }

    fn is_keyed(&self) -> bool {
        true
    }
}

struct KeyedStage<S, T> {
    function: Arc<KeyedFunction<S, T>>,
    states: HashMap<Text, S>,
    /// The keys whose states have changed since they were saved.
    dirty: HashSet<Text>,
    saved: StageState,
}

impl<S: Serialize + DeserializeOwned + Clone, T> KeyedStage<S, T> {
    fn call(&mut self, item: &Value, values: &mut Vec<Value>) -> Result<()> {
        let (key, argument) = (self.function.read)(item)?;
        if !self.states.contains_key(&key) {
            let state = match self.saved.get(&key) {
                Some(saved) => from_value(saved)?,
                None => self.function.initial.clone(),
            };
            self.states.insert(key.clone(), state);
        }

        let Some(state) = self.states.get_mut(&key) else { return Ok(()) };
        self.dirty.insert(key);
        (self.function.call)(state, argument, values)
    }

    fn save(&mut self) -> Result<()> {
        for key in &self.dirty {
            if let Some(state) = self.states.get(key) {
                self.saved.set(key.clone(), to_value(state)?);
            }
        }
        self.dirty.clear();
        Ok(())
    }
}

#[async_trait]
impl<S, T> Stage for KeyedStage<S, T>
where
    S: Serialize + DeserializeOwned + Clone + Send + Sync,
{
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        process_each(items, cx, out, |item, values| self.call(item, values)).await?;

        // A checkpoint without the state would lose it in a crash or a migration.
        if cx.is_behind_durable_link() {
            self.save()?;
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        // A state that cannot be saved stays dirty, so `process` reports it where a checkpoint needs it.
        self.save().ok();
        Some(&mut self.saved)
    }
}
