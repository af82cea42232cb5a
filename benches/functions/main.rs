//! The cost of a call, of a first call and of a warm function, beside bare wasmtime and a direct call.

#![expect(clippy::print_stdout, reason = "a bench prints its results")]

mod bare;
mod timings;

use std::{hint::black_box, time::Instant};

use kailash_core::Value;
use kailash_functions::{
    EdgeFunction, FunctionRuntime, FunctionSpec,
    sandbox::{Sandbox, SandboxSettings},
};
use wasmtime::{Enabled, Result, ensure};

use self::timings::Timings;

const FAHRENHEIT: &str =
    include_str!("../../kailash-runtime/functions/tests/sandbox/modules/to_fahrenheit.wat");
/// The candidates take turns, so that a change in the machine's speed affects all of them.
const ROUNDS: usize = 40;
const CALLS_PER_ROUND: usize = 1000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let celsius = Value::list(vec![Value::Int(25)]);
    // First, so that it cannot reuse memory that the other parts have freed.
    warm_functions(&celsius).await?;
    sandbox_calls(&celsius).await?;
    native_calls().await?;
    first_call(&celsius).await
}

/// Returns the sample with further module fields before its own.
fn fahrenheit_with(fields: &str) -> Result<Vec<u8>> {
    Ok(wat::parse_str(FAHRENHEIT.replacen("(module", &format!("(module {fields}"), 1))?)
}

fn deploy(runtime: &FunctionRuntime, sandbox: &Sandbox, spec: FunctionSpec, code: &[u8]) -> Result<()> {
    let body = sandbox.load(code, &spec, None)?;
    Ok(runtime.deploy(EdgeFunction::new(spec, body))?)
}

