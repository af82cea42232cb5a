//! Recovery of the remaining records of a damaged log. The log is never modified.
//!
//! ```text
//! segment files ──read──> bytes ──scan──> valid records ──group─> runs: intact, with gaps, uncertain
//!   (bad sectors are zeros)    └──> holes ─────┘
//! ```
//! The scan determines which bytes are records. Grouping them by run determines how far each run can be trusted.

mod grouping;
mod records;
mod report;
mod scan;
mod segment_files;

#[cfg(test)]
mod tests;

pub use records::salvage_records;
pub use report::{Damage, FoundRun, Salvage, Uncertainty};
