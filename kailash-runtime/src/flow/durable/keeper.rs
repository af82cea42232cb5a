//! What a node at durable links keeps: how far it is, its state, and what it gave.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    node::{Item, Outputs, StageState},
};

use super::{
    ledger::{Ledger, Past},
    record::{Entry, Place, Way, Writer, outputs_of, slots_of},
    store::hash_of,
    subscription::Subscription,
};
use crate::flow::{
    distinct::{Admitted, REMEMBERED},
    packed,
};

/// After how many bytes of records the state is written as a whole again, if it is small; the records before that can be forgotten.
const RETOLD: usize = 1 << 20;

/// The most bytes of final outputs that go into the head of a record. Larger ones are stored as entries of this size.
const OUTPUTS_CHUNK: usize = 8 << 20;

/// The key of such an entry. A node that has ended is never opened again, so no stage sees it.
fn chunk_key(number: usize) -> Text {
    format!("\0outputs/{number}").into()
}

/// Keeps the turns of a node.
pub(in crate::flow) struct Keeper {
    ledger: Arc<Ledger>,
    /// What the last turn that went well left of the state, and what of it is not written yet.
    state: HashMap<Text, Value>,
    changes: Vec<Entry>,
    /// What `distinct` admitted last, the oldest first, and how many of the newest are not written yet.
    admitted: VecDeque<Admitted>,
    unwritten: usize,
    /// From which record on the state is told, how many bytes were written since, and how many of them are the whole state.
    since: u64,
    behind: usize,
    whole: usize,
    /// The index of the next record, and how many items left each output before that.
    next: u64,
    given: Vec<u64>,
    /// How far the node was when it stopped last.
    taken: Vec<(Way, Place)>,
    ended: Option<Outputs>,
    /// What it is given, if that says whether it has ended.
    inputs: Text,
}

impl Keeper {
    /// Goes on where `past` ends.
    pub(super) fn new(ledger: Arc<Ledger>, past: Past, inputs: Text) -> Self {
        let Past { taken, state, admitted, since, behind, ended, inputs: _, given, next } = past;
        Self {
            ledger,
            state,
            changes: Vec::new(),
            admitted,
            unwritten: 0,
            since,
            behind,
            whole: 0,
            next,
            given,
            taken,
            ended,
            inputs,
        }
    }

    pub(in crate::flow) fn ledger(&self) -> &Arc<Ledger> {
        &self.ledger
    }

    /// How far the node was on a link.
    pub(in crate::flow) fn place(&self, way: &Way) -> Place {
        self.taken.iter().find(|(known, _)| known == way).map_or_else(Place::default, |(_, place)| *place)
    }

    /// The whole outputs of a node that had ended already.
    ///
    /// # Errors
    /// Damage.
    pub(in crate::flow) fn ended(&mut self) -> Result<Option<Outputs>> {
        let Some(outputs) = self.ended.take() else { return Ok(None) };
        let chunks = (0..).map_while(|number| self.state.get(&chunk_key(number))?.as_bytes());
        let bytes = chunks.map(|chunk| &chunk[..]).collect::<Vec<_>>().concat();
        Ok(Some(if bytes.is_empty() { outputs } else { outputs_of(packed::next(&mut &bytes[..])?) }))
    }

    /// Moves final outputs into the state if they are too large for the head of a record. Returns what goes into the head.
    fn spill(&mut self, outputs: &Outputs) -> Result<Outputs> {
        let mut bytes = Vec::new();
        packed::put(&mut bytes, &slots_of(outputs))?;
        if bytes.len() <= OUTPUTS_CHUNK {
            return Ok(outputs.clone());
        }
        let mut chunks = StageState::default();
        for (number, chunk) in bytes.chunks(OUTPUTS_CHUNK).enumerate() {
            chunks.set(chunk_key(number), Value::bytes(chunk.to_vec()));
        }
        self.note(Some(&mut chunks));
        Ok(Outputs::default())
    }

    /// What `distinct` admitted last.
    pub(in crate::flow) fn admitted(&self) -> impl Iterator<Item = Admitted> {
        self.admitted.iter().copied()
    }

