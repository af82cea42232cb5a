//! The journal labels from which the run table is rebuilt.

pub(super) const VERSION: &str = "version";
pub(super) const SCOPE: &str = "key_scope";
pub(super) const PAYLOAD: &str = "key_payload";
