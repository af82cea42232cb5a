//! Benchmarks of flows that work on each item: windows by key, a table of rules, expressions, and HTTP calls.
//!
//! ```sh
//! cargo bench --no-default-features --features library,http --bench items [-- PART]
//! ```
//! The parts are `window`, `rules`, `expressions` and `http`. Everything runs on one thread, the source included. Durable links are
//! stored in the current folder, which must be on a disk. With `BYTEWAX_PYTHON` set to an interpreter that has Bytewax,
//! `window` runs `bytewax_window.py` too.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

mod expressions;
mod flow;
mod http;
mod keyed;

use anyhow::Result;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let is_selected = |part: &str| only.as_deref().is_none_or(|only| only == part);
    if is_selected("window") {
        keyed::window().await?;
    }
    if is_selected("rules") {
        keyed::rules().await?;
    }
    if is_selected("expressions") {
        expressions::run().await?;
    }
    if is_selected("http") {
        http::calls().await?;
    }
    Ok(())
}
