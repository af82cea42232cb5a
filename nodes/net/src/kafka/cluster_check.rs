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
    producer::{BaseProducer, Producer},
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
            let client = Arc::clone(client.get_or_try_init(|| open_client(settings, &cx)).await?);
            cx.blocking(move || check_and_serve(&client)).await
        }
    })
}

/// Checks the cluster, and takes the events that have queued up since the last check, such as lost connections. Blocks.
fn check_and_serve(client: &BaseProducer<ClientCallbacks>) -> Result<()> {
    let checked = check_cluster(client.client());

    // Each poll takes one event, and the count includes the waiting ones.
    for _ in 0..client.in_flight_count() {
        client.poll(Duration::ZERO);
    }
    checked
}

/// The other producers of rdkafka have a thread that polls ten times a second, which would keep an idle device awake.
async fn open_client(settings: &KafkaSettings, cx: &Context) -> Result<Arc<BaseProducer<ClientCallbacks>>> {
    let config = settings.client_config(cx).await?;
    let client = BaseProducer::from_config_and_context(&config, ClientCallbacks::default());
    Ok(Arc::new(client.map_err(|error| error::from_kafka(&error))?))
}
