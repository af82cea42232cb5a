//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[deprecated(since = "0.2.0", note = "renamed to `anomaly`")]
    pub use crate::anomaly as detect;
    #[deprecated(since = "0.2.0", note = "renamed to `resources`")]
    pub use crate::resources as allocate;
    #[deprecated(since = "0.2.0", note = "renamed to `warming`")]
    pub use crate::warming as warm;
}

#[doc(hidden)]
pub(crate) mod anomaly {
    #[deprecated(since = "0.2.0", note = "renamed to `DetectorQuality`")]
    pub use crate::anomaly::DetectorQuality as Grade;
}

#[doc(hidden)]
pub(crate) mod monitor {
    #[deprecated(since = "0.2.0", note = "renamed to `RecentValues`")]
    pub type Lately = crate::monitor::RecentValues;
}

#[doc(hidden)]
pub(crate) mod monitor_alerts {
    #[deprecated(since = "0.2.0", note = "renamed to `AlertFilter`")]
    pub use crate::monitor::alerts::AlertFilter as Asked;
    #[deprecated(since = "0.2.0", note = "renamed to `AlertStore`")]
    pub type Book = crate::monitor::alerts::AlertStore;
    #[deprecated(since = "0.2.0", note = "renamed to `AlertResolution`")]
    pub type Resolved = crate::monitor::alerts::AlertResolution;
}

#[doc(hidden)]
pub(crate) mod monitor_analytics {
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_POINTS`")]
    pub use crate::monitor::analytics::MAX_POINTS as MOST_POINTS;
}

#[doc(hidden)]
pub(crate) mod monitor_health {
    #[deprecated(since = "0.2.0", note = "renamed to `HealthTracker`")]
    pub type Machine = crate::monitor::health::HealthTracker;
}

#[doc(hidden)]
pub(crate) mod monitor_journal {
    #[deprecated(since = "0.2.0", note = "renamed to `JournalStorage`")]
    pub type Kept = crate::monitor::journal::JournalStorage;
    #[deprecated(since = "0.2.0", note = "renamed to `ReplayError`")]
    pub type NotRead = crate::monitor::journal::ReplayError;
    #[deprecated(since = "0.2.0", note = "renamed to `RestoredMonitor`")]
    pub type Opened = crate::monitor::journal::RestoredMonitor;
}

#[doc(hidden)]
pub(crate) mod monitor_series {
    #[deprecated(since = "0.2.0", note = "renamed to `RecordError`")]
    pub use crate::monitor::series::RecordError as Refused;
}

#[doc(hidden)]
pub(crate) mod resources_scaling {
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_INTERPOLATION_SECONDS`")]
    pub use crate::resources::scaling::MAX_INTERPOLATION_SECONDS as JOINED_SECONDS;
}

#[doc(hidden)]
pub(crate) mod warming {
    #[deprecated(since = "0.2.0", note = "renamed to `AutoWarmSettings`")]
    pub type Auto = crate::warming::AutoWarmSettings;
    #[deprecated(since = "0.2.0", note = "renamed to `UseForecast`")]
    pub type Forecast = crate::warming::UseForecast;
    #[deprecated(since = "0.2.0", note = "renamed to `WarmOutcome`")]
    pub type Tended = crate::warming::WarmOutcome;
    #[deprecated(since = "0.2.0", note = "renamed to `WarmReport`")]
    pub type Warmed = crate::warming::WarmReport;
    #[cfg(feature = "learn-prior")]
    #[deprecated(since = "0.2.0", note = "renamed to `UsageTrace`")]
    pub type Watched = crate::warming::UsageTrace;
}

#[doc(hidden)]
pub(crate) mod warming_predict {
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_EDGES`")]
    pub use crate::warming::predict::MAX_EDGES as EDGES;
    #[deprecated(since = "0.2.0", note = "renamed to `GeoPoint`")]
    pub type Place = crate::warming::predict::GeoPoint;
    #[deprecated(since = "0.2.0", note = "renamed to `PredictionQuery`")]
    pub use crate::warming::predict::PredictionQuery as Question;
}

#[doc(hidden)]
impl crate::monitor::Monitor {
    #[deprecated(since = "0.2.0", note = "renamed to `alert_store`")]
    pub fn book(&self) -> &crate::monitor::alerts::AlertStore {
        self.alert_store()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `alert_store_mut`")]
    pub fn book_mut(&mut self) -> &mut crate::monitor::alerts::AlertStore {
        self.alert_store_mut()
    }
}

#[doc(hidden)]
impl crate::monitor::Monitoring {
    #[deprecated(since = "0.2.0", note = "renamed to `unwatch`")]
    pub fn rest(&self, edge: Option<&str>) -> bool {
        self.unwatch(edge)
    }
}

#[doc(hidden)]
impl crate::resources::Allocation {
    #[deprecated(since = "0.2.0", note = "renamed to `start_routine`")]
    pub fn repeat(
        &self,
        routine: crate::resources::Routine,
        interval: std::time::Duration,
        task: impl Fn(&Self) -> kailash_core::Value + Send + 'static,
    ) -> kailash_core::Result<()> {
        self.start_routine(routine, interval, task)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `stop_routine`")]
    pub fn rest(&self, routine: crate::resources::Routine) -> Option<kailash_core::Value> {
        self.stop_routine(routine)
    }
}

#[doc(hidden)]
impl crate::resources::scaling::Forecaster {
    #[deprecated(since = "0.2.0", note = "renamed to `mean_demand`")]
    pub fn usual(&self) -> f64 {
        self.mean_demand()
    }
}

#[doc(hidden)]
impl<K: Eq + std::hash::Hash + Clone> crate::warming::Policy<K> {
    #[deprecated(since = "0.2.0", note = "renamed to `record_use`")]
    pub fn used(&mut self, key: &K, at: i64, count: u64) -> crate::warming::Decision {
        self.record_use(key, at, count)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `set_size`")]
    pub fn weigh(&mut self, key: &K, bytes: u64) -> bool {
        self.set_size(key, bytes)
    }
}

#[doc(hidden)]
impl crate::warming::Warming {
    #[deprecated(since = "0.2.0", note = "renamed to `record_duration`")]
    pub fn took(&self, edge_node: &str, at: i64, seconds: f64) {
        self.record_duration(edge_node, at, seconds);
    }
}

#[doc(hidden)]
impl crate::warming::predict::Predictor {
    #[deprecated(since = "0.2.0", note = "renamed to `is_valid`")]
    pub fn is_sound(&self) -> bool {
        self.is_valid()
    }
}
