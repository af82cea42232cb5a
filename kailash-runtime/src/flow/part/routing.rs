//! Decides which links of a part are routed: siblings whose consumers begin by comparing a field with a constant.

use std::collections::HashMap;

use kailash_core::{Path, expr::Selector, workflow::Qos};

use crate::{flow::nodes::scope::FlowScope, plan::FlowLink};

/// What routed links have in common.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Siblings {
    pub(super) from: usize,
    pub(super) output: usize,
    pub(super) path: Option<Path>,
    qos: Qos,
}

impl Siblings {
    pub(super) fn of(link: &FlowLink) -> Self {
        Self { from: link.from, output: link.output, path: link.path.clone(), qos: link.link.qos }
    }
}

/// Returns the selector by which each link of the plan is routed, if it is.
pub(super) fn selectors_of_links(flow: &FlowScope) -> Vec<Option<Selector>> {
    let links = &flow.plan.links;
    let mut selectors: Vec<_> = links.iter().map(|link| selector_of(flow, link)).collect();

    let mut counts: HashMap<Siblings, usize> = HashMap::new();
    for (link, _) in links.iter().zip(&selectors).filter(|(_, selector)| selector.is_some()) {
        *counts.entry(Siblings::of(link)).or_default() += 1;
    }
    // For one link, the lookup would only repeat the test of its consumer.
    for (link, selector) in links.iter().zip(&mut selectors) {
        selector.take_if(|_| counts[&Siblings::of(link)] == 1);
    }
    selectors
}

fn selector_of(flow: &FlowScope, link: &FlowLink) -> Option<Selector> {
    let consumer = &flow.plan.members[link.to];
    let is_local = flow.is_local[link.from] && flow.is_local[link.to];
    // A replay decides by itself which items pass a link. A node with `distinct` counts duplicates among all items.
    let needs_all_items = flow.purpose.replay().is_some() || consumer.flow.distinct.is_some();
    let has_plain_inbox = consumer.replicas == 1 && consumer.cycle.is_none();
    if is_local && has_plain_inbox && !needs_all_items { consumer.selector() } else { None }
}
