//! [`DynamicModel`]: the operations on a model whose records are maps.

use std::sync::Arc;

use kailash_core::{Error, Map, Result, Text, Value, exec::Timestamp, from_value};
use kailash_edge::{
    data::{DataService, KeyRange},
    sync::{Change, Conflict, Expect, Resolution},
};
use kailash_nodes_sql::PooledDatabase;

use super::{
    FieldSchema, MAX_ROWS, ModelQuery, ModelSchema, QueryOutcome, boxed,
    definition::ModelDefinition,
    plain::PlainModel,
    query,
    record::{RecordCodec, RecordKey},
    replicated::{DefinitionCache, ReplicatedModel},
    table::{ModelTable, REJECTED, TableLock},
};

/// A handle to a model, as one version of its schema sees it. Clones are cheap.
///
/// Each operation creates or upgrades the model if necessary, and can therefore fail as [`DynamicModel::prepare`] does.
#[derive(Clone)]
pub struct DynamicModel {
    schema: Arc<ModelSchema>,
    data: DataService,
    database: PooledDatabase,
    cache: Arc<DefinitionCache>,
}

/// The versions of a record that hosts wrote without knowing of each other.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RecordConflict<R> {
    /// The key, as text.
    pub key: Text,
    /// A digest of the versions.
    pub id: Text,
    /// The fields that differ. Empty if only a deletion is in conflict.
    pub fields: Vec<Text>,
    /// The last version of each host, oldest first.
    pub versions: Vec<RecordVersion<R>>,
}

/// One side of a conflict.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RecordVersion<R> {
    /// The name of the write.
    pub id: Text,
    /// The host that wrote it.
    pub host: Text,
    /// Its time, by the clock of that host.
    pub timestamp: Timestamp,
    /// Whether reads return this version.
    pub is_shown: bool,
    /// The record if this version is kept: `None` for a deletion, and an error if it does not fit the schema.
    pub record: Result<Option<R>>,
}

impl<R> RecordConflict<R> {
    /// Converts the record of each version.
    pub fn map<T>(self, convert: impl Fn(R) -> Result<T>) -> RecordConflict<T> {
        let versions =
            self.versions.into_iter().map(|RecordVersion { id, host, timestamp, is_shown, record }| {
                let record = record.and_then(|record| record.map(&convert).transpose());
                RecordVersion { id, host, timestamp, is_shown, record }
            });
        RecordConflict { key: self.key, id: self.id, fields: self.fields, versions: versions.collect() }
    }
}

/// A record that is in the collection but not in the table, because it does not fit the schema.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RejectedRecord {
    /// The key, as text.
    pub key: Text,
    /// What does not fit.
    pub reason: Text,
}

impl DynamicModel {
    pub(super) fn new(schema: ModelSchema, data: DataService, database: PooledDatabase) -> Result<Self> {
        schema.validate()?;
        Ok(Self { schema: Arc::new(schema), data, database, cache: Arc::default() })
    }

    /// Returns the schema.
    #[must_use]
    pub fn schema(&self) -> &ModelSchema {
        &self.schema
    }

    /// Creates the model, or upgrades it to this version, ahead of the first operation.
    ///
    /// # Errors
    /// `model.change` or `model.version` if the schema does not fit the stored one; `model.table` if the table belongs
    /// to something else; `data.zone` on a host that must not see the records; the errors of the database.
    pub async fn prepare(&self) -> Result<()> {
        match self.replicated() {
            Some(model) => boxed(model.definition()).await.map(drop),
            None => self.open().await?.0.finish(Ok(())).await,
        }
    }

    /// Creates a record, and returns it with its defaults.
    ///
    /// # Errors
    /// `model.record` if it does not fit the schema; `model.exists` if this host has a record with its key.
    pub async fn create(&self, record: &Map) -> Result<Map> {
        let key = RecordKey::new(self.schema.key_field()?, record.get(&self.schema.key))?;
        match self.replicated() {
            Some(model) => boxed(model.create(&key, record)).await,
            None => boxed(self.plain().create(&key, record)).await,
        }
    }

    /// Returns the record with `key`, if there is one.
    ///
    /// # Errors
    /// `model.record` if the key or the stored record does not fit the schema.
    pub async fn read(&self, key: &Value) -> Result<Option<Map>> {
        let key = self.key(key)?;
        match self.replicated() {
            Some(model) => boxed(model.read(&key)).await,
            None => boxed(self.plain().read(&key)).await,
        }
    }

    /// Writes the fields of `changes` that differ from the stored ones, and returns the record.
    ///
    /// # Errors
    /// `model.missing`; `model.record` if the result would not fit the schema.
    pub async fn update(&self, key: &Value, changes: &Map) -> Result<Map> {
        let key = self.key(key)?;
        match self.replicated() {
            Some(model) => boxed(model.update(&key, changes)).await,
            None => boxed(self.plain().update(&key, changes)).await,
        }
    }

    /// Deletes the record with `key`, and returns whether there was one.
    ///
    /// # Errors
    /// `model.record` if the key does not fit the schema.
    pub async fn delete(&self, key: &Value) -> Result<bool> {
        let key = self.key(key)?;
        match self.replicated() {
            Some(model) => boxed(model.delete(&key)).await,
            None => boxed(self.plain().delete(&key)).await,
        }
    }

    /// Returns the records that `query` selects. It sees every write that this host has acknowledged or received.
    ///
    /// # Errors
    /// `model.query`; `model.too_many`; `model.record` if a newer version has written what this one cannot represent.
    pub async fn query(&self, query: &ModelQuery) -> Result<QueryOutcome<Vec<Map>>> {
        let (mut table, definition) = self.open().await?;
        let found = boxed(query::select(&mut table, self.codec(&definition), query)).await;
        finish_query(table, found).await
    }

