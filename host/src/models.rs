//! Gives edge models the host's database, and runs the task that maintains their tables.

use async_trait::async_trait;
use kailash_core::Services;
use kailash_edge::data::DataService;
use kailash_host_base::{
    config::Config,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_nodes::{model::ModelService, sql::Address};

/// The default database, in the data folder.
const FILE: &str = "models.sqlite";

/// Sets the database of the nodes, so it must precede the first run. Connects to nothing: a host also starts while its
/// database is down.
pub(crate) fn open(config: &Config, data: &DataService, services: &Services) -> ModelService {
    let address = config.models.database.as_deref().map(Address::from);
    ModelService::for_host(data.clone(), services, address, &config.host.data.join(FILE))
}

/// Maintains the tables. The collections must be loaded first, or it would erase the tables of all models.
pub(crate) struct ModelTables(pub(crate) ModelService);

#[async_trait]
impl HostService for ModelTables {
    async fn start(&self, startup: &mut Startup<'_>) {
        let service = self.0.clone();
        let follows = startup.config.models.follow;
        startup.tasks.start("models", FailurePolicy::Restart, move |stop| {
            let service = service.clone();
            async move {
                tokio::select! {
                    () = stop.cancelled() => Ok(()),
                    never = service.erase_withdrawn() => match never {},
                    never = service.follow_all(), if follows => match never {},
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use kailash_host_base::config::Layers;

    #[test]
    fn database_with_a_password_is_rejected_and_not_shown() {
        let layers =
            Layers::new().text("[models]\ndatabase = 'postgres://app:hunter2@127.0.0.1/shop'").unwrap();
        let error = layers.config().unwrap_err();
        assert_eq!((error.code(), error.place()), ("sql.password", Some("models.database")));
        assert!(!format!("{error:?}").contains("hunter2"));
    }
}
