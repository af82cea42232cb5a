//! The `Allocation` handle, through which all workflows of a host share one analyzer, scaler and cost optimizer.
//!
//! ```text
//! nodes ──> Allocation ─┬─> Analyzer ──────┐
//!                ^       ├─> Scaler ────────┼──save──> one state file each
//!            routines   └─> CostOptimizer ─┘
//! ```

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Result, SyncBox, Value,
    exec::{Clock, SystemClock},
    locks::MutexExt,
    log::create_private_folder,
};

use super::{
    analysis::{Analyzer, AnalyzerSettings, SavedAnalyzer},
    cost::{CostOptimizer, OptimizerSettings, PriceTable, SavedCosts},
    routine::{Routine, RoutineThread},
    scaling::{SavedScaler, Scaler, ScalerSettings},
};
use crate::{monitor::journal::MIN_VALID_CLOCK, state_file};

const ANALYZER_FILE: &str = "analyzer";
const SCALER_FILE: &str = "scaler";
const COSTS_FILE: &str = "costs";

/// How long the scaler retains a resource without new records, in microseconds. Older data does not improve a forecast.
const IDLE_TIMEOUT_MICROS: i64 = 4 * 86_400 * 1_000_000;

/// A handle to the analyzer, scaler and cost optimizer of a host.
#[derive(Clone)]
pub struct Allocation(Arc<SyncBox<Inner>>);

struct Inner {
    clock: Arc<dyn Clock>,
    /// The offset added to the clock while it is not set, in microseconds. Without it, all history would appear to be
    /// in the future and would be discarded.
    clock_offset: i64,
    analyzer: Mutex<Analyzer>,
    scaler: Mutex<Scaler>,
    costs: Mutex<CostOptimizer>,
    /// The folder of the state files, if the state is persistent. The lock serializes saves.
    folder: Mutex<Option<PathBuf>>,
    /// The running routines, indexed by [`Routine`].
    routines: Mutex<[Option<RoutineThread>; 3]>,
}

impl Allocation {
    /// Creates an in-memory instance with the example price table.
    ///
    /// # Errors
    /// None at present.
    pub fn temporary() -> Result<Self> {
        Self::temporary_with_prices(PriceTable::open(None)?)
    }

    /// Like [`Allocation::temporary`], with the price table `prices`.
    ///
    /// # Errors
    /// None at present.
    pub fn temporary_with_prices(prices: PriceTable) -> Result<Self> {
        let analyzer = Analyzer::new(AnalyzerSettings::default())?;
        let scaler = Scaler::new(ScalerSettings::default())?;
        let costs = CostOptimizer::new(OptimizerSettings::default(), prices)?;
        Ok(Self::new(analyzer, scaler, costs, None, Arc::new(SystemClock::default())))
    }

    /// Opens the state saved in `folder`, and creates the folder if it is missing. A damaged file is renamed to
    /// `*.damaged` and logged, and its component starts empty. `prices` is the path of a TOML price table; the default
    /// is the example table. Blocks.
    ///
    /// # Errors
    /// The folder is not usable, or the price table cannot be read.
    pub fn open(folder: &Path, prices: Option<&Path>) -> Result<Self> {
        Self::with_prices(folder, PriceTable::open(prices)?)
    }

    /// Like [`Allocation::open`], with a price table that is already loaded. Blocks.
    ///
    /// # Errors
    /// The folder is not usable.
    pub fn with_prices(folder: &Path, prices: PriceTable) -> Result<Self> {
        Self::open_at(folder, prices, Arc::new(SystemClock::default()))
    }

    fn open_at(folder: &Path, prices: PriceTable, clock: Arc<dyn Clock>) -> Result<Self> {
        create_private_folder(folder).map_err(|error| Error::io(folder, error))?;
        let analyzer = state_file::read(
            folder,
            ANALYZER_FILE,
            |(settings, saved): (AnalyzerSettings, SavedAnalyzer)| Analyzer::restore(settings, saved),
        )?;
        let scaler =
            state_file::read(folder, SCALER_FILE, |(settings, saved): (ScalerSettings, SavedScaler)| {
                Scaler::restore(settings, saved)
            })?;
        let costs =
            state_file::read(folder, COSTS_FILE, |(settings, saved): (OptimizerSettings, SavedCosts)| {
                CostOptimizer::restore(settings, prices.clone(), saved)
            })?;
        let analyzer = analyzer.map_or_else(|| Analyzer::new(AnalyzerSettings::default()), Ok)?;
        let scaler = scaler.map_or_else(|| Scaler::new(ScalerSettings::default()), Ok)?;
        let costs = costs.map_or_else(|| CostOptimizer::new(OptimizerSettings::default(), prices), Ok)?;
        Ok(Self::new(analyzer, scaler, costs, Some(folder.to_owned()), clock))
    }

