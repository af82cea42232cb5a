//! Tests of the SQL nodes against SQLite and private servers of PostgreSQL and MariaDB.

mod bulk;
mod cancel;
mod cells;
mod date_settings;
mod failover;
mod failures;
mod fixture;
mod limits;
mod mysql;
mod polls;
mod pooler;
mod pools;
mod queries;
mod spec;
mod types;

use fixture::{TestDatabase, all_databases};
