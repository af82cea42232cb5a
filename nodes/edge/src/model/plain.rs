//! A model without `edge_enabled`: its table is the source of truth.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Map, Result};
use kailash_edge::data::DataService;
use kailash_nodes_sql::PooledDatabase;

use super::{
    ModelSchema,
    definition::ModelDefinition,
    record::{RecordCodec, RecordKey, to_row},
    replicated::collection_name,
    table::{ModelTable, TableLock, TableSource, TableState, quote},
};

/// The operations on the records of a plain table.
pub(super) struct PlainModel<'a> {
    pub(super) schema: &'a ModelSchema,
    pub(super) database: &'a PooledDatabase,
    pub(super) data: &'a DataService,
}

#[async_trait]
impl TableSource for PlainModel<'_> {
    async fn prepare(&self, table: &mut ModelTable) -> Result<Option<ModelDefinition>> {
        let state = table.state().await?.filter(|_| table.exists);
        let is_replicated = match &state {
            Some(state) => state.progress.is_some(),
            None => self.data.collection(&collection_name(&self.schema.name)).is_ok(),
        };
        if is_replicated {
            return Err(edge_enabled_changed(&self.schema.name, true));
        }
        let old = state.map(|state| state.definition);
        let definition =
            old.as_ref().map_or_else(|| ModelDefinition::new(self.schema), |old| old.evolve(self.schema))?;
        match old {
            Some(old) if old == definition => return Ok(Some(definition)),
            _ if table.lock == TableLock::Shared => return Ok(None),
            Some(old) => table.migrate(&old, &definition).await?,
            None => table.create(&definition).await?,
        }
        table.save(&TableState { definition: definition.clone(), progress: None }).await?;
        Ok(Some(definition))
    }
}

impl PlainModel<'_> {
    pub(super) async fn open(&self, lock: TableLock) -> Result<(ModelTable, ModelDefinition)> {
        ModelTable::open(self.database, &self.schema.name, lock, self).await
    }

    pub(super) async fn create(&self, key: &RecordKey, record: &Map) -> Result<Map> {
        let (mut table, definition) = self.open(TableLock::Exclusive).await?;
        let codec = RecordCodec { schema: self.schema, definition: &definition };
        let created = async {
            let row = to_row(&definition, key, &codec.members(record)?)?;
            if stored_members(&mut table, &definition, key).await?.is_some() {
                return Err(key.exists_error(&self.schema.name));
            }
            let record = codec.record_of_row(&row)?;
            table.upsert(&definition, &[row]).await.map(|()| record)
        }
        .await;
        table.finish(created).await
    }

    pub(super) async fn read(&self, key: &RecordKey) -> Result<Option<Map>> {
        let (mut table, definition) = self.open(TableLock::Shared).await?;
        let members = stored_members(&mut table, &definition, key).await;
        let codec = RecordCodec { schema: self.schema, definition: &definition };
        table.finish(members).await?.map(|members| codec.record(key, &members)).transpose()
    }

    pub(super) async fn update(&self, key: &RecordKey, changes: &Map) -> Result<Map> {
        let (mut table, definition) = self.open(TableLock::Exclusive).await?;
        let codec = RecordCodec { schema: self.schema, definition: &definition };
        let updated = async {
            let stored = stored_members(&mut table, &definition, key).await?;
            let mut members = stored.ok_or_else(|| key.missing_error(&self.schema.name))?;
            let changed = codec.changed_members(key, &members, changes)?;
            members.extend(changed.clone());
            let record = codec.record(key, &members)?;
            update_row(&mut table, &definition, key, &changed).await.map(|()| record)
        }
        .await;
        table.finish(updated).await
    }

    pub(super) async fn delete(&self, key: &RecordKey) -> Result<bool> {
        let (mut table, definition) = self.open(TableLock::Exclusive).await?;
        let deleted = table.delete(&definition, vec![key.value.clone()]).await;
        Ok(table.finish(deleted).await? > 0)
    }
}

async fn stored_members(
    table: &mut ModelTable,
    definition: &ModelDefinition,
    key: &RecordKey,
) -> Result<Option<Map>> {
    let clause = format!("WHERE {} = ?", quote(&definition.key.field.name));
    let row = table.select(definition, &clause, vec![key.value.clone()]).await?.pop();
    Ok(row.map(|row| definition.all_columns().map(|column| column.member.clone()).zip(row).collect()))
}

/// Sets only the `changed` columns, because other SQL tools write without the lock of the model.
async fn update_row(
    table: &mut ModelTable,
    definition: &ModelDefinition,
    key: &RecordKey,
    changed: &Map,
) -> Result<()> {
    let mut assignments = Vec::new();
    let mut values = Vec::new();
    for column in &definition.columns {
        if let Some(value) = changed.get(&column.member) {
            let field_type = column.field.field_type;
            assignments.push(format!(
                "{} = {}",
                quote(&column.field.name),
                field_type.placeholder(table.dialect())
            ));
            values.push(field_type.to_sql(value)?);
        }
    }
    if assignments.is_empty() {
        return Ok(());
    }
    values.push(key.value.clone());
    let name = quote(&table.name);
    let key = quote(&definition.key.field.name);
    let sql = format!("UPDATE {name} SET {} WHERE {key} = ?", assignments.join(", "));
    table.run_for(definition, &sql, values).await.map(drop)
}

pub(super) fn edge_enabled_changed(name: &str, stored: bool) -> Error {
    let message = format!("the model `{name}` is stored with `edge_enabled = {stored}`, which cannot change");
    Error::new(ErrorKind::Conflict, "model.change", message)
        .with_hint("create another model, and copy the records")
}
