//! Oracles: the invariants that every world must satisfy.

pub(crate) mod leases;
pub(crate) mod logs;
pub(crate) mod resource;
pub(crate) mod watch;
pub(crate) mod writes;

/// The description of a violated invariant.
pub(crate) type Violation = String;
