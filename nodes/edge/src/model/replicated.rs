//! A model with `edge_enabled`: its records are the entries of a `map` collection.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value, locks::MutexExt, to_value};
use kailash_edge::{
    data::{AccessOptions, Collection, CollectionSpec, DataService},
    sync::{Change, Expect, MergeType, Write},
};
use kailash_nodes_sql::PooledDatabase;
use tokio::time::{Instant, timeout};

use super::{
    ModelSchema, boxed,
    definition::{ModelDefinition, ModelPlacement},
    projection::{self, Projection},
    record::{RecordCodec, RecordKey},
    table::{ModelTable, TableLock},
};

/// The start of the names of the collections of models.
pub(super) const COLLECTION_PREFIX: &str = "model.";
/// How long an operation waits for other hosts before it continues without them.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between attempts to publish a definition without a majority.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(30);

pub(super) fn collection_name(model: &str) -> Text {
    format!("{COLLECTION_PREFIX}{model}").into()
}

/// Returns the definition in the collection of the model `name`, unless the collection was defined without one.
pub(super) fn stored_definition(name: &str, collection: &Collection) -> Result<Option<ModelDefinition>> {
    let spec = &collection.spec;
    if spec.merge != MergeType::Map {
        let message =
            format!("the collection `{}` has the type `{}`, not `map`", collection.name, spec.merge.as_str());
        return Err(
            Error::invalid("model.definition", message).with_hint("rename the model, or drop the collection")
        );
    }
    (!spec.model.is_null()).then(|| ModelDefinition::parse(name, &spec.model)).transpose()
}

/// The last result of comparing the schema with the collection's definition.
#[derive(Default)]
pub(super) struct DefinitionCache(Mutex<Option<CachedDefinition>>);

struct CachedDefinition {
    /// The collection's definition at that time.
    stored: Value,
    definition: Arc<ModelDefinition>,
    /// When to try again, if the definition is not published yet.
    retry_at: Option<Instant>,
}

impl DefinitionCache {
    fn get(&self, stored: &Value) -> Option<Arc<ModelDefinition>> {
        let cached = self.0.locked();
        let cached = cached.as_ref().filter(|cached| cached.stored == *stored)?;
        cached.retry_at.is_none_or(|at| Instant::now() < at).then(|| Arc::clone(&cached.definition))
    }
}

/// The operations on the records of a collection.
pub(super) struct ReplicatedModel<'a> {
    pub(super) schema: &'a ModelSchema,
    pub(super) database: &'a PooledDatabase,
    pub(super) data: &'a DataService,
    pub(super) cache: &'a DefinitionCache,
}

