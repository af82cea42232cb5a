//! The memory of a poll whose items have no known order, so that it cannot tell which of them will come again.

use std::collections::HashMap;

use kailash_core::{Text, node::StageState};

use super::names;

/// How many items are remembered beside those of the last answer. A cache may send an older answer, and a deletion may
/// bring an older item back among the latest.
pub(super) const EARLIER_ITEMS: usize = 10_000;

/// The names of the items of the latest answers.
pub(super) struct RecentItems {
    /// The number of the last answer that had each item.
    last_answers: HashMap<Text, u64>,
    answers: u64,
}

impl RecentItems {
    pub(super) fn resume(state: &StageState) -> Self {
        Self { last_answers: names::stored(state).map(|(name, _)| (name.clone(), 0)).collect(), answers: 0 }
    }

    /// Notes the items of an answer. Of the others, it keeps the `earlier` ones that have come last.
    pub(super) fn note(&mut self, on_page: Vec<Text>, earlier: usize, state: &mut StageState) {
        let room = on_page.len() + earlier;
        self.answers += 1;
        self.last_answers.extend(on_page.into_iter().map(|name| (name, self.answers)));
        if self.last_answers.len() <= room {
            return;
        }

        let mut by_age: Vec<(Text, u64)> = self.last_answers.drain().collect();
        let excess = by_age.len() - room;
        by_age.select_nth_unstable_by_key(excess - 1, |(_, answer)| *answer);
        for (name, _) in by_age.drain(..excess) {
            names::forget(&name, state);
        }
        self.last_answers.extend(by_age);
    }
}
