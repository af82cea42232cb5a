//! The section on the audit log.

use serde::{Deserialize, Serialize};

/// The log of who changed and ran what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AuditSection {
    /// Whether the host writes it.
    pub enabled: bool,
    /// The most bytes of its files: half for changes, half for runs and other activity. The oldest entries are deleted.
    /// At the default, the activity also takes no more than a quarter of `journal.max_bytes`.
    pub max_bytes: u64,
}

impl Default for AuditSection {
    fn default() -> Self {
        Self { enabled: true, max_bytes: 128 << 20 }
    }
}
