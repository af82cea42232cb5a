//! The controller rolls the version of a flow out to its parts.

use crate::desired::fleet::Fleet;

/// Returns a cluster whose three parts run version 1 of a flow that is at version 2.
fn updated() -> Fleet {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("x", ""), ("y", ""), ("z", "")]);
    fleet.run();
    fleet.edit_flow("f", |flow| flow.version = 2);
    fleet
}

fn settled_versions(fleet: &mut Fleet) -> [u32; 3] {
    fleet.settle();
    ["f/x", "f/y", "f/z"].map(|part| fleet.part(part).version)
}

#[test]
fn next_part_is_updated_when_the_previous_one_runs() {
    let mut fleet = updated();
    assert_eq!(settled_versions(&mut fleet), [2, 1, 1]);
    fleet.edit_part("f/x", |part| part.running = Some(2));
    assert_eq!(settled_versions(&mut fleet), [2, 2, 1]);
    fleet.edit_part("f/y", |part| part.running = Some(2));
    assert_eq!(settled_versions(&mut fleet), [2, 2, 2]);
}

#[test]
fn failed_part_halts_the_rollout_until_a_newer_version() {
    let mut fleet = updated();
    fleet.settle();
    // `z` restarts meanwhile, and must not get the bad version.
    ["f/x", "f/z"].iter().for_each(|name| fleet.edit_part(name, |part| part.running = None));
    fleet.advance(3600);
    assert_eq!(settled_versions(&mut fleet), [2, 1, 1]);
    fleet.edit_part("f/z", |part| part.running = Some(1));
    fleet.edit_flow("f", |flow| flow.version = 3);
    assert_eq!(settled_versions(&mut fleet), [3, 1, 1]);
    fleet.run();
    assert_eq!(settled_versions(&mut fleet), [3, 3, 3]);
}

#[test]
fn parts_that_do_not_run_get_the_version_at_once() {
    let mut fleet = updated();
    ["f/y", "f/z"].iter().for_each(|name| fleet.edit_part(name, |part| part.running = None));
    assert_eq!(settled_versions(&mut fleet), [1, 2, 2]);
    fleet.edit_flow("f", |flow| (flow.version, flow.is_stopped) = (3, true));
    assert_eq!(settled_versions(&mut fleet), [3, 3, 3]);
}
