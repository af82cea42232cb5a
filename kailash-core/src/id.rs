//! Identifiers of runs and units, and the idempotency keys derived from them.

use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    str::FromStr,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    Error, Text,
    exec::{Clock, SystemClock},
};

/// The id of one execution of a workflow. It is a version 7 UUID (RFC 9562), so ids sort by start time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(title = "RunId", extend("format" = "uuid"))]
pub struct RunId(#[schemars(with = "String")] Uuid);

impl RunId {
    /// Generates a new id.
    #[must_use]
    pub fn generate() -> Self {
        let (millis, bytes) = next_id_parts();
        Self(uuid::Builder::from_unix_timestamp_millis(millis, &bytes).into_uuid())
    }

    /// Creates the id with the given 128 bits, for replays and tests.
    #[must_use]
    pub const fn from_u128(bits: u128) -> Self {
        Self(Uuid::from_u128(bits))
    }

    /// Returns the id that is the same for each use of `key`, such as an idempotency key.
    #[must_use]
    pub fn derived_from(key: &str) -> Self {
        Self::from_u128(
            blake3::hash(key.as_bytes())
                .as_bytes()
                .first_chunk()
                .map_or(0, |first| u128::from_be_bytes(*first)),
        )
    }

    /// Returns the 16 bytes of the id, big-endian.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }
}

/// The width of the counter that orders the ids of one millisecond.
const COUNTER_BITS: u32 = 18;

/// Returns the millisecond timestamp of the next id and the ten bytes that follow it.
///
/// The bytes start with a counter, which keeps the ids of one process in order. The rest is unpredictable: a SipHash of
/// timestamp and counter, with a key that the operating system provides once per process. Requesting randomness for
/// every run would cost more than the rest of a small run.
fn next_id_parts() -> (u64, [u8; 10]) {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    static LAST: AtomicU64 = AtomicU64::new(0);
    let now = u64::try_from(SystemClock::default().now().unix_millis()).unwrap_or_default() << COUNTER_BITS;
    let successor = |last: u64| now.max(last + 1);
    let last = LAST.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |last| Some(successor(last)));
    let next = successor(last.unwrap_or_else(|last| last));
    let count = next % (1 << COUNTER_BITS);
    // The UUID version uses the upper four bits of the first byte, and the variant the upper two of the third.
    let [high, low] = u16::to_be_bytes(u16::try_from(count >> 6).unwrap_or_default());
    let [a, b, c, d, e, f, g, _] = KEY.hash_one(next).to_le_bytes();
    (next >> COUNTER_BITS, [high, low, u8::try_from(count & 63).unwrap_or_default(), a, b, c, d, e, f, g])
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.hyphenated().fmt(f)
    }
}

impl fmt::Debug for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for RunId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Uuid::parse_str(text)
            .map(Self)
            .map_err(|error| Error::invalid("run.id", format!("`{text}`: {error}")))
    }
}

/// One segment of a unit's path: a node, with the iteration and item of its scope.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Step {
    /// The node's id in its workflow.
    pub node: Text,
    /// The iteration of the enclosing cycle, starting at 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub iteration: u32,
    /// The index of the item in the enclosing foreach, starting at 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub item: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(n: &u32) -> bool {
    *n == 0
}

/// The id of a unit of work: run, node path, iteration and item. Each unit commits its result once.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UnitId {
    /// The id of the run.
    pub run: RunId,
    /// The path from the workflow to the node, outermost step first. It has several steps inside nested scopes.
    pub path: Vec<Step>,
}

impl UnitId {
    /// Returns a key that is the same for every attempt of this unit: 128 bits of a BLAKE3 hash, in hex.
    #[must_use]
    pub fn idempotency_key(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.run.as_bytes());
        for step in &self.path {
            hasher.update(&(step.node.len() as u64).to_le_bytes());
            hasher.update(step.node.as_bytes());
            hasher.update(&step.iteration.to_le_bytes());
            hasher.update(&step.item.to_le_bytes());
        }
        hasher.finalize().to_hex()[..32].to_owned()
    }
}

impl fmt::Display for UnitId {
    /// Formats the path as `outer[2]/inner#1`, where `[i]` is an item and `#n` an iteration. Zeros are omitted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, step) in self.path.iter().enumerate() {
            if i > 0 {
                f.write_str("/")?;
            }
            f.write_str(&step.node)?;
            if step.item > 0 {
                write!(f, "[{}]", step.item)?;
            }
            if step.iteration > 0 {
                write!(f, "#{}", step.iteration)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(node: &str, iteration: u32) -> UnitId {
        let path = vec![Step { node: node.into(), iteration, item: 0 }];
        UnitId { run: RunId::from_u128(7), path }
    }

    #[test]
    fn idempotency_key_is_stable_and_differs_between_units() {
        assert_eq!(unit("a", 1).idempotency_key(), unit("a", 1).idempotency_key());
        assert_ne!(unit("a", 1).idempotency_key(), unit("a", 2).idempotency_key());
        assert_ne!(unit("a", 1).idempotency_key(), unit("b", 1).idempotency_key());
        assert_eq!(unit("a", 1).idempotency_key().len(), 32);
    }

    #[test]
    fn unit_id_displays_as_its_path() {
        assert_eq!(unit("inc", 4).to_string(), "inc#4");
    }

    #[test]
    fn run_ids_are_ordered_v7_uuids_with_current_time() {
        let before = Uuid::now_v7();
        let ids: Vec<RunId> = (0..10_000).map(|_| RunId::generate()).collect();
        assert!(ids.is_sorted_by(|a, b| a < b));
        let first = ids[0].0;
        let last = ids[9_999].0;
        assert_eq!((first.get_version_num(), first.get_variant()), (7, uuid::Variant::RFC4122));
        assert!(before.as_u128() >> 80 <= first.as_u128() >> 80);
        assert!(last.as_u128() >> 80 <= Uuid::now_v7().as_u128() >> 80);
        let tails: std::collections::BTreeSet<_> =
            ids.iter().map(|id| id.0.as_u128() as u64 & ((1 << 56) - 1)).collect();
        assert_eq!(tails.len(), ids.len(), "the unpredictable bits differ between ids");
    }

    #[test]
    fn run_id_round_trips_through_text() {
        let id = RunId::generate();
        assert_eq!(id.to_string().parse::<RunId>().unwrap(), id);
        assert_eq!("x".parse::<RunId>().unwrap_err().code(), "run.id");
    }
}
