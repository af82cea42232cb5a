//! Reports the entries of a listing that cannot be read, beside those that can.

use std::collections::BTreeMap;

use kailash_edge::orchestration::Failure;

/// The entries of a listing that cannot be read, by name, with the reasons.
pub type Unreadable = BTreeMap<String, Failure>;
