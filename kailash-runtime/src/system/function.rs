//! Plain functions as sources and stages. Each works on a thread of its own, because it may block.

use std::{
    collections::{HashMap, HashSet},
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value, from_value,
    node::{Body, Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StageState},
    to_value,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::mpsc::{Receiver, channel},
    time::timeout,
};

use super::given::Given;

/// How many items a source gives at once at most, and how long a pull waits for the first one.
const BATCH: usize = 256;
const PAUSE: Duration = Duration::from_millis(500);

/// The key of a source's state.
const STATE: &str = "state";

/// A source of what an iterator gives.
pub(super) fn source<I>(open: impl Fn() -> I + Send + Sync + 'static) -> Body
where
    I: IntoIterator<Item: Serialize> + 'static,
{
    let open = Arc::new(open);
    Body::source(move |_: Inputs, _: &Context| Ok(Box::new(Iterates(drained(&open)?)) as Box<dyn Source>))
}

/// What a thread of its own takes of an iterator: one that has nothing now keeps nobody waiting who has something.
fn drained<I>(open: &Arc<impl Fn() -> I + Send + Sync + 'static>) -> Result<Receiver<Result<Value>>>
where
    I: IntoIterator<Item: Serialize>,
{
    let ((sender, receiver), open) = (channel(BATCH), Arc::clone(open));
    let thread = std::thread::Builder::new().name("flow-iterator".into());
    let drain = move || {
        let drained = catch_unwind(AssertUnwindSafe(|| {
            open().into_iter().try_for_each(|item| sender.blocking_send(to_value(&item)))
        }));
        if let Err(panic) = drained {
            // Where nobody takes anything any more, nobody wants to know.
            drop(sender.blocking_send(Err(Error::panicked(&*panic))));
        }
    };
    let lost = |error: std::io::Error| Error::new(ErrorKind::Unavailable, "flow.thread", error.to_string());
    thread.spawn(drain).map_err(lost)?;
    Ok(receiver)
}

struct Iterates(Receiver<Result<Value>>);

#[async_trait]
impl Source for Iterates {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let mut batch = Vec::new();
        match timeout(PAUSE, self.0.recv_many(&mut batch, BATCH.min(out.room()))).await {
            // Whoever stops the flow does not wait for the next item.
            Err(_) => return Ok(Progress::More),
            Ok(0) => return Ok(Progress::End),
            Ok(_) => {}
        }
        out.emit(0, batch.into_iter().map(|value| value.map(Item::from)).collect::<Result<_>>()?).await?;
        Ok(Progress::More)
    }
}

/// A source that makes its items of a state, which is kept.
pub(super) fn source_from<S, T>(state: S, next: impl Fn(&mut S) -> Option<T> + Send + Sync + 'static) -> Body
where
    S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    T: Serialize + 'static,
{
    let next = Arc::new(next);
    let open = move |_: Inputs, _: &Context| {
        let kept = StageState::default();
        Ok(Box::new(Steps { state: state.clone(), next: Arc::clone(&next), kept, has_begun: false })
            as Box<dyn Source>)
    };
    Body::source(open).blocking()
}

struct Steps<S, F> {
    state: S,
    next: Arc<F>,
    kept: StageState,
    has_begun: bool,
}

#[async_trait]
impl<S, T, F> Source for Steps<S, F>
where
    S: Serialize + DeserializeOwned + Send,
    T: Serialize,
    F: Fn(&mut S) -> Option<T> + Send + Sync,
{
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if let Some(kept) = self.kept.get(STATE).filter(|_| !self.has_begun) {
            self.state = from_value(kept)?;
        }
        self.has_begun = true;
        let next = (self.next)(&mut self.state).map(|item| to_value(&item)).transpose()?;
        let Some(value) = next else { return Ok(Progress::End) };
        // By itself: the state is kept with it, and nobody knows when the next one comes.
        out.emit(0, vec![value.into()]).await?;
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        if self.has_begun {
            keep(&mut self.kept, STATE.into(), &self.state);
        }
        Some(&mut self.kept)
    }
}

fn keep(kept: &mut StageState, key: Text, state: &impl Serialize) {
    match to_value(state) {
        Ok(state) => kept.set(key, state),
        // What cannot be written is not there after a crash.
        Err(error) => tracing::warn!(%key, %error, "the state of a function cannot be kept"),
    }
}

/// A stage that remembers nothing.
pub(super) fn stage<T, G>(work: impl Fn(T) -> G + Send + Sync + 'static) -> Body
where
    T: DeserializeOwned + 'static,
    G: Given<Item: Serialize>,
{
    let work = Arc::new(work);
    let open = move |_: Inputs, _: &Context| {
        Ok(Box::new(Each { work: Arc::clone(&work), takes: PhantomData::<fn(T)> }) as Box<dyn Stage>)
    };
    Body::stage(open).blocking()
}

struct Each<F, T> {
    work: Arc<F>,
    takes: PhantomData<fn(T)>,
}

#[async_trait]
impl<T, G, F> Stage for Each<F, T>
where
    T: DeserializeOwned + 'static,
    G: Given<Item: Serialize>,
    F: Fn(T) -> G + Send + Sync,
{
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        each(items, cx, out, |item, given| called(item, given, |value| (self.work)(value))).await
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Emits what `call` makes of each item. One that it fails with is left out.
async fn each(
    items: Vec<Item>,
    cx: &Context,
    out: &mut dyn Emit,
    mut call: impl FnMut(&Item, &mut Vec<Item>) -> Result<()> + Send,
) -> Result<()> {
    let mut given = Vec::with_capacity(items.len());
    for item in items {
        // A function may block, so this is the only place to notice that the flow was cancelled.
        cx.check()?;
        let before = given.len();
        if let Err(error) = call(&item, &mut given) {
            given.truncate(before);
            out.leave_out(item, error).await?;
        }
    }
    out.emit(0, given).await
}

/// Adds to `given` what `work` makes of an item.
fn called<T: DeserializeOwned, G: Given<Item: Serialize>>(
    item: &Item,
    given: &mut Vec<Item>,
    work: impl FnOnce(T) -> G,
) -> Result<()> {
    let value = from_value(&item.value)?;
    made(item, given, || work(value))
}

/// Adds to `given` what `work` gives, as items that are `item` still.
fn made<G: Given<Item: Serialize>>(
    item: &Item,
    given: &mut Vec<Item>,
    work: impl FnOnce() -> G,
) -> Result<()> {
    let made = catch_unwind(AssertUnwindSafe(work)).map_err(|panic| Error::panicked(&*panic))?;
    for made in made.given().map_err(|message| Error::node("function.failed", message))? {
        given.push(item.with_value(to_value(&made)?));
    }
    Ok(())
}

/// A stage with a state for each key, which is kept.
pub(super) fn stage_by<T, K, S, G>(
    key: impl Fn(&T) -> K + Send + Sync + 'static,
    state: S,
    work: impl Fn(&mut S, T) -> G + Send + Sync + 'static,
) -> Body
where
    T: DeserializeOwned + 'static,
    K: Into<Text>,
    S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    G: Given<Item: Serialize>,
{
    let function = Arc::new((move |item: &T| key(item).into(), work));
    let open = move |_: Inputs, _: &Context| {
        let (live, touched) = (HashMap::new(), HashSet::new());
        let (function, initial, kept) = (Arc::clone(&function), state.clone(), StageState::default());
        let takes = PhantomData::<fn(T)>;
        Ok(Box::new(Keyed { function, initial, live, touched, kept, takes }) as Box<dyn Stage>)
    };
    Body::stage(open).blocking()
}

struct Keyed<K, F, S, T> {
    function: Arc<(K, F)>,
    initial: S,
    live: HashMap<Text, S>,
    /// The keys whose states are not kept as they are.
    touched: HashSet<Text>,
    kept: StageState,
    takes: PhantomData<fn(T)>,
}

#[async_trait]
impl<T, S, G, K, F> Stage for Keyed<K, F, S, T>
where
    T: DeserializeOwned + 'static,
    S: Serialize + DeserializeOwned + Clone + Send + Sync,
    G: Given<Item: Serialize>,
    K: Fn(&T) -> Text + Send + Sync,
    F: Fn(&mut S, T) -> G + Send + Sync,
{
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        each(items, cx, out, |item, given| self.call(item, given)).await
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        for key in self.touched.drain() {
            if let Some(state) = self.live.get(&key) {
                keep(&mut self.kept, key, state);
            }
        }
        Some(&mut self.kept)
    }
}

impl<T, S, G, K, F> Keyed<K, F, S, T>
where
    T: DeserializeOwned,
    S: DeserializeOwned + Clone,
    G: Given<Item: Serialize>,
    K: Fn(&T) -> Text,
    F: Fn(&mut S, T) -> G,
{
    fn call(&mut self, item: &Item, given: &mut Vec<Item>) -> Result<()> {
        let (key_of, work) = &*self.function;
        let value: T = from_value(&item.value)?;
        let key = key_of(&value);
        if !self.live.contains_key(&key) {
            let kept = self.kept.get(&key).map(from_value).transpose()?;
            self.live.insert(key.clone(), kept.unwrap_or_else(|| self.initial.clone()));
        }
        let Some(state) = self.live.get_mut(&key) else { return Ok(()) };
        self.touched.insert(key);
        made(item, given, || work(state, value))
    }
}
