//! Which replica of a node has a key. Saved states and offsets depend on that.

use kailash_core::{Path, Value, reading::coarse_form};

use super::{codec, durable::CheckpointWriter};
use crate::plan::FlowMember;

/// How the keys of a node are divided among its replicas. Each checkpoint records it, because the saved state and the
/// offsets of a replica mean something else under another rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(in crate::flow) enum PartitionRule {
    /// `1`, `1.0` and `"1"` reach the same replica. So does `"1.0"`, which is another key, because its state has always
    /// been there.
    Matching,
    /// They may reach three replicas. Only ledgers before format 1.2 start with this rule.
    Spelling,
}

impl PartitionRule {
    /// Returns the rule of a node from those that its replicas have `stored`. One without a checkpoint has none.
    pub(in crate::flow) fn of_replicas(stored: impl IntoIterator<Item = Option<Self>>) -> Self {
        if stored.into_iter().any(|rule| rule == Some(Self::Spelling)) {
            Self::Spelling
        } else {
            Self::Matching
        }
    }

    /// Returns which of `count` replicas has `key`. The result is stable across processes and restarts.
    pub(in crate::flow) fn replica_of(self, key: &Value, count: usize) -> usize {
        let matched = match self {
            Self::Matching => coarse_form(key),
            Self::Spelling => None,
        };

        let mut bytes = Vec::new();
        // A key that cannot be encoded maps to the first replica.
        if codec::encode(&mut bytes, matched.as_ref().unwrap_or(key)).is_err() {
            return 0;
        }
        crc32fast::hash(&bytes) as usize % count
    }
}

/// The option `partition_by` of a node, with the rule that its replicas follow.
#[derive(Clone, Debug)]
pub(in crate::flow) struct PartitionKey {
    pub(in crate::flow) path: Path,
    pub(in crate::flow) rule: PartitionRule,
}

impl PartitionKey {
    /// Returns the key of `member`, if it has several replicas, and lets their `ledgers` record its rule.
    pub(in crate::flow) fn settle(member: &FlowMember, ledgers: Vec<&mut CheckpointWriter>) -> Option<Self> {
        let path = member.partition_by.clone().filter(|_| member.replicas > 1)?;
        let rule = PartitionRule::of_replicas(ledgers.iter().map(|ledger| ledger.partition_rule));
        for ledger in ledgers {
            ledger.partition_rule = Some(rule);
        }

        if rule == PartitionRule::Spelling {
            tracing::info!(
                node = %member.id,
                "the replicas keep the partitions of an earlier release, in which 1 and \"1\" may be apart"
            );
        }
        Some(Self { path, rule })
    }

    /// Returns which of `count` replicas receives `item`. A missing key counts as null.
    pub(in crate::flow) fn replica_of(&self, item: &Value, count: usize) -> usize {
        self.rule.replica_of(&self.path.resolve(item).unwrap_or_default(), count)
    }
}
