//! Tests of config validation and of the effects that the SQL nodes declare.

use kailash_core::{NodeConfig, Registry, Value, node::Effect, value};
use kailash_nodes_kit::seconds;

use crate::register;

fn node_config(name: &str, config: &Value) -> Result<NodeConfig, Vec<String>> {
    let mut registry = Registry::new();
    register(&mut registry).unwrap();
    let nesting = kailash_core::validate::Nesting::default();
    let node = registry.get(name).unwrap().configure(config.as_map().unwrap(), &registry, &nesting);
    node.map_err(|issues| issues.iter().map(|issue| issue.code.to_string()).collect())
}

fn configure(name: &str, config: &Value) -> Result<(Effect, bool), Vec<String>> {
    node_config(name, config).map(|node| (node.effect, node.honours_key))
}

fn only_reads(name: &str, config: &Value) -> bool {
    let node = node_config(name, config).unwrap();
    node.only_reads(&node.inputs.iter().cloned().collect())
}

#[test]
fn query_of_sqlite_only_reads() {
    for (query, is_read) in [
        ("select * from t where id = ?", true),
        ("/* delete */ VALUES (1)", true),
        ("with a as (select replace(name, 'update', '') from t) select * from a", true),
        ("with show as (select 1) delete from t", false),
        ("with a as (select 1) replace into t select * from a", false),
        ("insert into t select 1 returning id", false),
        ("vacuum into (select 'copy.db')", false),
        ("pragma user_version = 2", false),
    ] {
        let config = value!({"connection_string": "sqlite:a.db", "query": query});
        assert_eq!(only_reads("SQLDatabase", &config), is_read, "{query}");
        assert_eq!(only_reads("AsyncSQLDatabase", &config), is_read, "{query}");
    }
    assert!(!only_reads("SQLDatabase", &value!({"connection_string": "sqlite:a.db"})));
}

#[test]
fn query_of_a_server_only_reads_if_the_server_refuses_writes() {
    for address in ["postgres://u@h/d", "mysql://u@h/d", "env:DATABASE_URL"] {
        for read_only in [false, true] {
            let config = value!({"connection_string": address, "query": "select nextval('s')", "read_only": read_only});
            assert_eq!(only_reads("SQLDatabase", &config), read_only, "{address}");
        }
    }
}

#[test]
fn nodes_are_idempotent_where_the_database_guarantees_it() {
    let address = "sqlite:a.db";
    let config = value!({"connection_string": address});
    assert_eq!(configure("SQLDatabaseNode", &config), Ok((Effect::Effectful, false)));
    let config = value!({"connection_string": address, "read_only": true});
    assert_eq!(configure("SQLDatabase", &config), Ok((Effect::Idempotent, false)));
    for (on_conflict, effect) in
        [("update", Effect::Idempotent), ("ignore", Effect::Idempotent), ("error", Effect::Effectful)]
    {
        let config = value!({"connection_string": address, "table": "t", "key_columns": ["id"], "on_conflict": on_conflict});
        assert_eq!(configure("SQLBulkUpsertNode", &config), Ok((effect, false)), "{on_conflict}");
    }
    let config = value!({"connection_string": address, "table": "t", "on_conflict": "ignore"});
    assert_eq!(configure("SQLBulkUpsert", &config), Ok((Effect::Effectful, false)), "rows without keys");
}

#[test]
fn huge_timeout_is_capped_at_one_year() {
    let config = value!({"connection_string": "sqlite:a.db", "timeout_s": 1e19});
    assert!(configure("SQLDatabase", &config).is_ok());
    assert_eq!(seconds::seconds(1e19).unwrap(), std::time::Duration::from_secs(365 * 86_400));
}

#[test]
fn every_problem_of_a_config_is_reported() {
    let config = value!({
        "connection_string": "postgres://u:hunter2@h/d", "timeout": 0, "pool_size": 0,
    });
    let codes = configure("SQLDatabase", &config).unwrap_err();
    assert_eq!(codes, ["config.seconds", "sql.pool_size", "sql.password"]);
    let config = value!({"connection_string": "sqlite::memory:", "read_only": true});
    assert_eq!(configure("SQLDatabase", &config).unwrap_err(), ["sql.read_only"]);
    let config = value!({"connection_string": "sqlite:a.db", "table": "t", "batch_size": 0});
    assert_eq!(configure("SQLBulkUpsert", &config).unwrap_err(), ["sql.batch_size", "sql.keys"]);
}
