//! The in-process baseline: the same items and batch sizes through a tokio channel.

use std::time::{Duration, Instant};

use kailash_core::{Value, node::Item};
use tokio::sync::mpsc::channel;

use super::{BenchResult, Workload, nodes::wait};

/// The same capacity as a link.
const CAPACITY: usize = 256;

/// Measures items per second, sent singly or in the batches of `load`.
pub(super) async fn rate(load: Workload, time: Duration) -> BenchResult<f64> {
    let payload = Value::bytes(vec![7_u8; load.bytes]);
    let messages = match load.batch {
        1 => flood(CAPACITY, time, move || Item::from(payload.clone())).await?,
        batch => {
            let items = move || (0..batch).map(|_| Item::from(payload.clone())).collect::<Vec<_>>();
            flood(CAPACITY / batch, time, items).await?
        }
    };
    #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
    let rate = (messages * load.batch) as f64 / time.as_secs_f64();
    Ok(rate)
}

/// Returns how many messages arrive within `time`.
async fn flood<M: Send + 'static>(
    capacity: usize,
    time: Duration,
    make: impl Fn() -> M + Send + 'static,
) -> BenchResult<usize> {
    let (sender, mut receiver) = channel::<M>(capacity);
    let sending = tokio::spawn(async move { while sender.send(make()).await.is_ok() {} });
    let started = Instant::now();
    let mut count = 0;
    while count % 256 != 0 || started.elapsed() < time {
        count += usize::from(receiver.recv().await.is_some());
    }
    drop(receiver);
    sending.await?;
    Ok(count)
}

/// Measures the p50 and p99 of the item age on arrival, in µs.
pub(super) async fn ages(load: Workload, time: Duration) -> BenchResult<[f64; 2]> {
    let (sender, mut receiver) = channel::<(Instant, Item)>(CAPACITY);
    let payload = Value::bytes(vec![7_u8; load.bytes]);
    let sending = tokio::spawn(async move {
        loop {
            wait(load.pause).await;
            if sender.send((Instant::now(), payload.clone().into())).await.is_err() {
                return;
            }
        }
    });
    let started = Instant::now();
    let mut ages = Vec::new();
    while started.elapsed() < time
        && let Some((sent, _)) = receiver.recv().await
    {
        ages.push(sent.elapsed().as_secs_f64() * 1e6);
    }
    drop(receiver);
    sending.await?;
    ages.sort_by(f64::total_cmp);
    Ok([ages[ages.len() / 2], ages[ages.len() * 99 / 100]])
}
