//! The keys in a state of 0.2.0, where one key may stand for several of today, such as `"1.1"` and `"1.10"`.

use std::collections::HashMap;

use kailash_core::node::StageState;

use super::Key;

/// The entry of a state whose keys are exact. The NUL hides it from listings of keys, also after a rollback.
const EXACT_ENTRY: &str = "\0exact keys";

/// The restored keys that no item has had yet. The first spelling that arrives inherits the state of such a key.
///
/// They are not saved, which would double the writes for a large state. A key that has had no item by the next start
/// therefore stays with the spelling under which it is stored.
#[derive(Default)]
pub struct FormerKeys {
    /// Each key as it is stored, by its coarse form.
    by_form: HashMap<Key, Key>,
    /// Whether the state has [`EXACT_ENTRY`].
    is_marked: bool,
}

impl FormerKeys {
    /// Returns whether the keys in `state` may stand for several spellings.
    pub fn are_in(state: &StageState) -> bool {
        state.get(EXACT_ENTRY).is_none()
    }

    /// Returns the former ones among the `stored` keys of a restored `state`.
    pub fn read(state: &StageState, stored: impl Iterator<Item = Key>) -> Self {
        if !Self::are_in(state) {
            return Self { by_form: HashMap::new(), is_marked: true };
        }

        let mut by_form = HashMap::new();
        for key in stored {
            let form = key.coarse().unwrap_or_else(|| key.clone());
            // A key without a number has no other spelling.
            if !matches!(form, Key::Null | Key::Text(_)) {
                by_form.insert(form, key);
            }
        }
        Self { by_form, is_marked: false }
    }

    /// Records in `state` that its keys are exact from the next start on. Call it before an item changes the state.
    #[inline]
    pub fn mark(&mut self, state: &mut StageState) {
        if !self.is_marked {
            self.is_marked = true;
            state.set(EXACT_ENTRY, true);
        }
    }

    /// Returns whether the state has the entry that [`FormerKeys::mark`] adds.
    pub(super) fn is_marked(&self) -> bool {
        self.is_marked
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_form.is_empty()
    }

    /// Notes that `key` has arrived. Returns the stored key whose state it inherits, if that is another one.
    pub fn take(&mut self, key: &Key) -> Option<Key> {
        let stored = self.by_form.remove(key.coarse().as_ref().unwrap_or(key))?;
        if self.by_form.is_empty() {
            self.by_form.shrink_to_fit();
        }
        (stored != *key).then_some(stored)
    }
}
