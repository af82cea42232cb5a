//! [`Model`]: the typed operations on a model, and its queries.

use std::marker::PhantomData;

use kailash_core::{Map, Result, Services};

use super::{
    Comparable, DynamicModel, EdgeModel, Filter, ModelQuery, ModelService, Order, RecordConflict,
    RejectedRecord,
};

/// What models are opened on: [`Services`], a `Host`, or a [`ModelService`] for another database.
pub trait ModelSource {
    /// Returns the service.
    ///
    /// # Errors
    /// A service that models need is missing.
    fn model_service(&self) -> Result<ModelService>;
}

impl ModelSource for Services {
    fn model_service(&self) -> Result<ModelService> {
        ModelService::of(self)
    }
}

impl ModelSource for ModelService {
    fn model_service(&self) -> Result<ModelService> {
        Ok(self.clone())
    }
}

/// A handle to the records of `M`. Clones are cheap.
pub struct Model<M> {
    model: DynamicModel,
    record: PhantomData<fn() -> M>,
}

impl<M> Clone for Model<M> {
    fn clone(&self) -> Self {
        Self { model: self.model.clone(), record: PhantomData }
    }
}

/// How a key is passed: `&str` for text.
type KeyOperand<'a, M> = <<M as EdgeModel>::Key as Comparable>::Operand<'a>;

impl<M: EdgeModel> Model<M> {
    /// Opens the model. Creates it, or upgrades it to the version of `M`, if necessary.
    ///
    /// # Errors
    /// An invalid schema, and the errors of [`DynamicModel::prepare`].
    pub async fn open(source: &impl ModelSource) -> Result<Self> {
        let model = source.model_service()?.model(M::schema()?)?;
        model.prepare().await?;
        Ok(Self { model, record: PhantomData })
    }

    /// Creates a record.
    ///
    /// # Errors
    /// As [`DynamicModel::create`].
    pub async fn create(&self, record: &M) -> Result<()> {
        self.model.create(&record.to_record()?).await.map(drop)
    }

    /// Returns the record with `key`, if there is one.
    ///
    /// # Errors
    /// As [`DynamicModel::read`].
    pub async fn read(&self, key: KeyOperand<'_, M>) -> Result<Option<M>> {
        self.model.read(&M::Key::operand(key)).await?.as_ref().map(M::from_record).transpose()
    }

    /// Reads a record, calls `edit` on it, and writes only the fields that it has changed. Returns the new record.
    ///
    /// The read and the write are not one transaction: of two edits of the same field, the later one wins.
    ///
    /// # Errors
    /// As [`DynamicModel::update`].
    pub async fn update(&self, key: KeyOperand<'_, M>, edit: impl FnOnce(&mut M)) -> Result<M> {
        let key = M::Key::operand(key);
        // An update without changes reads the record, and fails if there is none.
        let mut record = M::from_record(&self.model.update(&key, &Map::new()).await?)?;
        let before = record.to_record()?;
        edit(&mut record);
        let mut changes = record.to_record()?;
        changes.retain(|name, value| before.get(name) != Some(&*value));
        M::from_record(&self.model.update(&key, &changes).await?)
    }

    /// Deletes the record with `key`, and returns whether there was one.
    ///
    /// # Errors
    /// As [`DynamicModel::delete`].
    pub async fn delete(&self, key: KeyOperand<'_, M>) -> Result<bool> {
        self.model.delete(&M::Key::operand(key)).await
    }

    /// Starts a query for all records, in the order of their keys.
    pub fn query(&self) -> Query<'_, M> {
        Query { model: &self.model, filter: None, query: ModelQuery::default() }
    }

    /// Returns a page of the open conflicts. `after` is the last key of the previous page, or empty.
    ///
    /// # Errors
    /// As [`DynamicModel::conflicts`].
    pub async fn conflicts(&self, after: &str) -> Result<Vec<RecordConflict<M>>> {
        let conflicts = self.model.conflicts(after).await?;
        Ok(conflicts.into_iter().map(|conflict| conflict.map(|record| M::from_record(&record))).collect())
    }

    /// Settles `conflict` on all hosts. `keep` is the host or the id of one of its versions.
    ///
    /// # Errors
    /// As [`DynamicModel::resolve`].
    pub async fn resolve(&self, conflict: &RecordConflict<M>, keep: &str) -> Result<()> {
        self.model.resolve(conflict, keep).await
    }

    /// Returns the records that queries cannot find, because they do not fit the schema.
    ///
    /// # Errors
    /// As [`DynamicModel::rejected`].
    pub async fn rejected(&self) -> Result<Vec<RejectedRecord>> {
        self.model.rejected().await
    }

    /// Returns the untyped handle, which can also repair a record that `M` cannot represent.
    #[must_use]
    pub fn dynamic(&self) -> &DynamicModel {
        &self.model
    }
}

/// A query for the records of `M`.
#[must_use = "a query runs with `all`, `first` or `count`"]
pub struct Query<'a, M> {
    model: &'a DynamicModel,
    filter: Option<Filter<M>>,
    query: ModelQuery,
}

impl<M: EdgeModel> Query<'_, M> {
    /// Adds a condition that must hold too.
    pub fn filter(mut self, filter: Filter<M>) -> Self {
        self.filter = self.filter.into_iter().chain([filter]).reduce(Filter::and);
        self
    }

    /// Adds a criterion to the order. The key breaks ties.
    pub fn order_by(mut self, order: Order<M>) -> Self {
        self.query.order_by.push(order.0);
        self
    }

    /// Returns at most `limit` records, up to [`MAX_ROWS`](super::MAX_ROWS).
    pub fn limit(mut self, limit: usize) -> Self {
        self.query.limit = Some(limit);
        self
    }

    /// Skips `offset` records.
    pub fn offset(mut self, offset: usize) -> Self {
        self.query.offset = offset;
        self
    }

    /// Returns the records.
    ///
    /// # Errors
    /// As [`DynamicModel::query`].
    pub async fn all(mut self) -> Result<Vec<M>> {
        self.query.filter = self.filter.map(|filter| filter.0).unwrap_or_default();
        self.model.query(&self.query).await?.found.iter().map(M::from_record).collect()
    }

    /// Returns the first record, if there is one.
    ///
    /// # Errors
    /// As [`DynamicModel::query`].
    pub async fn first(self) -> Result<Option<M>> {
        Ok(self.limit(1).all().await?.pop())
    }

    /// Counts the records that match, whatever the limit and the offset are.
    ///
    /// # Errors
    /// As [`DynamicModel::count`].
    pub async fn count(self) -> Result<u64> {
        Ok(self.model.count(&self.filter.map(|filter| filter.0).unwrap_or_default()).await?.found)
    }
}
