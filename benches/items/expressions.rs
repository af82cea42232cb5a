//! A condition and a computed map for each item.

use anyhow::{Result, ensure};
use kailash::{Value, value};

use crate::flow::BenchFlow;

const ITEMS: u32 = 1_000_000;

fn message(number: u32) -> Value {
    value!({"topic": "hall/press", "payload": {"celsius": (number % 100), "state": "running"}})
}

pub(crate) async fn run() -> Result<()> {
    let filter = value!({"condition": "payload.celsius >= 50 and payload.state != 'off'"});
    let map = value!({"expression": "{'machine': topic, 'kelvin': payload.celsius + 273.15}"});

    for (type_name, config, output, expected) in
        [("Filter", filter, "filtered_data", ITEMS / 2), ("Map", map, "mapped_data", ITEMS)]
    {
        let node = value!({"type": type_name, "from": "source", "config": config});
        let flow = BenchFlow { items: ITEMS, make: message, node, output };
        println!("{type_name} with an expression, {ITEMS} items");
        for links in ["reliable", "durable"] {
            let (rate, results) = flow.measure(links).await?;
            ensure!(results == u64::from(expected), "{results} results");
            println!("  {links:<10} {rate:>10.0} items/s");
        }
    }
    Ok(())
}
