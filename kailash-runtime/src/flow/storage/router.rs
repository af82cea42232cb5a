//! Finds the links that an item may concern, among siblings whose consumers compare a field with a constant.
//!
//! ```text
//! {press: north} ──> key of `press` ──> the links with that key      an item without a key goes to all
//! ```
//! The consumers still test what they get, so a router only saves work.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use kailash_core::{
    Value,
    expr::{KeyField, Selector},
};

/// Lets routed links carry all items for a while.
#[derive(Clone, Default)]
pub(in crate::flow) struct RoutingSwitch(Arc<AtomicUsize>);

/// Keeps the routing off for as long as it exists.
pub(in crate::flow) struct RoutingPause(RoutingSwitch);

impl RoutingSwitch {
    pub(in crate::flow) fn pause(&self) -> RoutingPause {
        self.0.fetch_add(1, SeqCst);
        RoutingPause(self.clone())
    }

    fn is_paused(&self) -> bool {
        self.0.load(SeqCst) > 0
    }
}

impl Drop for RoutingPause {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, SeqCst);
    }
}

/// The routes of links that carry the same items. They are numbered in the order in which they were added.
pub(in crate::flow) struct Router {
    switch: RoutingSwitch,
    routes: Vec<Route>,
    /// One for each field that is compared, which is usually one in all.
    lookups: Vec<Lookup>,
    /// The routes without a selector.
    open: Vec<usize>,
    /// The number of items so far.
    routed: u64,
}

struct Route {
    selector: Option<Selector>,
    /// The number of items so far, without those that were left out of this route.
    delivered: u64,
}

struct Lookup {
    field: KeyField,
    by_key: HashMap<u64, Vec<usize>>,
    /// The routes that get the next item with the field, whatever its key. Their consumers thus learn that the field
    /// exists, and do not report it as misspelt.
    newcomers: Vec<usize>,
}

impl Router {
    pub(in crate::flow) fn new(switch: &RoutingSwitch) -> Self {
        Self { switch: switch.clone(), routes: Vec::new(), lookups: Vec::new(), open: Vec::new(), routed: 0 }
    }

    /// Adds a route, and returns its number.
    pub(in crate::flow) fn add(&mut self, selector: &Selector) -> usize {
        let route = self.routes.len();
        self.routes.push(Route { selector: None, delivered: self.routed });
        self.open.push(route);
        self.select(route, Some(selector));
        route
    }

    /// Replaces the selector of `route`, and returns the former one. Without a selector, the route gets all items.
    pub(in crate::flow) fn select(&mut self, route: usize, selector: Option<&Selector>) -> Option<Selector> {
        let is_other = |other: &usize| *other != route;
        let former = std::mem::replace(&mut self.routes[route].selector, selector.cloned());
        match &former {
            Some(former) => {
                let lookup = self.lookup_of(&former.field);
                lookup.newcomers.retain(is_other);
                let same_key = lookup.by_key.entry(former.key).or_default();
                same_key.retain(is_other);
                if same_key.is_empty() {
                    lookup.by_key.remove(&former.key);
                }
                self.lookups.retain(|lookup| !lookup.by_key.is_empty());
            }
            None => self.open.retain(is_other),
        }

        match selector {
            Some(selector) => {
                let lookup = self.lookup_of(&selector.field);
                lookup.by_key.entry(selector.key).or_default().push(route);
                lookup.newcomers.push(route);
            }
            None => self.open.push(route),
        }
        former
    }

    fn lookup_of(&mut self, field: &KeyField) -> &mut Lookup {
        let found = self.lookups.iter().position(|lookup| lookup.field == *field);
        let index = found.unwrap_or_else(|| {
            self.lookups.push(Lookup { field: field.clone(), by_key: HashMap::new(), newcomers: Vec::new() });
            self.lookups.len() - 1
        });
        &mut self.lookups[index]
    }

    /// Calls `deliver` once for each route that gets `item`, with the number of items left out of that route so far.
    pub(in crate::flow) fn route(&mut self, item: &Value, mut deliver: impl FnMut(usize, u64)) {
        let earlier = self.routed;
        self.routed += 1;
        let mut deliver = |route: &usize| {
            let delivered = &mut self.routes[*route].delivered;
            deliver(*route, earlier - *delivered);
            *delivered += 1;
        };

        self.open.iter().for_each(&mut deliver);
        for lookup in &mut self.lookups {
            let Some(key) = lookup.field.key_of(item).filter(|_| !self.switch.is_paused()) else {
                lookup.by_key.values().flatten().for_each(&mut deliver);
                continue;
            };

            let concerned = lookup.by_key.get(&key).map(Vec::as_slice).unwrap_or_default();
            concerned.iter().for_each(&mut deliver);
            lookup.newcomers.iter().filter(|route| !concerned.contains(route)).for_each(&mut deliver);
            lookup.newcomers.clear();
        }
    }

    /// Returns the number of items that were left out of `route`.
    pub(in crate::flow) fn left_out(&self, route: usize) -> u64 {
        self.routed - self.routes[route].delivered
    }

    /// Records that `route` will get the items that were left out of it, except for the first `kept`.
    pub(in crate::flow) fn deliver_left_out(&mut self, route: usize, kept: u64) {
        self.routes[route].delivered = self.routed - kept;
    }
}