    /// Adds an item that `distinct` admitted to the current turn.
    pub(in crate::flow) fn admit(&mut self, item: Admitted) {
        if self.admitted.len() == REMEMBERED {
            self.admitted.pop_front();
        }
        self.admitted.push_back(item);
        self.unwritten = self.admitted.len().min(self.unwritten + 1);
    }

    /// Takes in that a source is given something else, so that it begins anew if it had ended.
    pub(in crate::flow) fn is_given(&mut self, inputs: &str) {
        self.inputs = hash_of(inputs).into();
    }

    /// The state as the last turn that went well left it.
    pub(in crate::flow) fn state(&self) -> StageState {
        self.state.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Takes in what changed, after a turn, or a part of it, that went well.
    pub(in crate::flow) fn note(&mut self, state: Option<&mut StageState>) {
        for (key, value) in state.map(StageState::take_changes).unwrap_or_default() {
            match &value {
                Some(value) => self.state.insert(key.clone(), value.clone()),
                None => self.state.remove(&key),
            };
            self.changes.push((key, value));
        }
    }

    /// Writes a turn: how far the node is, what changed, what it `given`, and its outputs if that was the last one. Calls `refuse`
    /// for items that are too large. The node may go on meanwhile.
    ///
    /// # Errors
    /// Why the ledger takes nothing any more; the error of `refuse`.
    pub(in crate::flow) fn commit<'s>(
        &mut self,
        links: impl Iterator<Item = &'s mut Subscription>,
        given: Vec<(usize, Item)>,
        ended: Option<&Outputs>,
        mut refuse: impl FnMut(&Error) -> Result<()>,
    ) -> Result<()> {
        let (mut taken, mut acks) = (Vec::new(), Vec::new());
        let mut moved = false;
        for link in links {
            moved |= link.has_moved();
            let (way, place, ack) = link.note();
            taken.push((way, place));
            acks.push(ack);
        }
        if !moved && given.is_empty() && self.changes.is_empty() && self.unwritten == 0 && ended.is_none() {
            return Ok(());
        }
        let ended = ended.map(|outputs| self.spill(outputs)).transpose()?;
        let mut turn = Writer::new(self.given.clone());
        let mut entries = std::mem::take(&mut self.changes);
        let mut first_to_write = self.admitted.len() - std::mem::take(&mut self.unwritten);
        let is_whole =
            self.state.is_empty() && self.admitted.is_empty() || self.behind > RETOLD + 4 * self.whole;
        if is_whole {
            first_to_write = 0;
            entries = self.state.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        }
        entries.iter().try_for_each(|entry| turn.entry(entry))?;
        let admitted: Vec<_> = self.admitted.range(first_to_write..).copied().collect();
        if is_whole {
            (self.since, self.behind, self.whole) = (self.next, 0, turn.len() + size_of_val(&admitted[..]));
        }
        for (output, item) in given {
            match turn.item(output, item) {
                Err(error) if error.kind() == ErrorKind::Limit => refuse(&error)?,
                written => {
                    written?;
                    self.given[output] += 1;
                }
            }
        }
        let records =
            turn.finish(self.since, taken, admitted, ended.as_ref().map(|outputs| (outputs, &self.inputs)))?;
        self.behind += records.iter().map(|record| record.bytes.len()).sum::<usize>();
        self.next += records.len() as u64;
        self.ledger.append(records, self.since, ended.is_some(), acks)
    }

    /// How many items the node should emit at most in its next turn, at least 1.
    pub(in crate::flow) fn free(&self) -> usize {
        self.ledger.book().free().max(1)
    }

    /// Waits until the node may go on.
    ///
    /// # Errors
    /// Why the ledger takes nothing any more.
    pub(in crate::flow) async fn room(&self) -> Result<()> {
        self.ledger.book().room().await
    }

