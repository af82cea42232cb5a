//! The web UI at `/`, which shows the host's activity and executes workflows.
//!
//! ```text
//! web/*.html, *.css, *.js ──(embedded in the binary)──> files ──> serve ──> browser ──> the public HTTP API
//! ```
//! The files need no key. The page loads its data from the API, with a key if one is required.

mod files;
mod serve;

pub(crate) use serve::routes;
