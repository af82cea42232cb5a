//! Tests of a whole host in this process: of its HTTP API, and of its hub.

#[cfg(feature = "sql")]
mod hub;
#[cfg(all(feature = "http", feature = "sql"))]
mod serve;
