//! Idempotency keys of run requests: each key starts one run, whichever host receives the request.

use kailash_core::{Result, RunId, Text};
use serde::{Deserialize, Serialize};

use super::{
    CommandResponse, CommandResult, Fence, JournalHead, Keys, Space, is_held,
    journals::{OVERHEAD_BYTES, adjust_total_bytes, decode_record, delete_run, encode_record, store_head},
    leases,
    machine::ApplyContext,
};

/// The stored run and payload of an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KeyReservation {
    run: RunId,
    payload: Text,
}

/// Returns the run that holds `key`.
pub(crate) fn run_of_key<K: Keys>(keys: &K, key: &str) -> Result<Option<RunId>> {
    let Some(bytes) = keys.get(&Space::Submitted.key(key))? else { return Ok(None) };
    Ok(Some(decode_record::<KeyReservation>(&bytes)?.run))
}

pub(super) fn reserve<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    run: RunId,
    key: Text,
    payload: Text,
    fence: Fence,
) -> Result<CommandResult> {
    if let Err(lost) = leases::check_held(cx.keys, &fence.lease, fence.token)? {
        return Ok(Err(lost));
    }
    let storage_key = Space::Submitted.key(&key);
    if let Some(first) =
        cx.keys.get(&storage_key)?.map(|bytes| decode_record::<KeyReservation>(&bytes)).transpose()?
    {
        let head = JournalHead::find(cx.keys, first.run)?;
        // The run has no record, and its driver can no longer write one.
        let abandoned = match &head {
            Some(head) => head.records == 0 && !is_held(cx.keys, &head.driver)?,
            None => true,
        };
        if !abandoned {
            return Ok(Ok(CommandResponse::Submitted { run: first.run, payload: first.payload }));
        }
        delete_run(cx, first.run, 0)?;
    }
    cx.keys.put(storage_key, encode_record(&KeyReservation { run, payload: payload.clone() })?);
    adjust_total_bytes(cx, OVERHEAD_BYTES, 0)?;
    let head = JournalHead { records: 0, bytes: OVERHEAD_BYTES, driver: fence, key: Some(key) };
    store_head(cx, run, &head)?;
    Ok(Ok(CommandResponse::Submitted { run, payload }))
}
