//! End-to-end tests of workflows through the public API, with real documents and data.

#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

mod big_file;
mod columns;
mod saga;
mod samples;
