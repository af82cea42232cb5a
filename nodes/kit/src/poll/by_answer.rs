//! A poll whose items have no order of their own. It follows a token in the answer, or repeats one request.

use std::{collections::HashSet, sync::Arc};

use kailash_core::{Error, Result, Text, Value, data_warnings, nearest, node::StageState};

use super::{
    CURSOR, Poll, Position, Step, Tracker,
    config::is_blank,
    rank::{ItemNames, SEEN_PREFIX},
};
use crate::field::{ITEM, missing_step};

pub(super) struct AnswerTracker {
    poll: Arc<Poll>,
    token: Value,
    /// The items of the previous answer to the request with this token.
    seen: HashSet<Text>,
}

impl AnswerTracker {
    pub(super) fn resume(poll: Arc<Poll>, state: &StageState) -> Self {
        let token = state.get(CURSOR).unwrap_or(&poll.start).clone();
        let seen = state
            .iter()
            .map(|(name, _)| name)
            .filter(|name| name.starts_with(SEEN_PREFIX))
            .cloned()
            .collect();
        Self { poll, token, seen }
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

    fn remember(&mut self, names: HashSet<Text>, state: &mut StageState) {
        for gone in self.seen.difference(&names) {
            state.remove(gone);
        }
        for added in names.difference(&self.seen) {
            state.set(added.clone(), true);
        }
        self.seen = names;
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

    fn take_page(&mut self, answer: &Value, items: Vec<Value>, state: &mut StageState) -> Result<Step> {
        if self.poll.next.is_none() && self.poll.id.is_none() {
            return Ok(Step { new_items: items, has_more: false });
        }

        let token = self.new_token(answer)?;
        let is_empty = items.is_empty();
        let mut names = ItemNames::default();
        let mut on_page = HashSet::new();
        let mut new_items = Vec::new();
        for item in items {
            let name = match &self.poll.id {
                Some(id) => names.next(&id.eval_item(ITEM, &item)?),
                None => names.next(&item),
            };
            if !self.seen.contains(&name) {
                new_items.push(item);
            }
            on_page.insert(name);
        }

        let Some(token) = token else {
            // An empty answer, as with the status 304, does not say that the items are gone.
            if !is_empty {
                self.remember(on_page, state);
            }
            return Ok(Step { new_items, has_more: false });
        };
        // A service may give the same items a new token each time. Only an id shows that they are the same.
        if self.poll.id.is_none() {
            self.remember(HashSet::new(), state);
        } else if !is_empty {
            self.remember(on_page, state);
        }
        state.set(CURSOR, token.clone());
        self.token = token;
        Ok(Step { has_more: !new_items.is_empty(), new_items })
    }
}
