//! Creates and alters the table of a model. All steps share one transaction, so a failure alters nothing.
//!
//! The table is altered in place, which preserves the grants and the views of other SQL tools.

use kailash_core::{Error, ErrorKind, Result};
use kailash_nodes_sql::SqlDialect;

use super::{
    FieldSchema, FieldType,
    definition::{ModelColumn, ModelDefinition},
    field_type::{MAX_EXACT_INTEGER, describe},
    table::{ModelTable, join, quote},
};

/// The column that receives the values of a field whose type changes.
const WIDENED: &str = "kailash_widened";

impl ModelTable {
    pub(super) async fn create(&mut self, definition: &ModelDefinition) -> Result<()> {
        self.create_bookkeeping().await?;
        let dialect = self.dialect();
        // The other columns allow null, because other versions of the model may lack their fields.
        let declare = |column: &ModelColumn| {
            format!("{} {}", quote(&column.field.name), column.field.field_type.column_type(dialect))
        };
        let key =
            format!("{} NOT NULL CONSTRAINT {} PRIMARY KEY", declare(&definition.key), self.index_name(""));
        let columns = join([key].into_iter().chain(definition.columns.iter().map(declare)), |column| column);
        self.execute(&format!("CREATE TABLE {} ({columns})", quote(&self.name))).await?;
        self.exists = true;
        for column in &definition.columns {
            self.create_index(column).await?;
        }
        Ok(())
    }

    /// Alters the table from `old` to `new`, which [succeeds](ModelDefinition::succeeds) it.
    pub(super) async fn migrate(&mut self, old: &ModelDefinition, new: &ModelDefinition) -> Result<()> {
        self.rename(&old.key.field.name, &new.key.field.name).await?;
        for column in &new.columns {
            let field = &column.field;
            let before = old.member(&column.member).map(|column| &column.field);
            match before {
                Some(before) if before == field => continue,
                Some(before) => {
                    self.execute(&format!("DROP INDEX IF EXISTS {}", self.index_name(&column.member)))
                        .await?;
                    self.rename(&before.name, &field.name).await?;
                    if before.field_type != field.field_type {
                        self.widen(before.field_type, field).await?;
                    }
                }
                None => self.add(&field.name, field.field_type).await?,
            }
            if !field.default.is_null() && before.is_none_or(|before| before.optional && !field.optional) {
                let name = quote(&field.name);
                let value = field.field_type.placeholder(self.dialect());
                let sql = format!("UPDATE {} SET {name} = {value} WHERE {name} IS NULL", quote(&self.name));
                let default = field.normalize(None).map_err(Error::internal)?;
                self.run_for(new, &sql, vec![field.field_type.to_sql(&default)?]).await?;
            }
            self.create_index(column).await?;
        }
        Ok(())
    }

    async fn add(&mut self, name: &str, field_type: FieldType) -> Result<()> {
        let column_type = field_type.column_type(self.dialect());
        self.execute(&format!("ALTER TABLE {} ADD COLUMN {} {column_type}", quote(&self.name), quote(name)))
            .await
    }

    async fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        if from == to {
            return Ok(());
        }
        self.execute(&format!(
            "ALTER TABLE {} RENAME COLUMN {} TO {}",
            quote(&self.name),
            quote(from),
            quote(to)
        ))
        .await
    }

    async fn widen(&mut self, from: FieldType, field: &FieldSchema) -> Result<()> {
        let table = quote(&self.name);
        let name = quote(&field.name);
        let dialect = self.dialect();
        if field.field_type == FieldType::Float {
            self.check_exact(&field.name).await?;
        }
        let converted = match (from, field.field_type, dialect) {
            (_, FieldType::Float, _) => format!("CAST({name} AS DOUBLE PRECISION)"),
            (_, _, SqlDialect::Postgres) => format!("to_json({name})"),
            (FieldType::Boolean, ..) => format!("CASE WHEN {name} THEN 'true' ELSE 'false' END"),
            // `json_quote` would round to 15 digits.
            (FieldType::Float, ..) => format!("printf('%!.17g', {name})"),
            _ => format!("json_quote({name})"),
        };
        if dialect == SqlDialect::Postgres {
            let column_type = field.field_type.column_type(dialect);
            return self
                .execute(&format!("ALTER TABLE {table} ALTER {name} TYPE {column_type} USING {converted}"))
                .await;
        }
        self.add(WIDENED, field.field_type).await?;
        self.execute(&format!("UPDATE {table} SET {WIDENED} = {converted} WHERE {name} IS NOT NULL")).await?;
        self.execute(&format!("ALTER TABLE {table} DROP COLUMN {name}")).await?;
        self.rename(WIDENED, &field.name).await
    }

    /// Checks that no integer of the column `name` would lose digits as a float.
    async fn check_exact(&mut self, name: &str) -> Result<()> {
        let table = quote(&self.name);
        let column = quote(name);
        let max = MAX_EXACT_INTEGER;
        let sql = format!("SELECT {column} FROM {table} WHERE {column} NOT BETWEEN -{max} AND {max} LIMIT 1");
        let Some(value) = self.run(&sql, Vec::new()).await?.concat().pop() else { return Ok(()) };
        let model = &self.name;
        let value = describe(&value);
        let message =
            format!("the field `{name}` of the model `{model}` holds {value}, which a float would round");
        Err(Error::new(ErrorKind::Conflict, "model.change", message)
            .with_hint(format!("keep `{name}` as it is, and add a field with another name")))
    }

    async fn create_index(&mut self, column: &ModelColumn) -> Result<()> {
        if !column.field.index {
            return Ok(());
        }
        // A B-tree of PostgreSQL rejects long text, so one record could block the projection.
        let is_long = (self.dialect(), column.field.field_type) == (SqlDialect::Postgres, FieldType::Text);
        let method = if is_long { "USING spgist " } else { "" };
        let index = self.index_name(&column.member);
        let table = quote(&self.name);
        let name = quote(&column.field.name);
        self.execute(&format!("CREATE INDEX {index} ON {table} {method}({name})")).await
    }

    /// Returns a name that is short enough for PostgreSQL, and that no model can have.
    pub(super) fn index_name(&self, member: &str) -> String {
        let hash = blake3::hash(format!("{}.{member}", self.name).as_bytes());
        format!("kailash_{}", &hash.to_hex()[..24])
    }
}
