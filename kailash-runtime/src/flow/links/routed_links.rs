//! The sending end of sibling links in memory, each of which gets only the items that may concern its consumer.

use std::sync::{Arc, Mutex};

use kailash_core::{Result, expr::Selector, locks::MutexExt, node::Item};

use super::memory_link::{LinkProducer, MemoryLink};
use crate::flow::storage::router::Router;

/// The sending end of one link in memory, or of routed siblings.
pub(in crate::flow) enum LinkSender {
    Single(LinkProducer),
    Routed(RoutedProducer),
}

impl LinkSender {
    /// Whether a full link blocks the producer.
    pub(in crate::flow) fn is_blocking(&self) -> bool {
        match self {
            Self::Single(link) => link.is_blocking(),
            Self::Routed(siblings) => siblings.links.iter().any(LinkProducer::is_blocking),
        }
    }

    /// As [`LinkProducer::send`].
    pub(in crate::flow) async fn send(&self, items: Vec<Item>) -> Result<()> {
        match self {
            Self::Single(link) => link.send(items).await,
            Self::Routed(siblings) => siblings.send(items).await,
        }
    }
}

/// A link, with the selector of its consumer.
pub(in crate::flow) type RoutedLink = (Arc<MemoryLink>, Selector);

/// The sending ends of routed links. The replicas of a producer share the router.
pub(in crate::flow) struct RoutedProducer {
    router: Arc<Mutex<Router>>,
    /// By the numbers of their routes.
    links: Vec<LinkProducer>,
}

impl RoutedProducer {
    /// Creates one sending end of `links` for each of the `replicas` of their producer.
    pub(in crate::flow) fn for_replicas(replicas: usize, router: Router, links: &[RoutedLink]) -> Vec<Self> {
        let router = Arc::new(Mutex::new(router));
        for (link, selector) in links {
            let route = router.locked().add(selector);
            link.set_route(&router, route);
        }

        let for_replica = |_| {
            let links = links.iter().map(|(link, _)| LinkProducer::new(link)).collect();
            Self { router: Arc::clone(&router), links }
        };
        (0..replicas).map(for_replica).collect()
    }

    /// Fills all links at once, and only then waits for those that are over their capacity. No routed item is thus on its
    /// way to a link when its consumer changes the selector.
    async fn send(&self, items: Vec<Item>) -> Result<()> {
        let mut overfull = Vec::new();
        {
            let mut router = self.router.locked();
            for item in &items {
                router.route(&item.value, |route, _| {
                    if !self.links[route].push(item.clone()) {
                        overfull.push(route);
                    }
                });
            }
        }

        for route in overfull {
            self.links[route].wait_until_within_capacity().await?;
        }
        Ok(())
    }
}
