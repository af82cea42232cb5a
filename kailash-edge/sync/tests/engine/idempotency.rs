//! Writes that their source repeats.

use kailash_core::value;
use kailash_sync::{Change, IdempotencyKey, MergeType, Write};

use crate::site::{Site, converge, sites};

fn add(site: &mut Site, source: &str, number: u64) {
    let mut write = Write::new("k", Change::Add(1));
    write.idempotency_key = Some(IdempotencyKey::new(&number.to_string()).with_source(source));
    site.try_write(&write).unwrap();
}

#[test]
fn repeated_addition_counts_once_after_a_restart_and_a_snapshot() {
    let [mut a] = sites(MergeType::Counter);
    add(&mut a, "slow", 1);
    for number in 2..1102 {
        add(&mut a, "busy", number);
        let mut request = Write::new("k", Change::Add(1));
        request.idempotency_key = Some(IdempotencyKey::new(&format!("request {number}")));
        a.try_write(&request).unwrap();
    }
    a.restart();
    add(&mut a, "slow", 1);
    a.compact();
    a.restart();
    add(&mut a, "slow", 1);
    assert_eq!(a.value("k"), Some(value!(2201)));
}

#[test]
fn repeated_addition_counts_once_on_the_host_to_which_its_source_moves() {
    let [mut a, mut b, mut c] = sites(MergeType::Counter);
    add(&mut a, "flow", 1);
    b.pull_from(&a);
    c.pull_from(&b);
    add(&mut c, "moved", 1);
    add(&mut c, "moved", 2);
    // A late repetition on the former host must not displace the last write.
    add(&mut a, "flow", 1);
    c.pull_from(&a);
    add(&mut c, "moved", 2);
    assert_eq!(c.value("k"), Some(value!(2)));
}

#[test]
fn addition_that_is_repeated_before_it_has_replicated_is_taken_back_once() {
    // The clock of each successor is behind.
    let [mut c, mut b, mut a] = sites(MergeType::Counter);
    (1..=3).for_each(|number| add(&mut a, "first", number));
    add(&mut b, "second", 3);
    (3..=6).for_each(|number| add(&mut c, "third", number));
    (6..=9).for_each(|number| add(&mut a, "fourth", number));
    b.pull_from(&c);
    for _ in 0..2 {
        c.compact();
        c.restart();
        converge([&mut a, &mut b, &mut c]);
        assert_eq!(a.value("k"), Some(value!(9)));
    }
}

#[test]
fn repetition_that_was_deleted_is_not_taken_back() {
    let [mut a, mut b] = sites(MergeType::Counter);
    add(&mut a, "first", 1);
    add(&mut b, "second", 1);
    a.pull_from(&b);
    a.write("k", Change::Delete);
    converge([&mut a, &mut b]);
    assert_eq!(a.value("k"), None);
    add(&mut b, "second", 2);
    converge([&mut a, &mut b]);
    assert_eq!(a.value("k"), Some(value!(1)));
}
