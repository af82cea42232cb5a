//! `kailash runs watch`: a live view of the runs of a host.
//!
//! ```text
//! host ──GET /runs, /events──> EventFeed ──FeedUpdate──> WatchModel (pure) ──> render ──> AlternateScreen
//!                                (reconnects)  └───────> JSON lines
//! ```

mod client;
mod command;
mod feed;
mod model;
mod node;
mod render;
mod run;
mod screen;
#[cfg(test)]
mod tests;

pub(super) use command::{Args, main};
