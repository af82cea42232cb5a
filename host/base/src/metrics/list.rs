//! The list of a host's metrics, which can fill any number of Prometheus registries.

use std::sync::{Arc, Weak};

use prometheus_client::{
    collector::Collector,
    encoding::DescriptorEncoder,
    registry::{Metric, Registry, Unit},
};

type Registration = Box<dyn Fn(&mut Registry) + Send + Sync>;

/// Metrics and collectors. A [`Registry`] cannot replace it, because it cannot become a part of another.
#[derive(Default)]
pub struct MetricList(Vec<Registration>);

impl MetricList {
    /// Adds a counter, a gauge or a histogram whose clones share their values.
    pub fn register(&mut self, name: &'static str, help: &'static str, metric: impl Metric + Clone) {
        self.0.push(Box::new(move |target| target.register(name, help, metric.clone())));
    }

    /// Like [`MetricList::register`], with a `unit` that is appended to the name.
    pub fn register_with_unit(
        &mut self,
        name: &'static str,
        help: &'static str,
        unit: Unit,
        metric: impl Metric + Clone,
    ) {
        self.0.push(Box::new(move |target| {
            // `Unit` is not `Clone`.
            let unit = Unit::Other(unit.as_str().to_owned());
            target.register_with_unit(name, help, unit, metric.clone());
        }));
    }

    pub(super) fn register_collector(&mut self, collector: Arc<dyn Collector>) {
        self.0.push(Box::new(move |target| {
            target.register_collector(Box::new(WeakCollector(Arc::downgrade(&collector))));
        }));
    }

    pub(super) fn fill(&self, target: &mut Registry) {
        for register in &self.0 {
            register(target);
        }
    }
}

/// Collectors hold the services that they read. The registry of a program must not keep those, and their files, open.
#[derive(Debug)]
struct WeakCollector(Weak<dyn Collector>);

impl Collector for WeakCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        match self.0.upgrade() {
            Some(collector) => collector.encode(encoder),
            None => Ok(()),
        }
    }
}
