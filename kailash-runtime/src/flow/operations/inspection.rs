//! Looks inside a running flow: lists and resets the keys of a node, and sends a test item into a link.
//!
//! ```text
//! FlowControl ──request──> the mailbox of each replica ──> answered between two batches, or while its links are full
//! ```

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    locks::MutexExt,
    node::{Item, KeyState, Stage, StateSpec},
    secrets::has_secrets,
};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use crate::{
    flow::{
        nodes::{node_task::NodeTask, reload::NodeReloader},
        part::handle::FlowControl,
    },
    plan::FlowMember,
};

/// How long a request waits for a replica that is in a call.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The most test items that wait for one replica.
const MAX_INJECTED: usize = 100;

/// Selects a page of the keys of a node. They are ordered by their [text](KeyQuery::text_of).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyQuery {
    /// Only keys whose text contains this.
    pub contains: Option<String>,
    /// Only keys after this one, which is the [`KeyPage::next`] of the previous page.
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

/// A page of the keys of a node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct KeyPage {
    /// The keys. Each state is masked and cut to about a kilobyte.
    pub keys: Vec<KeyState>,
    /// The number of keys that match the filter, on all pages.
    pub total: u64,
    /// The value of [`KeyQuery::after`] for the next page, if there is one.
    pub next: Option<String>,
    /// For a state machine, the number of all its keys in each state that has any.
    pub by_state: BTreeMap<Text, u64>,
    /// Whether a tap would mask the keys, for the name of their field or for their values.
    pub has_secret_keys: bool,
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
    first: BTreeMap<String, KeyState>,
    /// The number of its keys that match.
    total: u64,
    by_state: BTreeMap<Text, u64>,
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
    fn send(&self, request: NodeRequest) {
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

    pub(in crate::flow) fn take_injected(&self) -> Option<(usize, Item)> {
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

impl FlowControl {
    /// Returns a page of the keys of the local node `node`, with their states and timers.
    ///
    /// # Errors
    /// Code `flow.inspect` unless such a node runs here and keeps state; `flow.busy` if it does not answer within 5 s.
    pub async fn keys(&self, node: &str, query: &KeyQuery) -> Result<KeyPage> {
        let mut page = KeyPage::default();
        let mut first = BTreeMap::new();
        for mailbox in &self.stateful_node(node)?.mailboxes {
            let found = ask(node, mailbox, |answer| NodeRequest::ListKeys(query.clone(), answer)).await??;
            first.extend(found.first);
            page.total += found.total;
            for (state, count) in found.by_state {
                *page.by_state.entry(state).or_default() += count;
            }
        }

        if first.len() > query.limit {
            page.next = first.keys().nth(query.limit.saturating_sub(1)).cloned();
        }
        page.keys = first.into_values().take(query.limit).collect();

        page.has_secret_keys = self.stateful_node(node)?.plan().has_secret_key()
            || page.keys.iter().any(|found| has_secrets(&found.key));
        Ok(page)
    }

    /// Deletes the state and the timers of `key` in the local node `node`, or all of its state. The node emits nothing
    /// for them. Returns the number of deleted keys, once the deletion is on disk.
    ///
    /// # Errors
    /// As [`FlowControl::keys`]; code `flow.inspect` for a `key` of a node that can only be reset as a whole.
    pub async fn reset_state(&self, node: &str, key: Option<&Value>) -> Result<u64> {
        let mut deleted = 0;
        for mailbox in &self.stateful_node(node)?.mailboxes {
            deleted += ask(node, mailbox, |answer| NodeRequest::Reset(key.cloned(), answer)).await??;
        }
        Ok(deleted)
    }

    /// Gives the local node `node` a test item, as if it had come by the link to `input`. A node with one linked input
    /// needs no `input`. The item waits only in memory, and goes before those in the link.
    ///
    /// # Errors
    /// Code `flow.inspect` unless such a node runs here and has a link at that input; `flow.busy` if 100 test items wait.
    pub fn inject(&self, node: &str, input: Option<&str>, value: Value) -> Result<()> {
        let target = self.running_node(node)?;
        let member = Arc::clone(&target.plan());
        let port = linked_input(&member, input)?;
        let replica = match &target.partition_key {
            Some(key) => key.replica_of(&value, member.replicas),
            None => 0,
        };

        let mailbox = &target.mailboxes[replica];
        let mut injected = mailbox.injected.locked();
        if injected.len() >= MAX_INJECTED {
            return Err(busy(node));
        }
        injected.push_back((port, value.into()));
        mailbox.has_injected.store(true, Relaxed);
        drop(injected);
        target.wake();
        Ok(())
    }

    fn running_node(&self, node: &str) -> Result<&NodeReloader> {
        let members = &self.scope.plan.members;
        let running: Vec<&NodeReloader> =
            self.reloaders.iter().filter(|node| !self.scope.counters[node.node_index].has_ended()).collect();
        if let Some(found) = running.iter().find(|candidate| members[candidate.node_index].id == node) {
            return Ok(found);
        }

        let error = Error::missing("flow.inspect", format!("no node `{node}` of the flow runs here"));
        let ids: Vec<&str> = running.iter().map(|node| members[node.node_index].id.as_str()).collect();
        Err(if ids.is_empty() {
            error.with_hint("the flow has stopped or ended; `kailash flow restart` starts it")
        } else {
            error.with_hint(format!("choose one of: {}", ids.join(", ")))
        })
    }

    fn stateful_node(&self, node: &str) -> Result<&NodeReloader> {
        let found = self.running_node(node)?;
        if found.plan().lists_state() {
            return Ok(found);
        }

        let error =
            Error::invalid("flow.inspect", format!("the node `{node}` has no state that can be listed"));
        let stateful = self.stateful_nodes();
        let ids: Vec<&str> = stateful.iter().map(Text::as_str).collect();
        Err(if ids.is_empty() {
            error
        } else {
            error.with_hint(format!("choose one of: {}", ids.join(", ")))
        })
    }

    /// Returns whether `node` is a local node whose keys can be [listed](Self::keys).
    #[must_use]
    pub fn lists_keys(&self, node: &str) -> bool {
        let members = &self.scope.plan.members;
        self.reloaders.iter().any(|found| members[found.node_index].id == node && found.plan().lists_state())
    }

    fn stateful_nodes(&self) -> Vec<Text> {
        let plans = self.reloaders.iter().map(|node| Arc::clone(&node.plan()));
        plans.filter(|plan| plan.lists_state()).map(|plan| plan.id.clone()).collect()
    }
}

fn linked_input(member: &FlowMember, input: Option<&str>) -> Result<usize> {
    let name = |port: &usize| member.input_names[*port].as_str();
    let found = match input {
        Some(input) => member.ports.iter().find(|port| name(port) == input),
        None => member.ports.first().filter(|_| member.ports.len() == 1),
    };
    if let Some(port) = found {
        return Ok(*port);
    }

    let id = &member.id;
    if member.ports.is_empty() {
        let error = Error::invalid("flow.inspect", format!("no link leads to the node `{id}`"));
        return Err(error.with_hint("name the node at the end of the link"));
    }
    let choices: Vec<String> = member.ports.iter().map(|port| format!("{id}.{}", name(port))).collect();
    let error = Error::invalid("flow.inspect", format!("name an input of `{id}` that has a link"));
    Err(error.with_hint(format!("choose one of: {}", choices.join(", "))))
}

async fn ask<T>(
    node: &str,
    mailbox: &Mailbox,
    request: impl FnOnce(oneshot::Sender<T>) -> NodeRequest,
) -> Result<T> {
    let (sender, answer) = oneshot::channel();
    mailbox.send(request(sender));
    match timeout(ANSWER_TIMEOUT, answer).await {
        Ok(Ok(answer)) => Ok(answer),
        _ => Err(busy(node)),
    }
}

fn busy(node: &str) -> Error {
    Error::new(ErrorKind::Unavailable, "flow.busy", format!("the node `{node}` is busy, and does not answer"))
        .with_hint("`kailash flow status` shows what it waits for")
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

impl NodeTask {
    /// Answers `request` between two batches of `stage`. A reset of the whole state replaces the stage.
    ///
    /// # Errors
    /// A checkpoint cannot be written, or the stage cannot be opened again.
    pub(in crate::flow) async fn answer(
        &mut self,
        request: NodeRequest,
        stage: &mut Box<dyn Stage>,
    ) -> Result<()> {
        let plan = Arc::clone(&self.plan);
        let Some(spec) = &plan.state else { return Ok(()) };
        let (key, answer) = match request {
            NodeRequest::ListKeys(query, answer) => {
                let found = if stage.keys().is_some() || stage.state().is_some() {
                    Ok(list_keys(&mut **stage, spec, &query))
                } else {
                    let message =
                        format!("the node `{}` lists its state only behind a durable link", plan.id);
                    Err(Error::invalid("flow.inspect", message))
                };
                // The caller may have stopped waiting.
                drop(answer.send(found));
                return Ok(());
            }
            NodeRequest::Reset(key, answer) => (key, answer),
        };

        let deleted = match (key, stage.keys()) {
            (Some(key), Some(keys)) => keys.forget(&key, &self.cx).map(u64::from),
            (Some(_), None) => {
                let message = format!("the node `{}` cannot reset a single key", plan.id);
                Err(Error::invalid("flow.inspect", message).with_hint("reset the whole node"))
            }
            (None, _) => {
                let found = list_keys(&mut **stage, spec, &KeyQuery { limit: 0, ..KeyQuery::default() });
                self.reopen_without_state(stage).await?;
                Ok(found.total)
            }
        };

        self.record_state(&mut **stage);
        self.commit(None).await?;
        self.flush().await?;
        drop(answer.send(deleted));
        Ok(())
    }
}
