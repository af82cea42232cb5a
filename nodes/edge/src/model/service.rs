//! [`ModelService`]: opens models on the collections and the database of a host.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use kailash_core::{Result, Services, locks::MutexExt};
use kailash_edge::data::DataService;
use kailash_nodes_kit::{
    files::WorkDir,
    policy::{FileAccess, NodePolicy},
};
use kailash_nodes_sql::{Address, PooledDatabase, SqlPools};

use super::{DynamicModel, ModelSchema};

/// The service that names the default database of models. It is `sqlite::memory:` until a host sets its own.
#[derive(Clone, Debug, Default)]
pub struct ModelDatabase(Arc<Mutex<Option<PooledDatabase>>>);

/// Opens models. Clones are cheap.
#[derive(Clone)]
pub struct ModelService {
    pub(super) data: DataService,
    pub(super) database: PooledDatabase,
    pools: SqlPools,
    files: FileAccess,
}

impl ModelService {
    /// Returns the models of `services`.
    ///
    /// # Errors
    /// Fails if the services lack the data service or the SQL pools.
    pub fn of(services: &Services) -> Result<Self> {
        services.require::<SqlPools>("sql")?;
        Ok(Self::new(services.require::<DataService>("data")?.clone(), services))
    }

    /// Returns the models of a host, and makes its database the default of `services`: the one at `address`, or else
    /// the SQLite `file`. The operator chooses them, so the node policy does not apply.
    #[must_use]
    pub fn for_host(data: DataService, services: &Services, address: Option<Address>, file: &Path) -> Self {
        let mut service = Self::new(data, services);
        let pools = service.pools.clone();
        service.database = match address {
            Some(address) => PooledDatabase::new(
                pools,
                address,
                FileAccess { policy: NodePolicy::default(), ..service.files.clone() },
            ),
            None => PooledDatabase::host_file(pools, file),
        };
        if let Some(ModelDatabase(default)) = services.get() {
            *default.locked() = Some(service.database.clone());
        }
        service
    }

    /// Returns a service whose tables are in the database at `address`, under the node policy.
    ///
    /// # Errors
    /// As [`Address::validate`], and for an address of MySQL.
    pub fn with_database(&self, address: impl Into<Address>) -> Result<Self> {
        let address = address.into();
        PooledDatabase::validate(&address)?;
        Ok(Self {
            database: PooledDatabase::new(self.pools.clone(), address, self.files.clone()),
            ..self.clone()
        })
    }

    /// Returns a handle to the model with `schema`. Reads and writes nothing.
    ///
    /// # Errors
    /// As [`ModelSchema::validate`].
    pub fn model(&self, schema: ModelSchema) -> Result<DynamicModel> {
        DynamicModel::new(schema, self.data.clone(), self.database.clone())
    }

    fn new(data: DataService, services: &Services) -> Self {
        let pools = services.get::<SqlPools>().cloned().unwrap_or_default();
        let dir = services.get::<WorkDir>().cloned().unwrap_or_default();
        let files = FileAccess { dir, policy: NodePolicy::of(services) };
        let configured = services.get().and_then(|ModelDatabase(default)| default.locked().clone());
        let database = configured
            .unwrap_or_else(|| PooledDatabase::new(pools.clone(), "sqlite::memory:".into(), files.clone()));
        Self { data, database, pools, files }
    }
}