    fn new(
        analyzer: Analyzer,
        scaler: Scaler,
        costs: CostOptimizer,
        folder: Option<PathBuf>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let newest = scaler.keys().filter_map(|key| scaler.recorded_at(key)).max();
        let clock_offset = newest.map_or(0, |newest| newest.saturating_sub(clock.now().unix_micros()).max(0));
        Self(Arc::new(SyncBox::new(Inner {
            clock,
            clock_offset,
            analyzer: Mutex::new(analyzer),
            scaler: Mutex::new(scaler),
            costs: Mutex::new(costs),
            folder: Mutex::new(folder),
            routines: Mutex::default(),
        })))
    }

    /// Locks the analyzer and calls `operation` with it and the current time.
    pub fn analyzer<T>(&self, operation: impl FnOnce(&mut Analyzer, i64) -> T) -> T {
        let mut analyzer = self.0.analyzer.locked();
        operation(&mut analyzer, self.now())
    }

    /// Locks the scaler and calls `operation` with it and the current time.
    pub fn scaler<T>(&self, operation: impl FnOnce(&mut Scaler, i64) -> T) -> T {
        let mut scaler = self.0.scaler.locked();
        operation(&mut scaler, self.now())
    }

    /// Locks the cost optimizer and calls `operation` with it and the current time.
    pub fn costs<T>(&self, operation: impl FnOnce(&mut CostOptimizer, i64) -> T) -> T {
        let mut costs = self.0.costs.locked();
        operation(&mut costs, self.now())
    }

    /// Returns the time in microseconds since the epoch. While the clock is not set, the time continues from the newest
    /// record.
    #[must_use]
    pub fn now(&self) -> i64 {
        let now = self.0.clock.now().unix_micros();
        if now < MIN_VALID_CLOCK { now.saturating_add(self.0.clock_offset) } else { now }
    }

    /// Runs `task` now and then once per `interval`, until [`Self::stop_routine`] is called or the last handle is
    /// dropped. If the same routine is already running, stops it and blocks until it has ended.
    ///
    /// # Errors
    /// Kind `Unavailable` if the thread cannot be spawned.
    pub fn start_routine(
        &self,
        routine: Routine,
        interval: Duration,
        task: impl Fn(&Self) -> Value + Send + 'static,
    ) -> Result<()> {
        let inner = Arc::downgrade(&self.0);
        let thread =
            RoutineThread::spawn(routine, interval, move || inner.upgrade().map(|inner| task(&Self(inner))))?;
        let previous = self.0.routines.locked()[routine as usize].replace(thread);
        if let Some(previous) = previous {
            previous.stop();
        }
        Ok(())
    }

    /// Returns the latest result of a routine, if it is running and has completed an iteration.
    #[must_use]
    pub fn latest(&self, routine: Routine) -> Option<Value> {
        self.0.routines.locked()[routine as usize].as_ref().and_then(RoutineThread::latest)
    }

    /// Stops a routine after its current iteration and returns its latest result. Blocks.
    pub fn stop_routine(&self, routine: Routine) -> Option<Value> {
        let thread = self.0.routines.locked()[routine as usize].take();
        thread.and_then(RoutineThread::stop)
    }

