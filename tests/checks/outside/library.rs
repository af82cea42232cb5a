//! A program whose only dependency is the line in the README. `tests/checks/outside/run` builds it.

use kailash::{Graph, Params, value};

#[kailash::data]
struct Vat {
    net: f64,
    rate: f64,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut registry = kailash::catalog();
    registry.function("Vat", |Vat { net, rate }: Vat| net * rate)?.pure();
    let graph = Graph::with_registry("outside", registry);
    let tax = graph.add("Vat", value!({"net": 100, "rate": 0.25})).id("vat");
    let workflow = graph.build()?;

    let runtime = kailash::runtime()?;
    let run = runtime.execute_async(&workflow, Params::new().at("vat.net", 200));
    let (results, _) = kailash::tokio::runtime::Runtime::new()?.block_on(run)?;
    let tax: f64 = results.read(&tax)?;
    println!("the tax is {tax}");
    Ok(())
}
