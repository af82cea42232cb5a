//! The order in which the Kailash SDK for Python runs nodes: one at a time, breadth first, by id within a step.
//!
//! Only units with side effects can observe this order, so only they are chained. The chain carries no value: a unit that
//! fails or is skipped does not skip the next one.

use std::collections::VecDeque;

use kailash_core::node::Effect;

use super::ScopePlan;

/// Makes each unit with side effects wait for the one before it.
pub(super) fn sequence(plan: &mut ScopePlan) {
    let mut order = sdk_order(plan);
    order.retain(|unit| plan.units[*unit as usize].effect != Effect::Pure);
    if order.len() < 2 {
        return;
    }
    plan.next_in_sequence = vec![None; plan.units.len()];
    for (before, after) in order.iter().zip(&order[1..]) {
        plan.next_in_sequence[*before as usize] = Some(*after);
        plan.dependency_counts[*after as usize] += 1;
    }
}

/// Returns all units in the SDK's topological order.
fn sdk_order(plan: &ScopePlan) -> Vec<u32> {
    let by_id = |mut units: Vec<u32>| {
        units.sort_by_key(|unit| plan.unit_name(*unit).as_str());
        units
    };
    let mut in_degree = plan.dependency_counts.clone();
    let first = (0_u32..).zip(&in_degree).filter(|(_, in_degree)| **in_degree == 0).map(|(unit, _)| unit);
    let mut ready: VecDeque<u32> = by_id(first.collect()).into();
    let mut order = Vec::with_capacity(plan.units.len());
    while let Some(unit) = ready.pop_front() {
        order.push(unit);
        for successor in by_id(plan.unit_successors(&plan.units[unit as usize]).to_vec()) {
            in_degree[successor as usize] -= 1;
            if in_degree[successor as usize] == 0 {
                ready.push_back(successor);
            }
        }
    }
    order
}
