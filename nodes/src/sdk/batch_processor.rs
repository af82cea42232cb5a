//! `SDKBatchProcessor`: runs Python code on a list, batch by batch.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    exec::RetryDelays,
    node::{Body, BuildContext, Context, Effect, Inputs, Outputs, Spec},
    ports, value,
};
use kailash_nodes_kit::parameter::{boolean, number, text};
use kailash_nodes_python::{
    SandboxMode,
    environment::ScriptEnvironment,
    python::{Mode, PythonPool},
    script::Script,
};

/// The SDK's parameters.
pub(super) const KEYS: &[&str] = &[
    "operation",
    "data_items",
    "batch_size",
    "processing_code",
    "rate_limit_per_second",
    "parallel_workers",
    "retry_failed_batches",
    "max_retries",
    "retry_delay",
    "adaptive_batch_size",
    "memory_limit_mb",
    "processing_function",
    "progress_callback",
    "api_endpoint",
    "api_headers",
    "database_config",
];

/// Prepended to the document's code: the names that it may use without an import.
const PRELUDE: &str = "from datetime import datetime\n";
/// The assumed memory use of one item.
const ITEM_BYTES: f64 = 1024.0;

ports! {
    inputs In {
        DATA_ITEMS as Data: required(Kind::List, "The items."),
        BATCH_SIZE: with_default(Kind::Int, 100, "Maximum number of items per batch."),
        PROCESSING_CODE as Code: optional(
            Kind::Text,
            "Python code that sets `result` from `batch`. If omitted, each batch is its own result.",
        ),
        RATE_LIMIT_PER_SECOND: with_default(
            Kind::Number,
            10.0,
            "Maximum number of items started per second; 0 for no limit.",
        ),
        PARALLEL_WORKERS: with_default(
            Kind::Int,
            1,
            "The number of workers assumed when sizing batches. Batches still run sequentially.",
        ),
        RETRY_FAILED_BATCHES: with_default(Kind::Bool, true, "Whether a failed batch is retried."),
        MAX_RETRIES: with_default(Kind::Int, 3, "Maximum number of retries per batch."),
        RETRY_DELAY: with_default(
            Kind::Number,
            1.0,
            "Delay before the first retry, in seconds; doubles with each further retry.",
        ),
        ADAPTIVE_BATCH_SIZE: with_default(
            Kind::Bool,
            true,
            "Whether batches shrink to fit the rate and memory limits.",
        ),
        MEMORY_LIMIT_MB: with_default(
            Kind::Int,
            1024,
            "Memory limit per batch, in MiB, assuming 1 KiB per item.",
        ),
    }
    outputs Out {
        SUCCESS: new(Kind::Bool, "Always true: a batch that exhausts its retries fails the node."),
        RESULTS: new(Kind::List, "The results of all batches; list results are concatenated."),
        PROCESSED_ITEMS: new(Kind::Int, "The number of processed items."),
        FAILED_ITEMS: new(Kind::Int, "0."),
        TOTAL_BATCHES: new(Kind::Int, "The number of batches."),
        SUCCESSFUL_BATCHES: new(Kind::Int, "Equal to `total_batches`."),
        FAILED_BATCHES: new(Kind::Int, "0."),
        PROCESSING_TIME: new(Kind::Number, "The duration, in seconds."),
        PROCESSING_RATE: new(Kind::Number, "Items per second."),
        BATCH_SIZE_USED: new(Kind::Int, "The effective batch size."),
        SUCCESSFUL_BATCH_DETAILS: new(
            Kind::List,
            "Each batch: batch_index, result, processed_count, processing_time and items_per_second.",
        ),
        FAILED_BATCH_DETAILS: new(Kind::List, "Empty."),
        STATISTICS: new(
            Kind::Map,
            "The same counts, with start_time and end_time in seconds since the epoch.",
        ),
    }
}

pub(super) fn spec() -> Spec {
    Spec::new("SDKBatchProcessor", "sdk", "Runs Python code on a list, batch by batch.")
        .ports(In)
        .ports(Out)
        .requires::<PythonPool>("python")
        .effect(Effect::Pure)
        .seconds(&["retry_delay"])
}

pub(super) fn build(cx: &BuildContext<'_>) -> Result<Body> {
    let pool = cx.services.require::<PythonPool>("python")?.clone();
    Ok(Body::future(move |inputs, cx| {
        let pool = pool.clone();
        async move { run(&pool, inputs, &cx).await.map(Into::into) }
    }))
}

/// The retry settings for a batch.
struct BatchRetryPolicy {
    retries: u32,
    delays: RetryDelays,
}

