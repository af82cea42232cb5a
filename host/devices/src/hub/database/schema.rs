//! The tables of the hub, and their version.
//!
//! Times are milliseconds since 1970 by the hub's clock, with 0 for none. There are no foreign keys: the rows of a removed
//! device are deleted in steps, and its id is never used again.

use kailash_core::{FormatVersion, Result};

use super::{HubConnection, params};
use crate::hub::random_token;

/// The version of the tables and of the values in them.
const FORMAT: FormatVersion = FormatVersion::new(1, 2);

/// Every release can read this table, whatever the others look like.
const STATE_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS hub_state (format TEXT NOT NULL, catalog_token BIGINT NOT NULL)";

const TABLES: &str = "
CREATE TABLE hub_devices (
    id {serial},
    name TEXT NOT NULL UNIQUE,
    labels TEXT NOT NULL,
    location TEXT NOT NULL,
    created_ms BIGINT NOT NULL,
    key_hash {bytes} UNIQUE,
    key_expires_ms BIGINT NOT NULL DEFAULT 0,
    is_revoked BIGINT NOT NULL DEFAULT 0,
    code_hash {bytes} UNIQUE,
    code_expires_ms BIGINT NOT NULL DEFAULT 0,
    position_next BIGINT NOT NULL DEFAULT 0,
    position_last {bytes} NOT NULL DEFAULT {empty},
    results BIGINT NOT NULL DEFAULT 0,
    lost_records BIGINT NOT NULL DEFAULT 0,
    untrimmed_events BIGINT NOT NULL DEFAULT 0,
    conflicts BIGINT NOT NULL DEFAULT 0,
    replica_token BIGINT NOT NULL DEFAULT 0,
    contact_ms BIGINT NOT NULL DEFAULT 0,
    online_until_ms BIGINT NOT NULL DEFAULT 0,
    report TEXT NOT NULL DEFAULT 'null',
    delivered TEXT NOT NULL DEFAULT '{}'
);
CREATE TABLE hub_removed_devices (id BIGINT PRIMARY KEY);

CREATE TABLE hub_results (
    seq {serial},
    device BIGINT NOT NULL,
    id {bytes} NOT NULL,
    received_ms BIGINT NOT NULL,
    pipeline TEXT NOT NULL,
    status TEXT NOT NULL,
    is_flowmason BIGINT NOT NULL,
    record {bytes} NOT NULL,
    UNIQUE (device, id)
);
CREATE INDEX hub_results_by_device ON hub_results (device, seq);
CREATE INDEX hub_results_not_completed ON hub_results (seq) WHERE status <> 'completed';

CREATE TABLE hub_events (
    seq {serial},
    device BIGINT NOT NULL,
    id {bytes} NOT NULL,
    received_ms BIGINT NOT NULL,
    kind TEXT NOT NULL,
    record {bytes} NOT NULL,
    UNIQUE (device, id)
);
CREATE INDEX hub_events_by_kind ON hub_events (device, kind, seq);

CREATE TABLE hub_replica_records (seq {serial}, device BIGINT NOT NULL, record {bytes} NOT NULL);
CREATE INDEX hub_replica_records_by_device ON hub_replica_records (device, seq);

CREATE TABLE hub_pipelines (
    name TEXT PRIMARY KEY,
    latest BIGINT NOT NULL,
    published BIGINT NOT NULL,
    earlier TEXT NOT NULL,
    target TEXT NOT NULL,
    updated_ms BIGINT NOT NULL
);
CREATE TABLE hub_versions (
    pipeline TEXT NOT NULL,
    version BIGINT NOT NULL,
    hash TEXT NOT NULL,
    created_ms BIGINT NOT NULL,
    has_stages BIGINT NOT NULL,
    has_passed BIGINT NOT NULL DEFAULT 0,
    last_test TEXT NOT NULL DEFAULT 'null',
    content {bytes} NOT NULL,
    PRIMARY KEY (pipeline, version)
);";

/// What 1.1 adds. An earlier release ignores these tables.
const SET_TABLES: &str = "
CREATE TABLE IF NOT EXISTS hub_sets (name TEXT PRIMARY KEY, rollout TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS hub_releases (
    name TEXT NOT NULL,
    version TEXT NOT NULL,
    content {bytes} NOT NULL,
    PRIMARY KEY (name, version)
);";

/// What 1.2 adds. An earlier release ignores these tables. A `flows_digest` of -1 and a `status` of 0 stand for none.
const HEALTH_TABLES: &str = "
CREATE TABLE IF NOT EXISTS hub_health (
    device BIGINT PRIMARY KEY,
    has_problem BIGINT NOT NULL DEFAULT 0,
    shared_until_ms BIGINT NOT NULL DEFAULT 0,
    flows_digest BIGINT NOT NULL DEFAULT -1,
    flows_ms BIGINT NOT NULL DEFAULT 0,
    senders TEXT NOT NULL DEFAULT '{}',
    positions TEXT NOT NULL DEFAULT '[]',
    flows TEXT NOT NULL DEFAULT 'null'
);
CREATE TABLE IF NOT EXISTS hub_requests (
    seq {serial},
    device BIGINT NOT NULL,
    id TEXT NOT NULL,
    process BIGINT NOT NULL,
    is_change BIGINT NOT NULL,
    is_fetched BIGINT NOT NULL DEFAULT 0,
    is_dropped BIGINT NOT NULL DEFAULT 0,
    created_ms BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    ended_ms BIGINT NOT NULL,
    api_key TEXT NOT NULL,
    requester TEXT NOT NULL,
    action TEXT NOT NULL,
    status BIGINT NOT NULL DEFAULT 0,
    body TEXT NOT NULL DEFAULT 'null',
    UNIQUE (device, id)
);";

/// Checks that this release can read the database, and creates the tables that it lacks.
///
/// # Errors
/// Code `format.newer`.
pub(super) async fn create_or_check(mut transaction: HubConnection, is_sqlite: bool) -> Result<()> {
    transaction.execute(STATE_TABLE, Vec::new()).await?;
    if let Some(state) = transaction.fetch_optional("SELECT format FROM hub_state", Vec::new()).await? {
        let stored = state.text("format")?.parse()?;
        FORMAT.check(stored).map_err(|error| error.at("the hub's database"))?;
        if stored < FORMAT {
            create(&mut transaction, &[SET_TABLES, HEALTH_TABLES].concat(), is_sqlite).await?;
            transaction.execute("UPDATE hub_state SET format = ?", params![FORMAT.to_string()]).await?;
        }
        return transaction.commit().await;
    }
    create(&mut transaction, &[TABLES, SET_TABLES, HEALTH_TABLES].concat(), is_sqlite).await?;
    let state = params![FORMAT.to_string(), random_token()?];
    transaction.execute("INSERT INTO hub_state (format, catalog_token) VALUES (?, ?)", state).await?;
    transaction.commit().await
}

async fn create(transaction: &mut HubConnection, tables: &str, is_sqlite: bool) -> Result<()> {
    let (serial, bytes, empty) = match is_sqlite {
        true => ("INTEGER PRIMARY KEY AUTOINCREMENT", "BLOB", "x''"),
        false => ("BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY", "BYTEA", "''"),
    };
    let tables = tables.replace("{serial}", serial).replace("{bytes}", bytes).replace("{empty}", empty);
    for statement in tables.split_terminator(';') {
        transaction.execute(statement, Vec::new()).await?;
    }
    Ok(())
}
