//! Keeps a table equal to this host's replica of a model.
//!
//! The cursor is read and stored under the model's lock, in the transaction that writes the rows. A crash or a second
//! handle therefore cannot lose or reorder a change.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Text, Value};
use kailash_edge::{
    data::{Collection, DataService},
    sync::{Cursor, Store},
};
use kailash_nodes_sql::{PooledDatabase, SqlDialect};

use super::{
    boxed,
    definition::ModelDefinition,
    field_type::excerpt,
    plain::edge_enabled_changed,
    record::{RecordKey, to_row},
    replicated::collection_name,
    table::{
        ModelTable, ProjectionProgress, REJECTED, TableLock, TableSource, TableState, join, placeholders,
    },
};

/// The most records that are held in memory at a time.
const PAGE_KEYS: usize = 128;
/// A long catch-up commits after this many pages, so that it survives cancellation and lets other writers in.
const PAGES_PER_TRANSACTION: usize = 64;

/// The replica of a model, as the source of its table.
pub(super) struct Projection<'a> {
    pub(super) data: &'a DataService,
    pub(super) definition: &'a ModelDefinition,
}

#[async_trait]
impl TableSource for Projection<'_> {
    async fn prepare(&self, table: &mut ModelTable) -> Result<Option<ModelDefinition>> {
        // Checked under the lock, so that a table that was just erased is not filled again.
        let collection = accessible(self.data, &table.name)?;
        let store = boxed(self.data.store(&collection.name)).await?;
        let old = own_state(self.data, table).await?;
        let start = ProjectionProgress {
            host: self.data.host(),
            generation: collection.generation,
            cursor: Cursor::default(),
        };
        let resumed = old.as_ref().filter(|_| table.exists).and_then(|old| self.resume(old, &start));
        let head = store.replica().head();
        let (definition, mut progress) = match resumed {
            Some((definition, progress)) if progress.cursor == head => return Ok(Some(definition)),
            _ if table.lock == TableLock::Shared => return Ok(None),
            Some(resumed) => resumed,
            None => {
                self.reset(table, old.as_ref()).await?;
                (self.definition.clone(), start)
            }
        };
        let mut is_current = false;
        for _ in 0..PAGES_PER_TRANSACTION {
            let page = store.replica().changed_keys(progress.cursor, PAGE_KEYS);
            if page.has_restarted {
                table.clear().await?;
            }
            project(table, &definition, &store, &page.keys).await?;
            progress.cursor = page.cursor;
            is_current = page.is_last;
            if is_current {
                break;
            }
        }
        table.save(&TableState { definition: definition.clone(), progress: Some(progress) }).await?;
        Ok(is_current.then_some(definition))
    }
}

impl Projection<'_> {
    /// Returns the state to continue from, unless the table must be rebuilt. The table may be ahead of the collection's
    /// definition: a newer program also works while its host cannot reach a majority.
    fn resume(
        &self,
        old: &TableState,
        start: &ProjectionProgress,
    ) -> Option<(ModelDefinition, ProjectionProgress)> {
        let progress = old.progress.clone().filter(|progress| progress.generation == start.generation)?;
        let is_ahead = old.definition.succeeds(self.definition) && !self.definition.succeeds(&old.definition);
        (is_ahead || old.definition == *self.definition).then(|| (old.definition.clone(), progress))
    }

    /// Makes the table an empty one with this definition.
    async fn reset(&self, table: &mut ModelTable, old: Option<&TableState>) -> Result<()> {
        if let Some(old) = old {
            table.clear().await?;
            if table.exists && self.definition.succeeds(&old.definition) {
                return table.migrate(&old.definition, self.definition).await;
            }
            table.remove().await?;
        }
        table.create(self.definition).await
    }
}

/// Returns the collection of the model `name`, if it exists and this host may see it.
pub(super) fn accessible(data: &DataService, name: &str) -> Result<Collection> {
    let collection = data.collection(&collection_name(name))?;
    data.check_access(&collection.name).map(|()| collection)
}

/// Returns whether the model `name` was dropped, or must not reach this host.
pub(super) fn is_withdrawn(data: &DataService, name: &str) -> bool {
    accessible(data, name).is_err_and(|error| matches!(error.kind(), ErrorKind::Missing | ErrorKind::Denied))
}

