//! Plain functions with state, in the documents of flows.

use kailash::{prelude::*, workflow::PlaceSection};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::{operate, start_cluster};

const COUNTER: &str = r#"{
    "format": "2.0", "name": "counter",
    "nodes": {
        "clock": {"type": "Timer", "config": {"every": 0.01}},
        "count": {"type": "Tally", "from": "clock"},
        "collect": {"type": "Collect", "from": "count"}
    },
    "place": {
        "clock": {"hosts": "edge-1", "standbys": 0},
        "count": {"prefer": "edge-1", "standbys": 0},
        "collect": {"hosts": "edge-1", "standbys": 0}
    }
}"#;

#[tokio::test(flavor = "multi_thread")]
async fn function_with_state_migrates_without_losing_or_repeating_a_count() -> Result<()> {
    let (sender, mut counts) = mpsc::unbounded_channel();
    let registry_of = |host: &'static str| {
        let sender = sender.clone();
        let tally = move |count: &mut u64, _tick: Value| {
            *count += 1;
            (*count, host)
        };
        let mut registry = catalog();
        registry.stateful_function("Tally", 0, tally).unwrap();
        registry.function("Collect", move |counted: (u64, String)| sender.send(counted).is_ok()).unwrap();
        registry
    };
    let folder = TempDir::new()?;
    let [one, two, three] =
        start_cluster(folder.path(), ["edge-1", "edge-2", "edge-3"].map(registry_of)).await;
    let flow = WorkflowBuilder::from_json(COUNTER)?.build(one.workflows.registry())?;
    one.placement.deploy(&flow, Map::new(), PlaceSection::new()).await?;
    assert_eq!(counts.recv().await, Some((1, "edge-1".to_owned())));

    let plan =
        value!({"operation": "plan_migration", "workloads": ["counter/count"], "target_edge": "edge-2"});
    let id = operate(&one, "EdgeMigration", plan).await["migration_id"].clone();
    let moved =
        operate(&one, "EdgeMigration", value!({"operation": "execute_migration", "migration_id": id})).await;
    assert_eq!(moved["status"], value!("success"), "{moved:?}");

    for expected in 2.. {
        let (count, host) = counts.recv().await.unwrap();
        assert_eq!(count, expected);
        if host == "edge-2" {
            break;
        }
    }

    one.placement.remove("counter").await?;
    tokio::join!(one.stop(), two.stop(), three.stop());
    Ok(())
}

#[kailash::data]
struct Reading {
    machine: String,
    amount: u32,
}

fn registry_with_totals() -> Result<Registry> {
    let add = |total: &mut u32, reading: Reading| {
        *total += reading.amount;
        (reading.amount > 0).then_some(*total)
    };
    let mut registry = catalog();
    registry.stateful_function_by("Total", |reading: &Reading| reading.machine.clone(), 0, add)?;
    Ok(registry)
}

#[tokio::test(flavor = "multi_thread")]
async fn function_has_a_state_for_each_key_and_drops_an_item_with_none() -> Result<()> {
    let (sender, totals) = std::sync::mpsc::channel();
    let reading = |(machine, amount): (&str, u32)| Reading { machine: machine.to_owned(), amount };
    let mut system = System::new("totals", registry_with_totals()?);
    let readings = system.source("readings", move || [("a", 1), ("b", 10), ("a", 0), ("a", 2)].map(reading));
    let total = system.node("Total", ());
    let collect = system.sink("collect", move |total: u32| sender.send(total));
    system.link(&readings).to(&total).to(&collect);

    system.start(services_in(".")?)?.wait().await?;

    assert_eq!(totals.try_iter().collect::<Vec<_>>(), [1, 10, 3]);
    Ok(())
}

#[test]
fn run_refuses_a_function_whose_state_it_would_forget() -> Result<()> {
    let mut builder = WorkflowBuilder::new("once");
    builder.add_node("Total", "total", value!({"item": {"machine": "a", "amount": 1}}));

    let refused = kailash::runtime()?.execute(&builder.build(&registry_with_totals()?)?, Params::new());

    assert_eq!(Error::from(refused.unwrap_err()).code(), "node.streams_only");
    Ok(())
}
