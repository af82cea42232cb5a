//! Finds what is out of the ordinary in a stream of readings, while it arrives.
//!
//! ```text
//!             ┌ distance from the usual at this time of day ───── tail ─┐
//!             ├ distance from the usual at this hour of the week ─ tail ─┤
//! reading ────┼ many unusual readings close together ──────────── tail ─┼─ the rarest ─ above the bar? ─ judgement
//!             ├ small distance that lasts ─────────────────────── tail ─┤
//!             ├ recent level against the level before ─────────── tail ─┤
//!             └ equal readings for far longer than ever ─────────────────┘
//! ```
mod bar;
mod burst;
mod detector;
mod flat;
mod judgement;
mod mean;
mod middle;
mod profile;
mod range;
mod reason;
mod tail;
#[cfg(test)]
mod tests;
mod views;

pub use detector::{Detector, Grade};
pub use judgement::{ALARM, Judgement};
pub use reason::Reason;
