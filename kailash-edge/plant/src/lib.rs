//! What a host keeps for the people at a machine: its history, its alarms and its panels.
//!
//! ```text
//! History node ──────> history ──┐
//! Alarm, Rules ──────> alarms  ──┼──> routes of the host ──> panel in a browser
//! Panel node <─press── panels  <─┘
//! ```
//! Each of the three has a handle that the nodes and the routes of a host share. None of them knows HTTP or a runtime.

pub mod alarms;
pub mod history;
pub mod panels;
mod pattern;

pub use pattern::NamePattern;