impl ReplicatedModel<'_> {
    /// Returns the definition to work with. Creates the collection, or publishes a newer version, if necessary.
    pub(super) async fn definition(&self) -> Result<Arc<ModelDefinition>> {
        let name = &self.schema.name;
        let data = self.data;
        let mut collection = match projection::accessible(data, name) {
            Ok(collection) => collection,
            Err(error) if error.kind() == ErrorKind::Missing => self.create_collection().await?,
            Err(error) => {
                if let Err(error) = boxed(projection::erase(data, self.database, name)).await {
                    tracing::warn!(
                        target: "kailash_nodes::model::replicated",
                        model = %name,
                        %error,
                        "cannot erase the table of a model"
                    );
                }
                return Err(error);
            }
        };
        if let Some(definition) = self.cache.get(&collection.spec.model) {
            return Ok(definition);
        }
        let (mut old, mut definition) = self.evolve(&collection)?;
        if old.as_ref() != Some(&definition) {
            // A sync also fetches the cluster's definition. This host may have missed a version that must not be replaced.
            if let Ok(Err(error)) =
                timeout(PEER_TIMEOUT, boxed(data.sync(&collection.name, PEER_TIMEOUT))).await
            {
                tracing::debug!(
                    target: "kailash_nodes::model::replicated",
                    model = %name,
                    %error,
                    "cannot sync before a change of the model"
                );
            }
            collection = projection::accessible(data, name)?;
            (old, definition) = self.evolve(&collection)?;
        }
        let is_published =
            old.as_ref() == Some(&definition) || self.publish(&collection, old, &definition).await?;
        let definition = Arc::new(definition);
        let retry_at = (!is_published).then(|| Instant::now() + PUBLISH_INTERVAL);
        let stored = collection.spec.model;
        *self.cache.0.locked() =
            Some(CachedDefinition { stored, definition: Arc::clone(&definition), retry_at });
        Ok(definition)
    }

    /// Returns the definition in `collection`, and the one that this program needs.
    fn evolve(&self, collection: &Collection) -> Result<(Option<ModelDefinition>, ModelDefinition)> {
        let old = stored_definition(&self.schema.name, collection)?;
        let new =
            old.as_ref().map_or_else(|| ModelDefinition::new(self.schema), |old| old.evolve(self.schema))?;
        Ok((old, new))
    }

    async fn create_collection(&self) -> Result<Collection> {
        if boxed(self.data.find(&self.collection())).await.is_ok() {
            return projection::accessible(self.data, &self.schema.name);
        }
        // The records of a plain table of this name would be hidden. An outage of the database must not stop writes.
        let checked = async {
            if self.database.is_absent().await? {
                return Ok(());
            }
            let mut table = ModelTable::begin(self.database, &self.schema.name, TableLock::Shared).await?;
            let state = projection::own_state(self.data, &mut table).await;
            table.finish(state).await?;
            // The rows of a dropped model of this name would otherwise stay until the next query.
            if let Err(error) = boxed(projection::erase(self.data, self.database, &self.schema.name)).await {
                tracing::warn!(
                    target: "kailash_nodes::model::replicated",
                    model = %self.schema.name,
                    %error,
                    "cannot erase the table of a model"
                );
            }
            Ok::<_, Error>(())
        };
        if let Ok(Err(error)) = timeout(PEER_TIMEOUT, checked).await
            && error.kind() == ErrorKind::Conflict
        {
            return Err(error);
        }
        let definition = ModelDefinition::new(self.schema)?;
        let spec =
            updated_spec(CollectionSpec::new(MergeType::Map), &ModelPlacement::default(), &definition)?;
        boxed(self.data.ensure(&self.collection(), &spec)).await?;
        projection::accessible(self.data, &self.schema.name)
    }

    /// Replaces the definition of the collection. Returns `false` if no majority is reachable.
    async fn publish(
        &self,
        collection: &Collection,
        old: Option<ModelDefinition>,
        new: &ModelDefinition,
    ) -> Result<bool> {
        let spec =
            updated_spec(collection.spec.clone(), &old.map(|old| old.placement).unwrap_or_default(), new)?;
        let before = &collection.spec.place;
        let after = &spec.place;
        let replace = |current: &mut CollectionSpec| {
            if *current != collection.spec && *current != spec {
                let message = format!("another host has changed the model `{}` just now", self.schema.name);
                return Err(Error::new(ErrorKind::Conflict, "desired.stale", message).with_retry(Retry::Now));
            }
            *current = spec.clone();
            Ok(())
        };
        // Records that were written for other zones must not travel under the old rules.
        if (&before.zones, &before.regions) != (&after.zones, &after.regions) {
            boxed(self.data.redefine(&collection.name, replace)).await?;
            return self.data.check_access(&collection.name).map(|()| true);
        }
        match timeout(PEER_TIMEOUT, boxed(self.data.redefine(&collection.name, replace))).await {
            Ok(Ok(_)) => Ok(true),
            Ok(Err(error)) if !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                Err(error)
            }
            _ => {
                let model = &self.schema.name;
                let version = new.version;
                tracing::warn!(
                    target: "kailash_nodes::model::replicated",
                    %model,
                    version,
                    "no majority is reachable; only this host knows the version of the model"
                );
                Ok(false)
            }
        }
    }

    /// Returns the definition once this host has a replica. A new replica first fetches the records, if it can.
    pub(super) async fn join(&self) -> Result<Arc<ModelDefinition>> {
        let definition = self.definition().await?;
        boxed(self.data.store(&self.collection())).await.map(|_| definition)
    }

    /// Begins a transaction in which the table has all that the replica has.
    pub(super) async fn open(&self) -> Result<(ModelTable, ModelDefinition)> {
        let definition = self.join().await?;
        let source = Projection { data: self.data, definition: &definition };
        ModelTable::open(self.database, &self.schema.name, TableLock::Shared, &source).await
    }

    pub(super) async fn create(&self, key: &RecordKey, record: &Map) -> Result<Map> {
        let definition = self.join().await?;
        let codec = RecordCodec { schema: self.schema, definition: &definition };
        let members = codec.members(record)?;
        let record = codec.record(key, &members)?;
        self.write(key, Change::Put(members.into()), Expect::Absent).await.map(|()| record)
    }

    pub(super) async fn read(&self, key: &RecordKey) -> Result<Option<Map>> {
        let definition = self.definition().await?;
        let codec = RecordCodec { schema: self.schema, definition: &definition };
        self.stored_members(key).await?.map(|members| codec.record(key, &members)).transpose()
    }

    pub(super) async fn update(&self, key: &RecordKey, changes: &Map) -> Result<Map> {
        let definition = self.join().await?;
        let codec = RecordCodec { schema: self.schema, definition: &definition };
        let mut members =
            self.stored_members(key).await?.ok_or_else(|| key.missing_error(&self.schema.name))?;
        let changed = codec.changed_members(key, &members, changes)?;
        members.extend(changed.clone());
        let record = codec.record(key, &members)?;
        if !changed.is_empty() {
            self.write(key, Change::Update(changed), Expect::Present).await?;
        }
        Ok(record)
    }

    pub(super) async fn delete(&self, key: &RecordKey) -> Result<bool> {
        self.join().await?;
        match self.write(key, Change::Delete, Expect::Present).await {
            Err(error) if error.code() == "model.missing" => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }

    pub(super) async fn write(&self, key: &RecordKey, change: Change, expect: Expect) -> Result<()> {
        let writes = vec![Write::new(key.text.clone(), change).expecting(expect)];
        let outcome = boxed(self.data.write(&self.collection(), writes, &AccessOptions::default())).await?;
        outcome.versions.into_iter().try_for_each(|version| version.map(drop)).map_err(|error| {
            match error.code() {
                "sync.exists" => key.exists_error(&self.schema.name),
                "sync.missing" => key.missing_error(&self.schema.name),
                _ => error,
            }
        })
    }

    pub(super) fn collection(&self) -> Text {
        collection_name(&self.schema.name)
    }

    async fn stored_members(&self, key: &RecordKey) -> Result<Option<Map>> {
        let outcome = boxed(self.data.read(&self.collection(), &key.text, &AccessOptions::default())).await?;
        Ok(outcome.entry.map(|entry| entry.value.into_map().unwrap_or_default()))
    }
}

/// Stores `definition` in `spec`. Sets only the placement that differs from `old`, so an operator's changes stay.
fn updated_spec(
    mut spec: CollectionSpec,
    old: &ModelPlacement,
    definition: &ModelDefinition,
) -> Result<CollectionSpec> {
    let new = &definition.placement;
    if new.replication_factor != old.replication_factor {
        spec.replication_factor = new.replication_factor;
    }
    if new.near != old.near {
        spec.place.near = new.near;
    }
    if new.zones != old.zones {
        spec.place.zones = new.zones.iter().cloned().collect();
    }
    if new.regions != old.regions {
        spec.place.regions = new.regions.iter().cloned().collect();
    }
    spec.model = to_value(definition)?;
    Ok(spec)
}
