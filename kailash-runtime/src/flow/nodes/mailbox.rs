//! The requests and test items that people send to a running node, and how it finds the keys that they ask for.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use kailash_core::{
    Error, Result, Text, Value,
    locks::MutexExt,
    node::{Item, KeyState, Stage, StateSpec},
};
use tokio::sync::{Notify, oneshot};

use super::stage_loop::{StageLoop, record_state};

/// The most test items that wait for one replica.
const MAX_INJECTED: usize = 100;

/// Selects a page of the keys of a node. They are ordered by their [text](KeyQuery::text_of).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyQuery {
    /// Only keys whose text contains this.
    pub contains: Option<String>,
    /// Only keys after this one, which is the [`next`](crate::KeyPage::next) of the previous page.
    pub after: Option<String>,
    /// The most keys on the page.
    pub limit: usize,
}

impl Default for KeyQuery {
    fn default() -> Self {
        Self { contains: None, after: None, limit: 100 }
    }
}

impl KeyQuery {
    /// Returns the text by which `key` is ordered and filtered, which is its JSON.
    #[must_use]
    pub fn text_of(key: &Value) -> String {
        key.to_json().unwrap_or_default()
    }
}

/// The first keys that match a query.
struct KeySelection<'q, T> {
    query: &'q KeyQuery,
    /// One more than the page holds, which shows that another page follows.
    first: BTreeMap<String, T>,
    total: u64,
}

impl<'q, T> KeySelection<'q, T> {
    fn new(query: &'q KeyQuery) -> Self {
        Self { query, first: BTreeMap::new(), total: 0 }
    }

    fn offer(&mut self, text: String, entry: T) {
        if self.query.contains.as_ref().is_some_and(|part| !text.contains(part)) {
            return;
        }
        self.total += 1;

        if self.query.after.as_ref().is_none_or(|after| text > *after) {
            self.first.insert(text, entry);
            if self.first.len() > self.query.limit.saturating_add(1) {
                self.first.pop_last();
            }
        }
    }
}

/// What one replica has found.
pub(in crate::flow) struct FoundKeys {
    /// Its first keys, by their text.
    pub(in crate::flow) first: BTreeMap<String, KeyState>,
    /// The number of its keys that match.
    pub(in crate::flow) total: u64,
    pub(in crate::flow) by_state: BTreeMap<Text, u64>,
}

pub(in crate::flow) enum NodeRequest {
    ListKeys(KeyQuery, oneshot::Sender<Result<FoundKeys>>),
    /// Resets one key, or the whole state. The answer is the number of keys that had a state.
    Reset(Option<Value>, oneshot::Sender<Result<u64>>),
}

/// The requests and the test items for one replica.
#[derive(Default)]
pub(in crate::flow) struct Mailbox {
    requests: Mutex<VecDeque<NodeRequest>>,
    arrived: Notify,
    /// Each test item with its input. The flag spares the inbox the lock.
    injected: Mutex<VecDeque<(usize, Item)>>,
    has_injected: AtomicBool,
}

impl Mailbox {
    pub(in crate::flow) fn send(&self, request: NodeRequest) {
        let mut requests = self.requests.locked();
        // A replica that hangs would otherwise collect every request that has given up.
        requests.retain(NodeRequest::is_awaited);
        requests.push_back(request);
        self.arrived.notify_one();
    }

    /// Waits for the next request whose sender still waits. Cancel-safe.
    pub(in crate::flow) async fn next_request(&self) -> NodeRequest {
        loop {
            let request = self.requests.locked().pop_front();
            match request {
                Some(request) if request.is_awaited() => return request,
                Some(_) => {}
                None => self.arrived.notified().await,
            }
        }
    }

    /// Queues a test item for the input `port`. Returns false if too many wait already.
    pub(in crate::flow) fn inject(&self, port: usize, item: Item) -> bool {
        let mut injected = self.injected.locked();
        if injected.len() >= MAX_INJECTED {
            return false;
        }

        injected.push_back((port, item));
        self.has_injected.store(true, Relaxed);
        true
    }

    pub(super) fn take_injected(&self) -> Option<(usize, Item)> {
        if !self.has_injected.load(Relaxed) {
            return None;
        }
        let mut injected = self.injected.locked();
        self.has_injected.store(injected.len() > 1, Relaxed);
        injected.pop_front()
    }
}

impl NodeRequest {
    fn is_awaited(&self) -> bool {
        match self {
            Self::ListKeys(_, answer) => !answer.is_closed(),
            Self::Reset(_, answer) => !answer.is_closed(),
        }
    }
}

/// Returns the first keys of `stage` that match `query`. A stage without keys shows its saved entries.
fn list_keys(stage: &mut dyn Stage, spec: &StateSpec, query: &KeyQuery) -> FoundKeys {
    let shown = |state: KeyState| KeyState::new(state.key, state.state.preview(), state.due);
    if let Some(keys) = stage.keys() {
        let mut selection = KeySelection::new(query);
        keys.for_each_key(&mut |key| selection.offer(KeyQuery::text_of(&key), key));
        let found =
            selection.first.into_iter().filter_map(|(text, key)| Some((text, shown(keys.describe(&key)?))));
        return FoundKeys { first: found.collect(), total: selection.total, by_state: keys.count_by_state() };
    }

    let mut selection = KeySelection::new(query);
    let state = stage.state();
    for (name, value) in state.iter().flat_map(|state| state.iter()).filter(|(name, _)| spec.has_entry(name))
    {
        let key = match spec.key {
            Some(_) if spec.entries == [""] => Value::from_json(name).ok(),
            _ => Some(Value::from(name.clone())),
        };
        let Some(key) = key else { continue };
        selection.offer(KeyQuery::text_of(&key), KeyState::new(key, value.clone(), None));
    }
    let first = selection.first.into_iter().map(|(text, state)| (text, shown(state))).collect();
    FoundKeys { first, total: selection.total, by_state: BTreeMap::new() }
}

impl StageLoop<'_> {
    /// Answers `request` between two batches of the stage. A reset of the whole state replaces the stage.
    ///
    /// # Errors
    /// A checkpoint cannot be written, or the stage cannot be opened again.
    pub(super) async fn answer(&mut self, request: NodeRequest) -> Result<()> {
        let Some(spec) = &self.plan.state else { return Ok(()) };
        let (key, answer) = match request {
            NodeRequest::ListKeys(query, answer) => {
                let found = if self.stage.keys().is_some() || self.stage.state().is_some() {
                    Ok(list_keys(&mut *self.stage, spec, &query))
                } else {
                    let message =
                        format!("the node `{}` lists its state only behind a durable link", self.plan.id);
                    Err(Error::invalid("flow.inspect", message))
                };
                // The caller may have stopped waiting.
                drop(answer.send(found));
                return Ok(());
            }
            NodeRequest::Reset(key, answer) => (key, answer),
        };

        let deleted = match (key, self.stage.keys()) {
            (Some(key), Some(keys)) => keys.forget(&key, &self.task.cx).map(u64::from),
            (Some(_), None) => {
                let message = format!("the node `{}` cannot reset a single key", self.plan.id);
                Err(Error::invalid("flow.inspect", message).with_hint("reset the whole node"))
            }
            (None, _) => {
                let found = list_keys(&mut *self.stage, spec, &KeyQuery { limit: 0, ..KeyQuery::default() });
                self.reopen_without_state().await?;
                Ok(found.total)
            }
        };

        record_state(self.task, &mut *self.stage);
        self.task.commit(None).await?;
        self.task.flush().await?;
        drop(answer.send(deleted));
        Ok(())
    }
}
