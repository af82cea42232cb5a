//! Functions on real hosts, through the API.

mod python;
#[cfg(feature = "wasm")]
mod wasm;
