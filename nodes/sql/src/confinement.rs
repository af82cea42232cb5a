//! Rejects SQLite statements that would bypass the node policy.

use kailash_core::Result;
use kailash_nodes_kit::policy::denied;

/// Rejects the statements with which SQLite opens files other than its database.
///
/// The check does not rely on parsing quotes and comments as SQLite does: a keyword counts wherever a statement could
/// start.
pub(crate) fn check_statement(sql: &str) -> Result<()> {
    let sql = sql.to_ascii_lowercase();
    let has_statement = |keyword: &str| {
        sql.match_indices(keyword).any(|(offset, _)| {
            let before = sql[..offset].trim_end_matches(|c: char| c != '\n' && !c.is_ascii_graphic());
            (before.is_empty() || before.ends_with([';', '/', '\n']))
                && !sql[offset + keyword.len()..].starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        })
    };
    let statement = if has_statement("attach") {
        "ATTACH"
    } else if has_statement("vacuum") && sql.contains("into") {
        "VACUUM INTO"
    } else if sql.contains("pragma") && sql.contains("_store_directory") {
        "PRAGMA temp_store_directory"
    } else {
        return Ok(());
    };
    let message = format!("`{statement}` could open files outside `nodes.read` and `nodes.write`");
    Err(denied("policy.sql", message).with_hint("use a separate node for each database").at("query"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_open_files_are_rejected() {
        for sql in [
            "ATTACH 'a' AS a",
            "\u{feff} /* x */attach'a'as a",
            "-- x\n\tAttach ? AS a",
            "CREATE TABLE t (begin); ATTACH 'a' AS a",
            "VACUUM main INTO 'a'",
            "EXPLAIN PRAGMA 'temp_store_directory' = 'a'",
        ] {
            assert_eq!(check_statement(sql).unwrap_err().code(), "policy.sql", "{sql}");
        }
        for sql in
            ["VACUUM", "SELECT\nattachment FROM t WHERE kind = 'attach'", "INSERT INTO t VALUES ('vacuum')"]
        {
            assert!(check_statement(sql).is_ok(), "{sql}");
        }
    }
}
