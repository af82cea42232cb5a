//! Adapts plain functions to sources and stages. Each runs on a dedicated thread, because it may block.

use std::{
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value, from_value,
    node::{
        Body, Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StageState,
        function_stage::{keyed_stage, process_each},
    },
    to_value,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::mpsc::{Receiver, channel},
    time::timeout,
};

use super::return_types::IntoItems;

/// The maximum number of items in one pull, and how long a pull waits for the first item.
const MAX_BATCH_ITEMS: usize = 256;
const PULL_TIMEOUT: Duration = Duration::from_millis(500);

/// The key of a source's state.
const STATE_KEY: &str = "state";

/// Returns a source that emits the items of an iterator.
pub(super) fn source<I>(open: impl Fn() -> I + Send + Sync + 'static) -> Body
where
    I: IntoIterator<Item: Serialize> + 'static,
{
    let open = Arc::new(open);
    Body::source(move |_: Inputs, _: &Context| {
        Ok(Box::new(IteratorSource(spawn_iterator(&open)?)) as Box<dyn Source>)
    })
}

/// Runs the iterator on a dedicated thread, so that a blocked iterator does not delay the items that it has already
/// produced.
fn spawn_iterator<I>(open: &Arc<impl Fn() -> I + Send + Sync + 'static>) -> Result<Receiver<Result<Value>>>
where
    I: IntoIterator<Item: Serialize>,
{
    let (sender, receiver) = channel(MAX_BATCH_ITEMS);
    let open = Arc::clone(open);
    let thread = std::thread::Builder::new().name("flow-iterator".into());
    let drain = move || {
        let result = catch_unwind(AssertUnwindSafe(|| {
            open().into_iter().try_for_each(|item| sender.blocking_send(to_value(&item)))
        }));
        if let Err(panic) = result {
            // If the receiver is gone, the error is irrelevant.
            drop(sender.blocking_send(Err(Error::panicked(&*panic))));
        }
    };
    let spawn_error =
        |error: std::io::Error| Error::new(ErrorKind::Unavailable, "flow.thread", error.to_string());
    thread.spawn(drain).map_err(spawn_error)?;
    Ok(receiver)
}

struct IteratorSource(Receiver<Result<Value>>);

#[async_trait]
impl Source for IteratorSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let mut batch = Vec::new();
        match timeout(PULL_TIMEOUT, self.0.recv_many(&mut batch, MAX_BATCH_ITEMS.min(out.room()))).await {
            // Return regularly, so that stopping the flow does not wait for the next item.
            Err(_) => return Ok(Progress::More),
            Ok(0) => return Ok(Progress::End),
            Ok(_) => {}
        }
        out.emit(0, batch.into_iter().map(|value| value.map(Item::from)).collect::<Result<_>>()?).await?;
        Ok(Progress::More)
    }
}

/// Returns a source that generates its items from a saved state.
pub(super) fn source_from<S, T>(state: S, next: impl Fn(&mut S) -> Option<T> + Send + Sync + 'static) -> Body
where
    S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    T: Serialize + 'static,
{
    let next = Arc::new(next);
    let open = move |_: Inputs, _: &Context| {
        let saved = StageState::default();
        Ok(Box::new(StatefulSource {
            state: state.clone(),
            next: Arc::clone(&next),
            saved,
            has_started: false,
            is_dirty: false,
        }) as Box<dyn Source>)
    };
    Body::source(open).blocking()
}

struct StatefulSource<S, F> {
    state: S,
    next: Arc<F>,
    saved: StageState,
    has_started: bool,
    /// Whether `state` may differ from `saved`.
    is_dirty: bool,
}

#[async_trait]
impl<S, T, F> Source for StatefulSource<S, F>
where
    S: Serialize + DeserializeOwned + Send,
    T: Serialize,
    F: Fn(&mut S) -> Option<T> + Send + Sync,
{
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if let Some(saved) = self.saved.get(STATE_KEY).filter(|_| !self.has_started) {
            self.state = from_value(saved)?;
        }
        self.has_started = true;
        self.is_dirty = true;
        let next = (self.next)(&mut self.state).map(|item| to_value(&item)).transpose()?;
        // A checkpoint without the state would repeat items after a crash.
        if out.keeps_state() {
            self.saved.set(STATE_KEY, to_value(&self.state)?);
            self.is_dirty = false;
        }

        let Some(value) = next else { return Ok(Progress::End) };
        // Emit one item at a time: the state is saved with it, and the next call may block.
        out.emit(0, vec![value.into()]).await?;
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        if self.is_dirty {
            match to_value(&self.state) {
                Ok(state) => self.saved.set(STATE_KEY, state),
                Err(error) => tracing::warn!(%error, "cannot save the state of a function"),
            }
        }
        Some(&mut self.saved)
    }
}

/// Returns a stateless stage.
pub(super) fn stage<T, G>(function: impl Fn(T) -> G + Send + Sync + 'static) -> Body
where
    T: DeserializeOwned + 'static,
    G: IntoItems<Item: Serialize>,
{
    let function = Arc::new(function);
    let open = move |_: Inputs, _: &Context| {
        Ok(Box::new(StatelessStage { function: Arc::clone(&function), input_type: PhantomData::<fn(T)> })
            as Box<dyn Stage>)
    };
    Body::stage(open).blocking()
}

struct StatelessStage<F, T> {
    function: Arc<F>,
    input_type: PhantomData<fn(T)>,
}

#[async_trait]
impl<T, G, F> Stage for StatelessStage<F, T>
where
    T: DeserializeOwned + 'static,
    G: IntoItems<Item: Serialize>,
    F: Fn(T) -> G + Send + Sync,
{
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        process_each(items, cx, out, |item, values| collect((self.function)(from_value(item)?), values)).await
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Appends the items that a function has `returned` to `values`.
fn collect<G: IntoItems<Item: Serialize>>(returned: G, values: &mut Vec<Value>) -> Result<()> {
    for value in returned.given().map_err(|message| Error::node("function.failed", message))? {
        values.push(to_value(&value)?);
    }
    Ok(())
}

/// Returns a stage with a saved state for each key.
pub(super) fn stage_by<T, K, S, G>(
    key: impl Fn(&T) -> K + Send + Sync + 'static,
    state: S,
    function: impl Fn(&mut S, T) -> G + Send + Sync + 'static,
) -> Body
where
    T: DeserializeOwned + 'static,
    K: Into<Text>,
    S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    G: IntoItems<Item: Serialize>,
{
    let read = move |item: &Value| {
        let argument: T = from_value(item)?;
        Ok((key(&argument).into(), argument))
    };
    keyed_stage(state, read, move |state, argument, values| collect(function(state, argument), values))
}
