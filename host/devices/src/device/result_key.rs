//! The idempotency key in a stored result, so that one write makes both durable.
//!
//! It is the first member of the result's map: a start finds it without decoding, and other readers ignore it.

use bytes::{Buf as _, BufMut as _};
use kailash_host_runs::runs::{RunSummary, SubmitKey};

use crate::uplink::PREFIX_BYTES;

/// In MessagePack, the name `key` and the header of 36 bytes.
const MEMBER_HEADER: &[u8] = b"\xa3key\xc4\x24";
/// A map of fewer than 16 members starts with one byte, which counts them.
const FIRST_MEMBER: usize = PREFIX_BYTES + 1;

#[derive(Clone, Copy)]
pub(super) struct ResultKey {
    pub(super) key: SubmitKey,
    /// The registered version of the workflow.
    pub(super) version: u32,
}

impl ResultKey {
    pub(super) fn of(summary: &RunSummary) -> Option<Self> {
        Some(Self { key: summary.key?, version: summary.version })
    }

    /// Adds the key to an encoded result.
    pub(super) fn add_to(self, encoded: &mut Vec<u8>) {
        let mut member = MEMBER_HEADER.to_vec();
        member.put_u128(self.key.scope);
        member.put_u128(self.key.payload);
        member.put_u32(self.version);
        encoded[PREFIX_BYTES] += 1;
        encoded.splice(FIRST_MEMBER..FIRST_MEMBER, member);
    }

    /// Returns the key of an encoded result, if it has one.
    pub(super) fn read(encoded: &[u8]) -> Option<Self> {
        let mut member = encoded.get(FIRST_MEMBER..)?.strip_prefix(MEMBER_HEADER)?;
        let key = SubmitKey { scope: member.try_get_u128().ok()?, payload: member.try_get_u128().ok()? };
        Some(Self { key, version: member.try_get_u32().ok()? })
    }
}
