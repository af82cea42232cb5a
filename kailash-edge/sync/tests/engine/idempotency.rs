//! Writes that their source repeats.

use kailash_core::value;
use kailash_sync::{Change, IdempotencyKey, MergeType, Write};

use crate::site::{Site, sites};

fn add(site: &mut Site, source: &str, number: u64) {
    let mut write = Write::new("k", Change::Add(1));
    write.idempotency_key = Some(IdempotencyKey::new(source, number));
    site.try_write(&write).unwrap();
}

#[test]
fn repeated_addition_counts_once_after_a_restart_and_a_snapshot() {
    let [mut a] = sites(MergeType::Counter);
    add(&mut a, "slow", 1);
    (0..2000).for_each(|number| add(&mut a, "busy", number));
    a.restart();
    add(&mut a, "slow", 1);
    a.compact();
    a.restart();
    add(&mut a, "slow", 1);
    assert_eq!(a.value("k"), Some(value!(2001)));
}

#[test]
fn repeated_addition_counts_once_on_the_host_to_which_its_source_moves() {
    let [mut a, mut b, mut c] = sites(MergeType::Counter);
    add(&mut a, "flow", 1);
    b.pull_from(&a);
    c.pull_from(&b);
    add(&mut c, "flow", 1);
    add(&mut c, "flow", 2);
    // A late repetition on the former host must not displace the last write.
    add(&mut a, "flow", 1);
    c.pull_from(&a);
    add(&mut c, "flow", 2);
    assert_eq!(c.value("k"), Some(value!(2)));
}