async fn run(pool: &PythonPool, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let items = inputs.list(In::DATA_ITEMS)?;
    if items.is_empty() {
        return Err(Error::invalid("batch.items", "`data_items` is empty").at("data_items"));
    }
    let size = batch_size(&inputs, items.len())?;
    let rate = number(&inputs, In::RATE_LIMIT_PER_SECOND, 10.0);
    let pause = if rate > 0.0 { seconds(size as f64 / rate) } else { Duration::ZERO };
    let retries = if boolean(&inputs, In::RETRY_FAILED_BATCHES, true) {
        inputs.int(In::MAX_RETRIES)?.unwrap_or(3)
    } else {
        0
    };
    let retry_policy = BatchRetryPolicy {
        retries: u32::try_from(retries).unwrap_or(0),
        delays: RetryDelays::new(seconds(number(&inputs, In::RETRY_DELAY, 1.0)), Duration::MAX),
    };
    let code = text(&inputs, In::PROCESSING_CODE).filter(|code| !code.trim().is_empty());
    let code = code.map(|code| Arc::<str>::from(format!("{PRELUDE}{code}")));
    let start = unix_seconds(cx);
    let started = cx.clock().monotonic();
    let mut results = Vec::new();
    let mut details = Vec::new();
    for (index, batch) in items.chunks(size).enumerate() {
        cx.check()?;
        if index > 0 && !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        let batch_started = cx.clock().monotonic();
        let input = Value::list(batch.to_vec());
        let result = match &code {
            Some(code) => retry_policy
                .run(pool, code, input, cx)
                .await
                .map_err(|error| error.at(format!("batch {index}")))?,
            None => input,
        };
        match result.as_list() {
            Some(items) => results.extend(items.iter().cloned()),
            None => results.push(result.clone()),
        }
        let elapsed = cx.clock().monotonic().saturating_since(batch_started).as_secs_f64();
        details.push(value!({
            "batch_index": index, "success": true, "result": result, "processed_count": (batch.len()),
            "processing_time": elapsed, "items_per_second": (per_second(batch.len(), elapsed))
        }));
    }
    let elapsed = cx.clock().monotonic().saturating_since(started).as_secs_f64();
    let count = items.len();
    let batches = details.len();
    let rate = per_second(items.len(), elapsed);
    let counts = value!({
        "total_items": count, "processed_items": count, "failed_items": 0, "total_batches": batches,
        "successful_batches": batches, "failed_batches": 0, "processing_rate": rate, "start_time": start,
        "end_time": (start + elapsed)
    });
    let outputs = [
        (Out::SUCCESS, true.into()),
        (Out::RESULTS, results.into()),
        (Out::PROCESSED_ITEMS, count.into()),
        (Out::FAILED_ITEMS, 0.into()),
        (Out::TOTAL_BATCHES, batches.into()),
        (Out::SUCCESSFUL_BATCHES, batches.into()),
        (Out::FAILED_BATCHES, 0.into()),
        (Out::PROCESSING_TIME, elapsed.into()),
        (Out::PROCESSING_RATE, rate.into()),
        (Out::BATCH_SIZE_USED, size.into()),
        (Out::SUCCESSFUL_BATCH_DETAILS, details.into()),
        (Out::FAILED_BATCH_DETAILS, Value::list(Vec::new())),
        (Out::STATISTICS, counts),
    ];
    Ok(Outputs::of(outputs))
}

impl BatchRetryPolicy {
    /// Runs `code` on `batch`, and retries failures with exponential backoff.
    async fn run(&self, pool: &PythonPool, code: &Arc<str>, batch: Value, cx: &Context) -> Result<Value> {
        let mode = Mode::Exec;
        let sandbox = SandboxMode::Restricted;
        let script = Script {
            code: Arc::clone(code),
            mode,
            sandbox,
            timeout: None,
            environment: ScriptEnvironment::default(),
        };
        let variables = Map::from_iter([(Text::from("batch"), batch)]);
        let mut attempt = 0;
        loop {
            match script.run(pool, &variables, cx).await {
                Err(_) if attempt < self.retries => {
                    cx.check()?;
                    tokio::time::sleep(self.delays.doubled(attempt.min(16))).await;
                    attempt += 1;
                }
                outcome => return outcome,
            }
        }
    }
}

/// Returns the batch size, capped at the number of items that the rate allows in the target batch duration. That
/// duration is 60 divided by the rate, clamped to between 1 and 10 seconds.
fn batch_size(inputs: &Inputs, count: usize) -> Result<usize> {
    let integer = |index: usize, default: i64| inputs.int(index).map(|number| number.unwrap_or(default));
    let size = integer(In::BATCH_SIZE, 100)?;
    let size = usize::try_from(size).ok().filter(|size| *size > 0).ok_or_else(|| {
        Error::invalid("batch.size", format!("`batch_size` must be at least 1, not {size}")).at("batch_size")
    })?;
    if !boolean(inputs, In::ADAPTIVE_BATCH_SIZE, true) {
        return Ok(size);
    }
    let rate =
        number(inputs, In::RATE_LIMIT_PER_SECOND, 10.0) * integer(In::PARALLEL_WORKERS, 1)?.max(1) as f64;
    let by_memory = integer(In::MEMORY_LIMIT_MB, 1024)? as f64 * 1024.0 * 1024.0 / ITEM_BYTES;
    let by_rate = if rate > 0.0 { (rate * (60.0 / rate).clamp(1.0, 10.0)).floor() } else { f64::MAX };
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the value is clamped to between 1 and `count`"
    )]
    let max_size = by_memory.min(by_rate).clamp(1.0, count as f64) as usize;
    Ok(size.min(max_size))
}

fn seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}

fn per_second(count: usize, seconds: f64) -> f64 {
    if seconds > 0.0 { count as f64 / seconds } else { 0.0 }
}

fn unix_seconds(cx: &Context) -> f64 {
    cx.clock().now().unix_micros() as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(rate: f64, requested: i64, count: usize) -> usize {
        let inputs = [None, Some(requested.into()), None, Some(rate.into())];
        batch_size(&inputs.into_iter().collect(), count).unwrap()
    }

    #[test]
    fn batch_size_is_capped_by_the_rate_limit() {
        assert_eq!(size(10.0, 100, 1000), 60);
        assert_eq!(size(1.0, 100, 1000), 10);
        assert_eq!(size(1000.0, 7, 30), 7);
        assert_eq!(size(10.0, 100, 5), 5);
    }
}
