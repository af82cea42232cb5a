//! Tests of the SQL nodes against SQLite and a private PostgreSQL server.

mod bulk;
mod cancel;
mod cells;
mod date_settings;
mod failover;
mod failures;
mod fixture;
mod limits;
mod pooler;
mod pools;
mod queries;
mod spec;
mod types;

use fixture::{TestDatabase, both_databases};