/// Returns the state of the table, and checks that it is a projection of this host.
pub(super) async fn own_state(data: &DataService, table: &mut ModelTable) -> Result<Option<TableState>> {
    let state = table.state().await?.filter(|state| table.exists || state.progress.is_some());
    match state.as_ref().map(|state| &state.progress) {
        Some(None) => Err(edge_enabled_changed(&table.name, false)),
        Some(Some(progress)) if table.exists && progress.host != data.host() => Err(table.unavailable(
            &format!("is maintained by the host `{}`", excerpt(&progress.host)),
            "give each host its own database; if that host is gone, drop the table",
        )),
        _ => Ok(state),
    }
}

/// Erases this host's projection of the model `name`, if the model [is withdrawn](is_withdrawn).
pub(super) async fn erase(data: &DataService, database: &PooledDatabase, name: &Text) -> Result<()> {
    if database.is_absent().await? {
        return Ok(());
    }
    // A view of another tool can prevent the drop, so the deletion of the rows commits first.
    for drops_table in [false, true] {
        let mut table = ModelTable::begin(database, name, TableLock::Exclusive).await?;
        let erased = async {
            let state = match own_state(data, &mut table).await {
                Err(error) if error.kind() == ErrorKind::Conflict => None,
                state => state?,
            };
            let Some(mut state) = state.filter(|_| is_withdrawn(data, name)) else { return Ok(()) };
            if drops_table {
                return table.remove().await;
            }
            if table.dialect() == SqlDialect::Sqlite {
                table.execute("PRAGMA secure_delete = ON").await?;
            }
            table.clear().await?;
            if let Some(progress) = &mut state.progress {
                progress.cursor = Cursor::default();
            }
            table.save(&state).await
        }
        .await;
        table.finish(erased).await?;
    }
    Ok(())
}

/// Writes the current values of `keys`. A record that does not fit is listed as rejected, and has no row.
async fn project(
    table: &mut ModelTable,
    definition: &ModelDefinition,
    store: &Store,
    keys: &[Text],
) -> Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let mut rows = Vec::new();
    let mut absent = Vec::new();
    let mut rejected = Vec::<(&Text, Error)>::new();
    for text in keys {
        let key = RecordKey::parse(&definition.key.field, text);
        let entry = store.get(text);
        let row = entry.transpose().map(|entry| {
            let members = entry?.value.into_map().unwrap_or_default();
            to_row(definition, key.as_ref().map_err(Error::clone)?, &members)
        });
        match row {
            Some(Ok(row)) => rows.push(row),
            other => {
                absent.extend(key.map(|key| key.value));
                rejected.extend(other.and_then(Result::err).map(|error| (text, error)));
            }
        }
    }
    table.upsert(definition, &rows).await?;
    table.delete(definition, absent).await?;
    let model = Value::from(table.name.clone());
    let sql =
        format!("DELETE FROM {REJECTED} WHERE model = ? AND key_hash IN ({})", placeholders(keys.len()));
    let mut values = vec![model.clone()];
    values.extend(keys.iter().map(key_hash));
    table.run(&sql, values).await?;
    let count = rejected.len();
    if count == 0 {
        return Ok(());
    }
    // Keys and values stay out of the log, which may leave their zone.
    tracing::warn!(
        target: "kailash_nodes::model::projection",
        model = %table.name,
        count,
        "records do not fit their model; see {REJECTED}"
    );
    let tuples = join(0..count, |_| "(?, ?, ?, ?)".into());
    let mut values = Vec::new();
    for (key, error) in &rejected {
        let [shown, reason] = [key.as_str(), error.message()].map(|text| text.replace('\0', "\\0").into());
        values.extend([model.clone(), key_hash(key), shown, reason]);
    }
    let sql = format!("INSERT INTO {REJECTED} (model, key_hash, record_key, reason) VALUES {tuples}");
    table.run(&sql, values).await.map(drop)
}

/// Identifies a key that PostgreSQL may be unable to store.
fn key_hash(key: &Text) -> Value {
    blake3::hash(key.as_bytes()).to_hex().as_str().into()
}