    /// Evicts resources without recent records, then saves the state if this instance is persistent. Blocks.
    ///
    /// # Errors
    /// A storage failure. The previous state files stay intact.
    pub fn save(&self) -> Result<()> {
        self.analyzer(|analyzer, now| {
            let window = i64::from(analyzer.settings().history_window) * 1_000_000;
            analyzer.forget_idle(now.saturating_sub(window));
        });
        self.scaler(|scaler, now| scaler.forget_idle(now.saturating_sub(IDLE_TIMEOUT_MICROS)));
        self.costs(CostOptimizer::forget_old);
        let folder = self.0.folder.locked();
        let Some(folder) = &*folder else { return Ok(()) };
        state_file::write(
            folder,
            ANALYZER_FILE,
            &self.analyzer(|analyzer, _| (analyzer.settings().clone(), analyzer.save())),
        )?;
        state_file::write(
            folder,
            SCALER_FILE,
            &self.scaler(|scaler, _| (scaler.settings().clone(), scaler.save())),
        )?;
        state_file::write(
            folder,
            COSTS_FILE,
            &self.costs(|costs, _| (costs.settings().clone(), costs.save())),
        )
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::ManualClock;

    use super::*;
    use crate::resources::{ResourceKey, analysis::Amounts, scaling::ScalingError};

    fn key() -> ResourceKey {
        ResourceKey::new("berlin", "cpu").unwrap()
    }

    /// Returns the number of resources in the analyzer, and whether the scaler tracks the test resource.
    fn tracked(allocation: &Allocation) -> (usize, bool) {
        let resources =
            allocation.analyzer(|analyzer, now| analyzer.analyze(now, 60).analysis_summary.resources);
        (resources, allocation.scaler(|scaler, _| scaler.forecast(&key(), 5).is_ok()))
    }

    fn open_with_records(folder: &Path) -> Allocation {
        let allocation = Allocation::open(folder, None).unwrap();
        let amounts = Amounts { used: 3.0, available: 1.0, total: 4.0, requested: 0.0 };
        allocation.analyzer(|analyzer, now| analyzer.record_metric(&key(), now, amounts)).unwrap();
        allocation.scaler(|scaler, now| scaler.record_usage(&key(), now, 3.0, 4.0)).unwrap();
        allocation.save().unwrap();
        allocation
    }

    #[test]
    fn records_and_settings_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let allocation = open_with_records(folder.path());
        let settings = AnalyzerSettings { history_window: 7200, ..AnalyzerSettings::default() };
        allocation.analyzer(|analyzer, _| analyzer.set_settings(settings.clone())).unwrap();
        allocation.save().unwrap();
        drop(allocation);
        let reopened = Allocation::open(folder.path(), None).unwrap();
        assert_eq!(tracked(&reopened), (1, true));
        assert_eq!(reopened.analyzer(|analyzer, _| analyzer.settings().clone()), settings);
    }

    #[test]
    fn records_survive_a_restart_with_the_clock_at_1970() {
        let folder = tempfile::tempdir().unwrap();
        drop(open_with_records(folder.path()));
        let reopened = Allocation::open_at(
            folder.path(),
            PriceTable::open(None).unwrap(),
            Arc::new(ManualClock::default()),
        )
        .unwrap();
        for _ in 0..20 {
            reopened.scaler(|scaler, now| scaler.record_usage(&key(), now, 3.0, 4.0)).unwrap();
        }
        reopened.save().unwrap();
        assert_eq!(tracked(&reopened), (1, true));
    }

    #[test]
    fn damaged_file_does_not_affect_other_components() {
        let folder = tempfile::tempdir().unwrap();
        drop(open_with_records(folder.path()));
        std::fs::write(folder.path().join(SCALER_FILE), "no state").unwrap();
        let reopened = Allocation::open(folder.path(), None).unwrap();
        assert_eq!(tracked(&reopened), (1, false));
        assert!(folder.path().join("scaler.damaged").exists());
    }

    #[test]
    fn invalid_price_table_is_rejected_with_its_path() {
        let folder = tempfile::tempdir().unwrap();
        let prices = folder.path().join("prices.toml");
        std::fs::write(&prices, "version = 1").unwrap();
        let error = Allocation::open(folder.path(), Some(&prices)).err().unwrap();
        assert_eq!((error.code(), error.place()), ("resources.prices", prices.to_str()));
    }

    #[test]
    fn routine_repeats_until_stopped() {
        let allocation = Allocation::temporary().unwrap();
        let task = |allocation: &Allocation| {
            allocation.scaler(|scaler, now| match scaler.record_usage(&key(), now, 1.0, 2.0) {
                Ok(_) | Err(ScalingError::Astray) => Value::from(now),
                Err(error) => panic!("{error}"),
            })
        };
        allocation.start_routine(Routine::Scaling, Duration::from_millis(1), task).unwrap();
        let first = loop {
            match allocation.latest(Routine::Scaling) {
                Some(first) => break first,
                None => std::thread::yield_now(),
            }
        };
        while allocation.latest(Routine::Scaling).as_ref() == Some(&first) {
            std::thread::yield_now();
        }
        assert!(allocation.stop_routine(Routine::Scaling).is_some());
        assert_eq!(
            (allocation.stop_routine(Routine::Scaling), allocation.latest(Routine::Scaling)),
            (None, None)
        );
        assert!(tracked(&allocation).1);
    }
}
