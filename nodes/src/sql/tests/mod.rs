//! Statements at SQLite and at a server of PostgreSQL that the tests start.

mod bench;
mod bulk;
mod cancel;
mod failover;
mod failures;
mod limits;
mod pgbouncer;
mod pooler;
mod pools;
mod queries;
mod server;
mod spec;
mod types;

use bench::{Bench, both};
