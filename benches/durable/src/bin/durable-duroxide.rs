//! A chain of activities in duroxide, with its default settings and SQLite in a file.

use std::{fs::File, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use duroxide::{
    ActivityContext, Client, OrchestrationContext, OrchestrationRegistry, OrchestrationStatus,
    providers::sqlite::SqliteProvider,
    runtime::{Runtime, registry::ActivityRegistry},
};
use kailash_durable::Load;

#[tokio::main]
async fn main() -> Result<()> {
    let load = Load::from_arguments()?;
    let step = |_: ActivityContext, count: String| async move {
        count.parse::<u64>().map(|count| (count + 1).to_string()).map_err(|error| error.to_string())
    };
    let chain = move |context: OrchestrationContext, mut count: String| async move {
        for _ in 0..load.steps {
            count = context.schedule_activity("step", count).await?;
        }
        Ok(count)
    };

    File::create("duroxide.db")?;
    let store = Arc::new(SqliteProvider::new("sqlite:duroxide.db", None).await?);
    let activities = ActivityRegistry::builder().register("step", step).build();
    let orchestrations = OrchestrationRegistry::builder().register("chain", chain).build();
    let _runtime = Runtime::start_with_store(store.clone(), activities, orchestrations).await;
    let client = Arc::new(Client::new(store));

    load.apply(move |id| {
        let client = Arc::clone(&client);
        async move {
            client.start_orchestration(&id, "chain", "0").await?;
            match client.wait_for_orchestration(&id, Duration::from_secs(3600)).await? {
                OrchestrationStatus::Completed { output, .. } => Ok(output.parse()?),
                status => bail!("{status:?}"),
            }
        }
    })
    .await
}
