//! Looks inside a running flow: lists and resets the keys of a node, and sends a test item into a link.
//!
//! ```text
//! FlowControl ──request──> the mailbox of each replica ──> answered between two batches, or while its links are full
//! ```

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Text, Value, node::KeyState, secrets::has_secrets};
use tokio::{sync::oneshot, time::timeout};

use crate::{
    flow::{
        nodes::{
            mailbox::{KeyQuery, Mailbox, NodeRequest},
            reload::NodeReloader,
        },
        part::handle::FlowControl,
    },
    plan::FlowMember,
};

/// How long a request waits for a replica that is in a call.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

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

        if !target.mailboxes[replica].inject(port, value.into()) {
            return Err(busy(node));
        }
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
