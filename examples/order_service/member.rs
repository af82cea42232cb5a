//! One process of the service. The same lines run on each member, in any order of starting.

use std::{env, time::Duration};

use kailash::{
    host::{config::RuntimeName, monitor::Threshold},
    prelude::*,
};
use tokio::{net::TcpListener, time::sleep};

use crate::{routes, shop::Shop};

/// Serves the shop on `address` until Ctrl-C. `members` is a list such as `edge-1=10.0.0.1:7491,edge-2=10.0.0.2:7491`.
pub(crate) async fn serve(id: &str, address: &str, members: &str) -> anyhow::Result<()> {
    let shop = Shop::open(id).await?;
    let registry = shop.node_types()?;
    let quote = WorkflowBuilder::from_json(include_str!("quote.json"))?.build(&registry)?;

    let mut builder = Host::builder(id)
        .members(members.split(',').filter_map(|member| member.split_once('=')))
        .node_types(registry)
        .workflow(&shop.booking()?);
    if env::var_os("KAILASH_REDIS").is_some() {
        builder = builder.runtime(RuntimeName::Distributed);
    }
    // Behind a router, a member listens on another address than the one that its peers know.
    if let Ok(listen) = env::var("SHOP_LISTEN") {
        let listen = listen.parse()?;
        builder = builder.configure(move |config| config.cluster.listen = Some(listen));
    }
    let host = builder.start().await?;

    tokio::spawn(sweep_while_leader(host.clone(), shop));
    tokio::spawn(report_large_quotes(host.clone()));
    tokio::spawn(keep_warm(host.clone()));

    let listener = TcpListener::bind(address).await?;
    println!("{id} serves http://{address}");
    let stopping = host.clone();
    let stop = async move {
        drop(tokio::signal::ctrl_c().await);
        // This also releases the requests that wait for an order, which the server would otherwise wait for.
        stopping.stop().await;
    };
    Ok(axum::serve(listener, routes::router(host, quote)).with_graceful_shutdown(stop).await?)
}

/// Deletes old quotes, which only one member may do at a time.
async fn sweep_while_leader(host: Host, shop: Shop) -> Result<Option<()>> {
    let shop = &shop;
    host.while_leader("sweeper", |token| async move {
        println!("{} leads with the token {token}", shop.process);
        loop {
            if let Err(error) = shop.sweep(token).await {
                println!("{} cannot sweep: {error}", shop.process);
            }
            sleep(Duration::from_millis(200)).await;
        }
    })
    .await
}

async fn report_large_quotes(host: Host) -> Result<()> {
    host.monitoring.set_threshold("quote_cents", Threshold::at_least(100_000.0))?;
    let mut alerts = host.monitoring.alerts().of("quote_cents");
    while let Some(alert) = alerts.next().await {
        println!("{} alerts: {}", host.identity.id, alert.message);
    }
    Ok(())
}

/// Lets the host warm each workflow before the next use that it predicts from this service's calls.
async fn keep_warm(host: Host) -> Result<()> {
    let mut builder = WorkflowBuilder::new("keep-warm");
    builder.add_node("EdgeWarmingNode", "warm", value!({"operation": "start_auto"}));
    let workflow = builder.build(&catalog())?;

    // A member that restarts alone starts no run until it has found a majority.
    while host.execute_async(&workflow, Params::new()).await.is_err() {
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}