    /// Counts the records that match `filter`, which has the form of [`ModelQuery::filter`].
    ///
    /// # Errors
    /// `model.query`.
    pub async fn count(&self, filter: &Map) -> Result<QueryOutcome<u64>> {
        let (mut table, definition) = self.open().await?;
        let found = boxed(query::count(&mut table, self.codec(&definition), filter)).await;
        finish_query(table, found).await
    }

    /// Returns up to [`MAX_ROWS`] of the records that queries cannot find, because they do not fit the schema.
    ///
    /// # Errors
    /// The errors of the database.
    pub async fn rejected(&self) -> Result<Vec<RejectedRecord>> {
        let (mut table, _) = self.open().await?;
        let sql =
            format!("SELECT record_key, reason FROM {REJECTED} WHERE model = ? ORDER BY 1 LIMIT {MAX_ROWS}");
        let rows = table.run(&sql, vec![self.schema.name.clone().into()]).await;
        let parse =
            |row: Vec<Value>| from_value(&row.into()).map(|(key, reason)| RejectedRecord { key, reason });
        table.finish(rows).await?.into_iter().map(parse).collect()
    }

    /// Returns a page of the open conflicts, in the order of their keys. `after` is the last key of the previous page,
    /// or empty. A plain table has none.
    ///
    /// # Errors
    /// The errors of the collection.
    pub async fn conflicts(&self, after: &str) -> Result<Vec<RecordConflict<Map>>> {
        let Some(model) = self.replicated() else { return Ok(Vec::new()) };
        let definition = boxed(model.join()).await?;
        let mut range = KeyRange { after: after.into(), limit: KeyRange::MAX_LIMIT, ..KeyRange::default() };
        let page = loop {
            let mut page = boxed(self.data.conflicts(&model.collection(), &range)).await?;
            let count = page.unreadable.len();
            if count > 0 {
                tracing::warn!(
                    target: "kailash_nodes::model::handle",
                    collection = %model.collection(),
                    count,
                    "conflicts cannot be read; see `kailash data conflicts`"
                );
            }
            // The caller takes an empty page for the last one.
            match page.next.take() {
                Some(next) if page.items.is_empty() => range.after = next,
                _ => break page,
            }
        };
        Ok(page
            .items
            .into_iter()
            .map(|conflict| describe_conflict(self.codec(&definition), conflict))
            .collect())
    }

    /// Settles `conflict` on all hosts. `keep` is the host or the id of one of its versions.
    ///
    /// # Errors
    /// `sync.version` for an unknown version; `sync.conflict_changed` or `sync.no_conflict` if it is out of date.
    pub async fn resolve<R>(&self, conflict: &RecordConflict<R>, keep: &str) -> Result<()> {
        let no_conflict = || Error::missing("sync.no_conflict", "a plain table has no conflicts");
        let model = self.replicated().ok_or_else(no_conflict)?;
        let key = RecordKey::parse(self.schema.key_field()?, &conflict.key)?;
        let change =
            Change::Resolve { with: Resolution::Keep(keep.into()), conflict: Some(conflict.id.clone()) };
        boxed(model.write(&key, change, Expect::Any)).await
    }

    async fn open(&self) -> Result<(ModelTable, ModelDefinition)> {
        match self.replicated() {
            Some(model) => boxed(model.open()).await,
            None => boxed(self.plain().open(TableLock::Shared)).await,
        }
    }

    fn key(&self, key: &Value) -> Result<RecordKey> {
        RecordKey::new(self.schema.key_field()?, Some(key))
    }

    fn codec<'a>(&'a self, definition: &'a ModelDefinition) -> RecordCodec<'a> {
        RecordCodec { schema: &self.schema, definition }
    }

    fn plain(&self) -> PlainModel<'_> {
        PlainModel { schema: &self.schema, database: &self.database, data: &self.data }
    }

    fn replicated(&self) -> Option<ReplicatedModel<'_>> {
        let Self { schema, data, database, cache } = self;
        schema.edge_enabled.then_some(ReplicatedModel { schema, database, data, cache })
    }
}

async fn finish_query<T: Send>(mut table: ModelTable, found: Result<T>) -> Result<QueryOutcome<T>> {
    let outcome = match found {
        Ok(found) => {
            boxed(query::count_rejected(&mut table)).await.map(|rejected| QueryOutcome { found, rejected })
        }
        Err(error) => Err(error),
    };
    table.finish(outcome).await
}

/// Translates a conflict from members to the program's fields.
fn describe_conflict(codec: RecordCodec<'_>, conflict: Conflict) -> RecordConflict<Map> {
    let field_name = |member: Text| {
        let is_stored_there = |field: &&FieldSchema| {
            codec.definition.column_of(field).is_ok_and(|(_, column)| column.member == member)
        };
        codec
            .schema
            .fields
            .iter()
            .find(is_stored_there)
            .map_or_else(|| member.clone(), |field| field.name.clone())
    };
    let decode =
        |members: &Map| codec.record(&RecordKey::parse(&codec.definition.key.field, &conflict.key)?, members);
    let versions = conflict.versions.into_iter().map(|version| RecordVersion {
        record: version.value.as_map().map(decode).transpose(),
        id: version.id,
        host: version.host,
        timestamp: version.timestamp,
        is_shown: version.is_shown,
    });
    let versions = versions.collect();
    let fields = conflict.fields.into_iter().map(field_name).collect();
    RecordConflict { key: conflict.key, id: conflict.id, fields, versions }
}
