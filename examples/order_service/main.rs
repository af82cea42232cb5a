//! A web shop as three processes of one axum service, which form a cluster. `README.md` has requests to try.
//!
//! `cargo run --example order_service`

#![expect(clippy::print_stdout, reason = "an example prints what it does")]

mod member;
mod routes;
mod shop;

use std::{env, sync::Arc};

use kailash::{CancellationToken, Worker, WorkerSettings, prelude::*};
use tokio::process::Command;

use crate::shop::Shop;

const MEMBERS: &str = "edge-1=127.0.0.1:7491,edge-2=127.0.0.1:7492,edge-3=127.0.0.1:7493";

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => start_all().await,
        ["member", id, address, members] => member::serve(id, address, members).await,
        ["worker", id] => work(id).await,
        _ => anyhow::bail!("pass nothing, `member ID ADDRESS ID=ADDRESS,...` or `worker ID`"),
    }
}

/// Starts three members, and two workers if there is a Redis. Ctrl-C reaches all of them.
async fn start_all() -> anyhow::Result<()> {
    let start = |arguments: &[&str]| Command::new(env::current_exe()?).args(arguments).spawn();
    let mut processes = Vec::new();
    if env::var_os("KAILASH_REDIS").is_some() {
        processes.push(start(&["worker", "worker-1"])?);
        processes.push(start(&["worker", "worker-2"])?);
    }
    for number in 1..=3 {
        processes.push(start(&[
            "member",
            &format!("edge-{number}"),
            &format!("127.0.0.1:300{number}"),
            MEMBERS,
        ])?);
    }

    tokio::signal::ctrl_c().await?;
    for mut process in processes {
        process.wait().await?;
    }
    Ok(())
}

/// Executes the functions of the shop for the members, until Ctrl-C.
async fn work(id: &str) -> anyhow::Result<()> {
    let shop = Shop::open(id).await?;
    let mut registry = shop.node_types()?;
    registry.add_types_of(&shop.booking()?);

    let url = env::var("KAILASH_REDIS")?;
    let worker =
        Worker::connect(&url, WorkerSettings::default(), Arc::new(registry), services_in(".")?).await?;
    println!("{id} works");

    let stop = CancellationToken::new();
    let working = tokio::spawn(worker.run(stop.clone()));
    tokio::signal::ctrl_c().await?;
    stop.cancel();
    Ok(working.await??)
}
