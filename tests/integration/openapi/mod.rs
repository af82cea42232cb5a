//! Checks that the API document is valid OpenAPI and that a real host conforms to it on generated requests.

#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

mod conformance;
mod host;
mod scopes;
mod strict_schemas;
mod tools;
