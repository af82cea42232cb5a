//! Asks a Kafka cluster whether it answers. librdkafka reconnects by itself, so its clients show no failure meanwhile.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result,
    node::{Body, Context},
};
use rdkafka::{
    ClientContext,
    client::Client,
    config::FromClientConfigAndContext,
    producer::{FutureProducer, Producer},
};
use tokio::sync::OnceCell;

use super::{callbacks::ClientCallbacks, error, settings::KafkaSettings};

/// How long the cluster may take to answer.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Only the answer matters, so this asks for one topic that no broker creates on request. Blocks.
///
/// # Errors
/// Code `kafka.unreachable`.
pub(super) fn check_cluster<C: ClientContext>(client: &Client<C>) -> Result<()> {
    // A name with a space is invalid, and a broker answers for it like for any other.
    match client.fetch_metadata(Some("kailash check"), TIMEOUT) {
        Ok(_) => Ok(()),
        Err(error) => Err(Error::new(
            ErrorKind::Unavailable,
            "kafka.unreachable",
            format!("no broker answers: {error}"),
        )),
    }
}

/// Lets a flow watch the cluster of a consumer. The check has a client of its own, because the consumer belongs to its
/// source, and must leave its group as soon as that ends.
pub(super) fn with_cluster_check(body: Body, settings: KafkaSettings) -> Body {
    let shared = Arc::new((settings, OnceCell::new()));
    body.with_peer_check(move |cx: Context| {
        let shared = Arc::clone(&shared);
        async move {
            let (settings, client) = &*shared;
            let client = client.get_or_try_init(|| open_client(settings, &cx)).await?.clone();
            cx.blocking(move || check_cluster(client.client())).await
        }
    })
}

async fn open_client(settings: &KafkaSettings, cx: &Context) -> Result<FutureProducer<ClientCallbacks>> {
    let config = settings.client_config(cx).await?;
    FutureProducer::from_config_and_context(&config, ClientCallbacks::default())
        .map_err(|error| error::from_kafka(&error))
}
