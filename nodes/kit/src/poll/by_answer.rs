//! A poll whose items have no order of their own. It follows a token in the answer, or repeats one request.

use std::sync::Arc;

use kailash_core::{Error, Result, Text, Value, data_warnings, nearest, node::StageState};

use super::{
    CURSOR, Poll, Position, Step, Time, Tracker,
    config::is_blank,
    names::{self, Identity},
    recent::{EARLIER_ITEMS, RecentItems},
};
use crate::field::{ITEM, missing_step};

pub(super) struct AnswerTracker {
    poll: Arc<Poll>,
    token: Value,
    recent: RecentItems,
}

impl AnswerTracker {
    pub(super) fn resume(poll: Arc<Poll>, state: &StageState) -> Self {
        let token = state.get(CURSOR).unwrap_or(&poll.start).clone();
        Self { poll, token, recent: RecentItems::resume(state) }
    }

    /// Returns the token in `answer` if it is a new one. The last page of many services has none.
    fn new_token(&self, answer: &Value) -> Result<Option<Value>> {
        let Some(next) = self.poll.next.as_ref().filter(|_| !is_blank(answer)) else { return Ok(None) };

        for lookup in next.needs() {
            if let Some((name, parent)) = missing_step(answer, lookup) {
                // Once a token was found, the name is known to be right.
                if self.token == self.poll.start {
                    warn_of_similar_field(name, &parent);
                }
                return Ok(None);
            }
        }

        let token = next.expression().eval_item(ITEM, answer)?;
        Ok(Some(token).filter(|token| !is_blank(token) && *token != self.token))
    }

    /// Returns how many items of earlier answers are remembered. A reading that returns to an earlier value is new, so
    /// there are none if the `answer` is one item, or if the id is the whole item.
    fn earlier_items(&self, answer: &Value) -> usize {
        let is_list = self.poll.is_query || self.poll.items.is_some() || answer.as_list().is_some();
        let has_key = self.poll.id.as_ref().is_some_and(|id| id.source().trim() != ITEM);
        if is_list && has_key && self.poll.next.is_none() { EARLIER_ITEMS } else { 0 }
    }
}

/// Warns if the `answer` has a field that is nearly the missing `name`. The poll would never get past its first page.
fn warn_of_similar_field(name: &str, answer: &Value) {
    let fields = answer.as_map().into_iter().flat_map(|fields| fields.keys()).map(Text::as_str);
    if let Some(similar) = nearest(name, fields) {
        data_warnings::record("poll.next", || {
            Error::invalid("poll.next", format!("the answer has no `{name}`, so it counts as the last page"))
                .with_hint(format!("did you mean `{similar}`?"))
        });
    }
}

impl Tracker for AnswerTracker {
    fn position(&self) -> Position {
        Position { cursor: self.token.clone(), limit: self.poll.limit() }
    }

    fn take_page(
        &mut self,
        answer: &Value,
        items: Vec<Value>,
        _: Time,
        state: &mut StageState,
    ) -> Result<Step> {
        if self.poll.next.is_none() && self.poll.id.is_none() {
            return Ok(Step { new_items: items, has_more: false });
        }

        let token = self.new_token(answer)?;
        let identity_of = |item: &Value| match &self.poll.id {
            Some(id) => id.eval_item(ITEM, item).map(|id| Identity::new(&id)),
            None => Ok(Identity::new(item)),
        };
        let entries = names::entries(&items.iter().map(identity_of).collect::<Result<Vec<_>>>()?, state);
        let new_items: Vec<Value> =
            items.into_iter().zip(&entries).filter(|(_, entry)| entry.is_new).map(|(item, _)| item).collect();

        if token.is_some() && self.poll.id.is_none() {
            // A service may give the same items a new token each time. Only an id shows that they are the same.
            self.recent.note(Vec::new(), 0, state);
        } else if !entries.is_empty() {
            // An empty answer, as with the status 304, does not say that the items are gone.
            for entry in &entries {
                entry.store(&Value::Bool(true), state);
            }
            let earlier = self.earlier_items(answer);
            self.recent.note(entries.into_iter().map(|entry| entry.name).collect(), earlier, state);
        }

        let Some(token) = token else { return Ok(Step { new_items, has_more: false }) };
        state.set(CURSOR, token.clone());
        self.token = token;
        Ok(Step { has_more: !new_items.is_empty(), new_items })
    }
}
