//! The web UI at `/`, which shows what a host does, and edits, deploys and runs its workflows.
//!
//! ```text
//! web/*.html, *.css, *.js ──(embedded in the binary)──> files ──> serve ──> browser ──> the public HTTP API
//! ```
//! The files need no key. The page loads its data from the API, with a key if one is required.

mod files;
mod serve;

pub(crate) use serve::routes;
