//! The web UI at `/`, which shows what a host does, and edits, deploys and runs its workflows.
//!
//! ```text
//! web/*.html, *.css, *.js ──(embedded in the binary)──> files ──> serve ──> browser ──> the public HTTP API
//! ```
//! The files need no key. The page loads its data from the API, with a key if one is required.

mod answer;
mod files;
mod serve;

use crate::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    serve::routes().into_iter().chain(answer::routes()).collect()
}
