//! Each link keeps its quality of service, even when several links share an output.

use std::time::Duration;

use kailash_core::workflow::{Link, Qos};
use kailash_runtime::testing::TestWorkflow;

use super::bodies::{ItemLog, count, record_items, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_consumer_gets_the_newest_items_while_a_reliable_one_gets_all() {
    /// The source emits every 10 ms, and a slow consumer needs 100 ms for each item.
    const PERIODS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
    let newest = ItemLog::default();
    let last = ItemLog::default();
    let all = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(200, PERIODS[0]))
        .node("newest", record_items(&newest, PERIODS[1]))
        .node("last", record_items(&last, PERIODS[1]))
        .node("all", record_items(&all, Duration::ZERO));
    flow.builder.connect("count.out", "newest.items").link(Qos::Realtime);
    flow.builder.connect("count.out", "last.items").link(Link { qos: Qos::Balanced, capacity: Some(3) });
    flow.stream("count.out", "all.items");
    let flow = start(&flow);
    let control = flow.control();
    flow.wait().await.expect("it runs");
    assert_eq!(all.numbers(), (1..=200).collect::<Vec<_>>(), "a slow consumer does not block the others");
    let stats = control.stats();
    for (index, seen) in [(1, &newest), (2, &last)] {
        let node = &stats[index];
        println!("{}: {} received, {} dropped, age {:?}", node.node, node.taken, node.missed, node.age);
        assert_eq!((node.taken, node.taken + node.missed), (seen.numbers().len() as u64, 200));
        assert!(node.missed > 100 && seen.numbers().is_sorted());
    }
    // Reported ages are up to 25 % too high. The rest is a margin for a busy machine.
    assert!(stats[1].age[1] < PERIODS[1] * 3, "{:?}", stats[1].age);
    assert_eq!(newest.numbers().last(), Some(&200), "the newest item is never dropped");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reliable_link_blocks_the_source_and_bounds_the_items_in_flight() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(60, Duration::ZERO)).node("see", record_items(&seen, Duration::from_millis(5)));
    flow.builder.connect("count.out", "see.items").link(Link { capacity: Some(4), ..Link::default() });
    let flow = start(&flow);
    let control = flow.control();
    let watch = tokio::spawn(async move {
        let mut peak = 0;
        while let [source, see] = &control.stats()[..]
            && !see.ended
        {
            peak = peak.max(source.given.saturating_sub(see.taken));
            tokio::task::yield_now().await;
        }
        peak
    });
    flow.wait().await.expect("it runs");
    assert_eq!(seen.numbers(), (1..=60).collect::<Vec<_>>());
    let peak = watch.await.expect("no panic");
    assert!((2..=5).contains(&peak), "{peak} items were in flight");
}