async fn sandbox_calls(input: &Value) -> Result<()> {
    let binary = fahrenheit_with("")?;
    let sandbox = Sandbox::default();
    let runtime = FunctionRuntime::new("bench");
    let full_reset = bare::load(&bare::engine(Enabled::No, None)?, &binary)?;
    let dirty_pages = bare::load(&bare::engine(Enabled::Auto, None)?, &binary)?;
    let function = sandbox.load(&binary, &FunctionSpec::new("plain"), None)?;
    deploy(&runtime, &sandbox, FunctionSpec::new("plain"), &binary)?;
    let mut metered = FunctionSpec::new("fuel");
    metered.fuel = Some(1_000_000);
    deploy(&runtime, &sandbox, metered, &binary)?;
    let wasi = fahrenheit_with(r#"(import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))"#)?;
    deploy(&runtime, &sandbox, FunctionSpec::new("wasi"), &wasi)?;

    let mut bare = ["bare wasmtime, full reset", "bare wasmtime, dirty pages"].map(Timings::new);
    let mut blocking = Timings::new("sandbox, call_blocking");
    let mut invoked =
        ["sandbox, invoke", "sandbox, invoke with fuel", "sandbox, invoke with WASI"].map(Timings::new);
    for _ in 0..ROUNDS {
        for (timings, linked) in bare.iter_mut().zip([&full_reset, &dirty_pages]) {
            timings.add(CALLS_PER_ROUND, async || bare::call(linked, input)).await?;
        }
        blocking.add(CALLS_PER_ROUND, async || Ok(function.call_blocking(input, None)?)).await?;
        for (timings, id) in invoked.iter_mut().zip(["plain", "fuel", "wasi"]) {
            timings.add(CALLS_PER_ROUND, async || Ok(runtime.invoke(id, input.clone()).await?)).await?;
        }
    }
    bare.iter().chain([&blocking]).chain(&invoked).for_each(Timings::report);
    Ok(())
}

async fn native_calls() -> Result<()> {
    const COUNT: u32 = 20_000;
    let convert = |input: &Value| Value::Float(input.as_f64().unwrap_or(0.0) * 1.8 + 32.0);
    let runtime = FunctionRuntime::new("bench");
    runtime.deploy(EdgeFunction::native(FunctionSpec::new("native"), move |input, _| Ok(convert(&input))))?;
    let mut direct = Vec::new();
    let mut invoked = Vec::new();
    for _ in 0..ROUNDS {
        let start = Instant::now();
        for _ in 0..COUNT {
            black_box(convert(&black_box(Value::Int(25))));
        }
        direct.push(start.elapsed() / COUNT);
        let start = Instant::now();
        for _ in 0..COUNT {
            black_box(runtime.invoke("native", black_box(Value::Int(25))).await?);
        }
        invoked.push(start.elapsed() / COUNT);
    }
    let [direct, invoked] = [direct, invoked].map(|mut means| *means.select_nth_unstable(ROUNDS / 2).1);
    println!("native: direct {direct:?}, invoke {invoked:?}");
    Ok(())
}

/// Returns the sample with 750 kB of further code, and data up to 1 MB.
fn large_module() -> Result<Vec<u8>> {
    let mut fields = String::new();
    for function in 0..1500_u64 {
        fields += "(func (param i32) (result i32) (local.get 0)";
        for step in 0..50 {
            let factor = (function * 50 + step) * 7919 % 1_000_000 + 10_000;
            fields += &format!(" i32.const {factor} i32.mul local.get 0 i32.rotl local.tee 0");
        }
        fields += ")";
    }
    let mut noise = vec![0; 1_000_000_usize.saturating_sub(fahrenheit_with(&fields)?.len())];
    blake3::Hasher::new().finalize_xof().fill(&mut noise);
    let data: String = noise.iter().map(|byte| char::from(b'a' + byte % 26)).collect();
    fahrenheit_with(&format!(r#"{fields} (data "{data}")"#))
}

async fn first_call(input: &Value) -> Result<()> {
    const LOADS: usize = 30;
    let binary = large_module()?;
    let folder = tempfile::tempdir()?;
    let sandbox =
        Sandbox::new(SandboxSettings { cache_folder: Some(folder.path().into()), ..Default::default() });
    let engine = bare::engine(Enabled::Auto, Some(folder.path()))?;
    let start = Instant::now();
    sandbox.load(&binary, &FunctionSpec::new("large"), None)?;
    println!("a module of {} bytes compiles in {:.2?}; from the cache:", binary.len(), start.elapsed());
    bare::load(&engine, &binary)?;

    let [mut first, mut both, mut bare] =
        ["first call of a 1 MB module", "with its load from the cache", "the same on bare wasmtime"]
            .map(Timings::new);
    for _ in 0..LOADS {
        let runtime = FunctionRuntime::new("bench");
        let mut output = Value::Null;
        let deploy_and_call = async || {
            deploy(&runtime, &sandbox, FunctionSpec::new("large"), &binary)?;
            let call = async || {
                output = runtime.invoke("large", input.clone()).await?;
                Ok(output.clone())
            };
            first.add(1, call).await?;
            Ok(output.clone())
        };
        both.add(1, deploy_and_call).await?;
        bare.add(1, async || bare::call(&bare::load(&engine, &binary)?, input)).await?;
    }
    ensure!(sandbox.cache_hits() == LOADS, "only {} loads hit the cache", sandbox.cache_hits());
    for timings in [first, both, bare] {
        timings.report();
    }
    Ok(())
}

async fn warm_functions(input: &Value) -> Result<()> {
    const FUNCTIONS: usize = 1000;
    let before = resident_mb();
    let sandbox = Sandbox::default();
    let runtime = FunctionRuntime::new("bench");
    let ids: Vec<_> = (0..FUNCTIONS).map(|number| format!("f{number}")).collect();
    for id in &ids {
        let distinct = fahrenheit_with(&format!(r#"(data (i32.const 0) "{id}")"#))?;
        deploy(&runtime, &sandbox, FunctionSpec::new(id), &distinct)?;
    }
    let mut timings = Timings::new("1,000 functions in turn");
    for id in ids.iter().cycle().take(20 * FUNCTIONS) {
        timings.add(1, async || Ok(runtime.invoke(id, input.clone()).await?)).await?;
    }
    timings.report();
    if let Some((before, after)) = before.zip(resident_mb()) {
        println!("  resident: {after:.0} MB, of which {before:.0} MB before the first load");
    }
    Ok(())
}

/// Only Linux has this file.
fn resident_mb() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<f64>().ok()? * 1024.0 / 1e6)
}
