//! The `[audit]` config section.

use serde::{Deserialize, Serialize};

/// Settings of the audit log, which records who changed and ran what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AuditSection {
    /// Whether the host writes the audit log.
    pub enabled: bool,
    /// Maximum size of the audit log in bytes: half for changes, half for runs and other activity. The oldest entries
    /// are deleted. At the default value, the activity also takes at most a quarter of `journal.max_bytes`.
    pub max_bytes: u64,
}

impl Default for AuditSection {
    fn default() -> Self {
        Self { enabled: true, max_bytes: 128 << 20 }
    }
}
