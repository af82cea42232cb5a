//! Tests of the document formats: parsing, rejection of invalid documents, and lossless round trips.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, in its helpers too")]

mod inputs;
mod issues;
mod limits;
mod locate;
mod native;
mod outputs;
mod place;
mod properties;
mod regressions;
mod roundtrip;
mod strategies;
