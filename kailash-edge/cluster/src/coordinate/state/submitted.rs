//! The keys of requests that began runs: one run for each key, whichever host was asked.

use kailash_core::{Result, RunId, Text};
use serde::{Deserialize, Serialize};

use super::{
    Answer, Answered, Fence, JournalHead, Keys, Space, is_held,
    journals::{OVERHEAD, forget, keep, pack, unpack, weigh},
    leases,
    machine::Turn,
};

/// The run that a request began, as its key is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Keyed {
    run: RunId,
    payload: Text,
}

pub(super) fn reserve<K: Keys>(
    turn: &mut Turn<'_, K>,
    run: RunId,
    key: Text,
    payload: Text,
    fence: Fence,
) -> Result<Answered> {
    if let Err(lost) = leases::check_held(turn.keys, &fence.lease, fence.token)? {
        return Ok(Err(lost));
    }
    let place = Space::Submitted.key(&key);
    if let Some(first) = turn.keys.get(&place)?.map(|bytes| unpack::<Keyed>(&bytes)).transpose()? {
        let head = JournalHead::find(turn.keys, first.run)?;
        // One that never came to its first record, and never will.
        let abandoned = match &head {
            Some(head) => head.records == 0 && !is_held(turn.keys, &head.driver)?,
            None => true,
        };
        if !abandoned {
            return Ok(Ok(Answer::Submitted { run: first.run, payload: first.payload }));
        }
        forget(turn, first.run, 0)?;
    }
    turn.keys.put(place, pack(&Keyed { run, payload: payload.clone() })?);
    weigh(turn, OVERHEAD, 0)?;
    let head = JournalHead { records: 0, bytes: OVERHEAD, driver: fence, key: Some(key) };
    keep(turn, run, &head)?;
    Ok(Ok(Answer::Submitted { run, payload }))
}
