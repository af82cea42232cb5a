//! Bulk inserts into SQLite: one statement with a parameter for every value.

use async_trait::async_trait;
use kailash_core::{Result, Value};

use super::InterruptibleSqlite;
use crate::{
    ResultFormat,
    error::SqlResult,
    row_batcher::{RowBatcher, RowSink},
    statement::SqlStatement,
    upsert::{RowGroup, UpsertTable},
};

impl InterruptibleSqlite {
    /// Writes the rows of `group`, and returns the number of changed rows.
    pub(crate) async fn insert(&mut self, table: &UpsertTable, mut group: RowGroup) -> SqlResult<u64> {
        self.fit_group(table, &mut group).await?;
        let width = group.columns.len();
        let mut source = String::from("VALUES ");
        for row in 0..group.rows.len() {
            source.push_str(if row == 0 { "(" } else { ", (" });
            for column in 0..width {
                // Without numbers: SQLite searches a list for each numbered parameter, which takes quadratic time.
                source.push_str(if column == 0 { "?" } else { ", ?" });
            }
            source.push(')');
        }
        let sql = table.insert_sql(&group.columns, &source)?;
        let statement = SqlStatement::bulk(sql.into(), group.rows.into_iter().flatten().collect());
        self.run(&statement, &mut RowBatcher::new(ResultFormat::List, usize::MAX, &mut DiscardSink)).await
    }
}

/// A sink for statements that return no rows.
struct DiscardSink;

#[async_trait]
impl RowSink for DiscardSink {
    async fn accept(&mut self, _: Vec<Value>, _: usize) -> Result<()> {
        Ok(())
    }
}
