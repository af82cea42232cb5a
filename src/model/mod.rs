//! Edge models: structs that are stored in a SQL table and replicated between hosts. See `guides/edge-models.md`.
//!
//! ```
//! use kailash::{EdgeModel, Services, model::Model};
//!
//! #[derive(EdgeModel)]
//! #[edge_model(edge_enabled, edge_strategy = "geographic")]
//! struct Product {
//!     #[edge_model(key)]
//!     sku: String,
//!     price: f64,
//! }
//!
//! async fn cheap_products(services: &Services) -> kailash::Result<Vec<Product>> {
//!     let products = Model::<Product>::open(services).await?;
//!     products.query().filter(Product::PRICE.lt(1.0)).order_by(Product::PRICE.asc()).all().await
//! }
//! ```

mod codec;
mod filter;
mod handle;
#[cfg(feature = "serve")]
mod host;

pub use codec::{Comparable, FieldCodec, JsonField, ModelKey};
pub use filter::{Field, Filter, Order};
pub use handle::{Model, ModelSource, Query};
use kailash_core::{Map, Result};
pub use kailash_derive::EdgeModel;
pub use kailash_nodes::model::{
    DynamicModel, EdgeStrategy, FieldSchema, FieldType, MAX_ROWS, ModelQuery, ModelSchema, ModelService,
    QueryOutcome, RecordConflict, RecordVersion, RejectedRecord,
};

/// A struct whose values are the records of a model. Derive it.
pub trait EdgeModel: Sized {
    /// The type of the key field.
    type Key: ModelKey;

    /// Returns the schema.
    ///
    /// # Errors
    /// A default that cannot be serialized.
    fn schema() -> Result<ModelSchema>;

    /// Converts the struct to a record.
    ///
    /// # Errors
    /// A `json` field that cannot be serialized.
    fn to_record(&self) -> Result<Map>;

    /// Converts a record to the struct.
    ///
    /// # Errors
    /// A value that does not fit the Rust type of its field.
    fn from_record(record: &Map) -> Result<Self>;
}