    /// Waits until everything is on disk.
    ///
    /// # Errors
    /// Why it will not be.
    pub(in crate::flow) async fn written(&self) -> Result<()> {
        self.ledger.book().written().await
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{RunId, log::Folder};
    use tokio::sync::Notify;

    use super::*;
    use crate::flow::durable::{Look, Pick, Supply};

    const WAY: fn(&str) -> Way = |input| Way { from: "a".into(), output: "out".into(), input: input.into() };

    fn open(folder: &std::path::Path) -> Keeper {
        let flow = RunId::from_u128(1);
        let (ledger, past) = Ledger::open(Folder::open(folder).unwrap(), flow, 2).unwrap();
        Keeper::new(ledger, past, Text::default())
    }

    #[tokio::test]
    async fn final_outputs_may_be_larger_than_a_record() {
        let folder = tempfile::tempdir().unwrap();
        let outputs: Outputs = [None, Some(Value::bytes(vec![7_u8; 17 << 20]))].into_iter().collect();
        let mut keeper = open(folder.path());
        keeper.commit(std::iter::empty(), Vec::new(), Some(&outputs), |error| Err(error.clone())).unwrap();
        keeper.written().await.unwrap();
        drop(keeper);
        assert!(open(folder.path()).ended().unwrap() == Some(outputs));
    }

    #[tokio::test]
    async fn fingerprints_are_written_at_a_linear_cost_and_the_newest_are_read_again() {
        let (folder, count) = (tempfile::tempdir().unwrap(), 8 * REMEMBERED as u64);
        let (mut keeper, mut bytes, mut rewrites) = (open(folder.path()), 0, 0);
        for first in (0..count).step_by(256) {
            (first..first + 256).for_each(|number| keeper.admit((number, !number)));
            let (since, behind) = (keeper.since, keeper.behind);
            keeper.commit(std::iter::empty(), Vec::new(), None, |error| Err(error.clone())).unwrap();
            rewrites += usize::from(keeper.since != since);
            bytes += keeper.behind - if keeper.since == since { behind } else { 0 };
        }
        keeper.written().await.unwrap();
        drop(keeper);
        assert!(rewrites > 0 && (bytes as u64) < 25 * count, "{bytes} bytes, {rewrites} rewrites");
        let newest = (count - REMEMBERED as u64..count).map(|number| (number, !number));
        assert!(open(folder.path()).admitted().eq(newest));
    }

    /// Two nodes: what the first gives the second takes; of both, each turn is written.
    #[tokio::test]
    async fn the_disk_is_freed_of_what_nobody_needs_and_a_state_that_never_changes_stays() {
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let size = |at: usize| -> u64 {
            let files = std::fs::read_dir(folders[at].path()).unwrap();
            // One that is freed just now takes nothing any more.
            files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len())).sum()
        };
        let mut most = 0;
        for round in 0..3 {
            let [mut giver, mut taker] = [0, 1].map(|at| open(folders[at].path()));
            assert_eq!(giver.state().get("once"), (round > 0).then_some(&Value::Null));
            if round == 0 {
                let mut state = StageState::default();
                state.set("once", Value::Null);
                giver.note(Some(&mut state));
            }
            let (place, bell) = (taker.place(&WAY("x")), Arc::new(Notify::new()));
            let mut link = {
                let supply = Supply::here(giver.ledger(), (1, 1000), place, &bell).unwrap();
                let pick = Pick { output: 1, key: None, replicas: 1, replica: 0 };
                Subscription::new(WAY("x"), supply, (pick, 1000), 1)
            };
            for turn in 0..200_i64 {
                let item =
                    Item::from(Value::bytes(vec![0_u8; 100_000])).with_meta("turn", round * 200 + turn);
                let given = vec![(0, Item::from(turn)), (1, item)];
                giver.commit(std::iter::empty(), given, None, |error| Err(error.clone())).unwrap();
                giver.written().await.unwrap();
                let Look::Items(items) = link.take(10) else { panic!("nothing came") };
                let turns =
                    items.iter().map(|item| item.meta.as_ref().unwrap().get("turn").unwrap().as_i64());
                assert_eq!(turns.collect::<Vec<_>>(), [Some(round * 200 + turn)]);
                taker.commit([&mut link].into_iter(), Vec::new(), None, |error| Err(error.clone())).unwrap();
                taker.written().await.unwrap();
                most = most.max(size(0));
            }
        }
        assert!(most > 8 << 20 && most < 32 << 20, "{most} bytes of 60 MB");
    }
}
