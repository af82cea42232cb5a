//! A linearizability checker for histories of the replicated map.
//!
//! A history is linearizable if every operation can take effect at one instant between its call and its response (M.
//! Herlihy and J. Wing, "Linearizability: A Correctness Condition for Concurrent Objects", TOPLAS 1990).
//!
//! ```text
//! client a   ├── put 1 ──┤        ├── get: 1 ──┤
//! client b          ├───── put 2 ──────┤               put 2, put 1, get: 1 explains it
//! ```
//! The search follows J. Wing and C. Gong ("Testing and Verifying Concurrent Objects", JPDC 1993), with the memoization
//! of G. Lowe ("Testing for Linearizability", 2017). It checks each key separately, like A. Athalye's Porcupine.

mod bit_set;
mod check;
mod history;
mod model;
#[cfg(test)]
mod tests;
mod verdict;

pub use check::{DEFAULT_MAX_STEPS, check};
pub use history::{History, MapRequest, MapResponse, Operation, Outcome, VersionedEntry};
pub use verdict::{Verdict, Violation};
