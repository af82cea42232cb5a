//! The controller replaces a deployment with its heir, or withdraws that.

use kailash_cluster::orchestration::{Assignment, PartId};

use crate::desired::fleet::Fleet;

/// Returns a cluster in which the part `x` fills the host `c`, and an heir adds the part `y`.
fn changing() -> Fleet {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("x", "cpu=4 prefer=c")]);
    fleet.run();
    fleet.succeed("f", &[("x", "cpu=4"), ("y", "")]);
    fleet
}

fn of_heir<'f>(fleet: &'f Fleet, part: &str) -> &'f Assignment {
    let deployment = fleet.view.successions["f"].heir.value.id;
    &fleet.view.parts[&PartId { flow: "f".into(), deployment, part: part.into() }].value
}

#[test]
fn new_part_gets_the_host_and_the_resources_of_the_one_that_it_continues() {
    let mut fleet = changing();

    fleet.settle();

    assert_eq!(of_heir(&fleet, "x").owner, "c");
    assert_eq!(fleet.owner("f/x"), Some("c"), "the present part stays until the heir counts");
}

#[test]
fn heir_counts_once_its_parts_and_their_standbys_have_the_state() {
    let mut fleet = changing();
    fleet.settle();
    for part in fleet.view.parts.values_mut() {
        std::sync::Arc::make_mut(&mut part.value).epoch = 1;
    }
    fleet.settle();
    assert_eq!(fleet.view.flows["f"].value.version, 1, "the standbys are still joining");

    fleet.run();

    assert_eq!(fleet.view.flows["f"].value.version, 2);
    assert_eq!(fleet.view.parts.len(), 2, "the former part is deleted");
}

#[test]
fn heir_with_a_new_name_replaces_the_flow_of_the_former_name() {
    let mut fleet = changing();
    fleet.view.successions.get_mut("f").unwrap().new_name = Some("g".into());

    fleet.run();

    assert_eq!(fleet.view.flows.keys().map(kailash_core::Text::as_str).collect::<Vec<_>>(), ["g"]);
    assert_eq!(fleet.view.ancestors_of("g")[0].name, "f");
    assert_eq!(fleet.owner("g/x"), Some("c"));
    assert_eq!(fleet.view.parts.len(), 2);
}

#[test]
fn heir_whose_new_name_is_taken_meanwhile_is_withdrawn() {
    let mut fleet = changing();
    fleet.view.successions.get_mut("f").unwrap().new_name = Some("g".into());
    fleet.deploy("g", &[("other", "")]);

    fleet.run();

    assert_eq!(fleet.view.flows["f"].value.version, 1);
    assert!(fleet.view.successions.is_empty());
    assert_eq!(fleet.view.parts.len(), 2);
}

#[test]
fn heir_that_does_not_get_ready_is_withdrawn() {
    let mut fleet = changing();
    let present = fleet.part("f/x").clone();
    fleet.settle();

    fleet.advance(120);
    fleet.settle();

    assert!(fleet.view.successions.is_empty());
    assert_eq!(fleet.view.parts.len(), 1);
    assert_eq!(*fleet.part("f/x"), present);
}

#[test]
fn only_a_part_that_has_never_started_is_sealed_without_its_owner() {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("started", ""), ("unstarted", ""), ("unplaced", "cpu=9")]);
    fleet.settle();
    fleet.edit_part("f/started", |part| part.epoch = 1);

    fleet.succeed("f", &[("started", "")]);
    fleet.settle();

    let is_sealed = |name| fleet.view.is_sealed(&fleet.id(name));
    assert!(!is_sealed("f/started"));
    assert!(is_sealed("f/unstarted"));
    assert!(is_sealed("f/unplaced"));
}
