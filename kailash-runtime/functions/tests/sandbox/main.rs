//! The WebAssembly sandbox: interfaces, limits, grants, and isolation between functions.

#![expect(clippy::unwrap_used, reason = "a test panics if its setup fails")]

mod components;
mod grants;
mod interface;
mod isolation;
mod limits;
mod support;
