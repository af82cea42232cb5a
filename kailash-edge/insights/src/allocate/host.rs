//! The resources of a host, as everything in it reaches them: what one workflow records, the next one sees.
//!
//! ```text
//! nodes ──> Allocation ─┬─> Analyzer ──────┐
//!               ^       ├─> Scaler ────────┼──save──> a file for each in a folder
//!            routines   └─> CostOptimizer ─┘
//! ```

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kailash_core::{
    Error, Result, Value,
    exec::{Clock, SystemClock},
};

use super::{
    analysis::{Analyzer, AnalyzerSettings, SavedAnalyzer},
    cost::{CostOptimizer, OptimizerSettings, PriceTable, SavedCosts},
    routine::{Repeated, Routine},
    scaling::{SavedScaler, Scaler, ScalerSettings},
};
use crate::{kept, monitor::journal::MIN_VALID_CLOCK};

const ANALYZER: &str = "analyzer";
const SCALER: &str = "scaler";
const COSTS: &str = "costs";

/// How long a resource is followed that nobody records any more, in microseconds: nothing older helps a forecast.
const IDLE: i64 = 4 * 86_400 * 1_000_000;

/// A handle to analyzer, scaler and cost optimizer of a host.
#[derive(Clone)]
pub struct Allocation(Arc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    /// What is added to the clock while that is not set, in microseconds: else all that was learnt would seem to lie ahead, and
    /// be forgotten.
    ahead: i64,
    analyzer: Mutex<Analyzer>,
    scaler: Mutex<Scaler>,
    costs: Mutex<CostOptimizer>,
    /// Where they are written down, if they are; one save at a time.
    folder: Mutex<Option<PathBuf>>,
    /// By the numbers of the routines.
    routines: Mutex<[Option<Repeated>; 3]>,
}

impl Allocation {
    /// One that forgets everything with the process, with the example's prices.
    ///
    /// # Errors
    /// None at present.
    pub fn temporary() -> Result<Self> {
        Self::temporary_with_prices(PriceTable::open(None)?)
    }

    /// [`Allocation::temporary`] with these prices.
    ///
    /// # Errors
    /// None at present.
    pub fn temporary_with_prices(prices: PriceTable) -> Result<Self> {
        let analyzer = Analyzer::new(AnalyzerSettings::default())?;
        let scaler = Scaler::new(ScalerSettings::default())?;
        let costs = CostOptimizer::new(OptimizerSettings::default(), prices)?;
        Ok(Self::new(analyzer, scaler, costs, None, Arc::new(SystemClock::default())))
    }

    /// One that goes on with what was saved in `folder`, which is made if it is missing. What is damaged there is put aside,
    /// told, and begun anew. `prices` is a price table in TOML; without it the example's count. Blocks.
    ///
    /// # Errors
    /// A folder that cannot be used, a price table that cannot be read.
    pub fn open(folder: &Path, prices: Option<&Path>) -> Result<Self> {
        Self::with_prices(folder, PriceTable::open(prices)?)
    }

    /// [`Allocation::open`] with a price table that was read already. Blocks.
    ///
    /// # Errors
    /// A folder that cannot be used.
    pub fn with_prices(folder: &Path, prices: PriceTable) -> Result<Self> {
        Self::open_at(folder, prices, Arc::new(SystemClock::default()))
    }

    fn open_at(folder: &Path, prices: PriceTable, clock: Arc<dyn Clock>) -> Result<Self> {
        fs::create_dir_all(folder).map_err(|error| Error::io(folder, error))?;
        let analyzer =
            kept::read(folder, ANALYZER, |(settings, saved): (AnalyzerSettings, SavedAnalyzer)| {
                Analyzer::restore(settings, saved)
            })?;
        let scaler = kept::read(folder, SCALER, |(settings, saved): (ScalerSettings, SavedScaler)| {
            Scaler::restore(settings, saved)
        })?;
        let costs = kept::read(folder, COSTS, |(settings, saved): (OptimizerSettings, SavedCosts)| {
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
        let ahead = newest.map_or(0, |newest| newest.saturating_sub(clock.now().unix_micros()).max(0));
        Self(Arc::new(Inner {
            clock,
            ahead,
            analyzer: Mutex::new(analyzer),
            scaler: Mutex::new(scaler),
            costs: Mutex::new(costs),
            folder: Mutex::new(folder),
            routines: Mutex::default(),
        }))
    }

    /// Asks or tells the analyzer something, with the time that it is now. Others wait for it meanwhile.
    pub fn analyzer<T>(&self, work: impl FnOnce(&mut Analyzer, i64) -> T) -> T {
        let mut analyzer = lock(&self.0.analyzer);
        work(&mut analyzer, self.now())
    }

    /// Asks or tells the scaler something, with the time that it is now. Others wait for it meanwhile.
    pub fn scaler<T>(&self, work: impl FnOnce(&mut Scaler, i64) -> T) -> T {
        let mut scaler = lock(&self.0.scaler);
        work(&mut scaler, self.now())
    }

    /// Asks or tells the cost optimizer something, with the time that it is now. Others wait for it meanwhile.
    pub fn costs<T>(&self, work: impl FnOnce(&mut CostOptimizer, i64) -> T) -> T {
        let mut costs = lock(&self.0.costs);
        work(&mut costs, self.now())
    }

    /// The time, in microseconds since the epoch. While the clock is not set, it goes on from the newest record.
    #[must_use]
    pub fn now(&self) -> i64 {
        let now = self.0.clock.now().unix_micros();
        if now < MIN_VALID_CLOCK { now.saturating_add(self.0.ahead) } else { now }
    }

    /// Has the host do `work` now and then every `every`, until somebody says [`rest`](Self::rest) or nobody holds a handle
    /// any more. The same routine ends if it was under way. Blocks until it has.
    ///
    /// # Errors
    /// Kind `Unavailable` if there can be no thread for it.
    pub fn repeat(
        &self,
        routine: Routine,
        every: Duration,
        work: impl Fn(&Self) -> Value + Send + 'static,
    ) -> Result<()> {
        let inner = Arc::downgrade(&self.0);
        let repeated =
            Repeated::start(routine, every, move || inner.upgrade().map(|inner| work(&Self(inner))))?;
        let before = lock(&self.0.routines)[routine as usize].replace(repeated);
        if let Some(before) = before {
            before.stop();
        }
        Ok(())
    }

    /// What came out of a routine last, if it is under way and was done once.
    #[must_use]
    pub fn latest(&self, routine: Routine) -> Option<Value> {
        lock(&self.0.routines)[routine as usize].as_ref().and_then(Repeated::latest)
    }

    /// Ends a routine, after what it does now. Returns what came out of it last. Blocks.
    pub fn rest(&self, routine: Routine) -> Option<Value> {
        let repeated = lock(&self.0.routines)[routine as usize].take();
        repeated.and_then(Repeated::stop)
    }

    /// Forgets resources that nobody records any more, and writes the rest down, if this one does so. Blocks.
    ///
    /// # Errors
    /// Failing storage; what was written before stays.
    pub fn save(&self) -> Result<()> {
        self.analyzer(|analyzer, now| {
            let window = i64::from(analyzer.settings().history_window) * 1_000_000;
            analyzer.forget_idle(now.saturating_sub(window));
        });
        self.scaler(|scaler, now| scaler.forget_idle(now.saturating_sub(IDLE)));
        self.costs(CostOptimizer::forget_old);
        let folder = lock(&self.0.folder);
        let Some(folder) = &*folder else { return Ok(()) };
        kept::write(folder, ANALYZER, &self.analyzer(|known, _| (known.settings().clone(), known.save())))?;
        kept::write(folder, SCALER, &self.scaler(|known, _| (known.settings().clone(), known.save())))?;
        kept::write(folder, COSTS, &self.costs(|known, _| (known.settings().clone(), known.save())))
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::ManualClock;

    use super::*;
    use crate::allocate::{ResourceKey, analysis::Amounts, scaling::ScalingError};

    fn key() -> ResourceKey {
        ResourceKey::new("berlin", "cpu").unwrap()
    }

    /// How many resources the analyzer knows, and whether the scaler knows one.
    fn known(allocation: &Allocation) -> (usize, bool) {
        let resources =
            allocation.analyzer(|analyzer, now| analyzer.analyze(now, 60).analysis_summary.resources);
        (resources, allocation.scaler(|scaler, _| scaler.forecast(&key(), 5).is_ok()))
    }

    fn recorded(folder: &Path) -> Allocation {
        let allocation = Allocation::open(folder, None).unwrap();
        let amounts = Amounts { used: 3.0, available: 1.0, total: 4.0, requested: 0.0 };
        allocation.analyzer(|analyzer, now| analyzer.record_metric(&key(), now, amounts)).unwrap();
        allocation.scaler(|scaler, now| scaler.record_usage(&key(), now, 3.0, 4.0)).unwrap();
        allocation.save().unwrap();
        allocation
    }

    #[test]
    fn what_was_recorded_is_known_after_the_process_too() {
        let folder = tempfile::tempdir().unwrap();
        let allocation = recorded(folder.path());
        let settings = AnalyzerSettings { history_window: 7200, ..AnalyzerSettings::default() };
        allocation.analyzer(|analyzer, _| analyzer.set_settings(settings.clone())).unwrap();
        allocation.save().unwrap();
        drop(allocation);
        let again = Allocation::open(folder.path(), None).unwrap();
        assert_eq!(known(&again), (1, true));
        assert_eq!(again.analyzer(|analyzer, _| analyzer.settings().clone()), settings);
    }

    #[test]
    fn a_machine_that_wakes_up_in_1970_forgets_nothing() {
        let folder = tempfile::tempdir().unwrap();
        drop(recorded(folder.path()));
        let again = Allocation::open_at(
            folder.path(),
            PriceTable::open(None).unwrap(),
            Arc::new(ManualClock::default()),
        )
        .unwrap();
        for _ in 0..20 {
            again.scaler(|scaler, now| scaler.record_usage(&key(), now, 3.0, 4.0)).unwrap();
        }
        again.save().unwrap();
        assert_eq!(known(&again), (1, true));
    }

    #[test]
    fn one_damaged_file_takes_nothing_else_along() {
        let folder = tempfile::tempdir().unwrap();
        drop(recorded(folder.path()));
        fs::write(folder.path().join(SCALER), "no state").unwrap();
        let again = Allocation::open(folder.path(), None).unwrap();
        assert_eq!(known(&again), (1, false));
        assert!(folder.path().join("scaler.damaged").exists());
    }

    #[test]
    fn a_price_table_that_makes_no_sense_is_refused_with_its_place() {
        let folder = tempfile::tempdir().unwrap();
        let prices = folder.path().join("prices.toml");
        fs::write(&prices, "version = 1").unwrap();
        let error = Allocation::open(folder.path(), Some(&prices)).err().unwrap();
        assert_eq!((error.code(), error.place()), ("resources.prices", prices.to_str()));
    }

    #[test]
    fn a_routine_goes_on_until_it_is_stopped() {
        let allocation = Allocation::temporary().unwrap();
        let again = |allocation: &Allocation| {
            allocation.scaler(|scaler, now| match scaler.record_usage(&key(), now, 1.0, 2.0) {
                Ok(_) | Err(ScalingError::Astray) => Value::from(now),
                Err(error) => panic!("{error}"),
            })
        };
        allocation.repeat(Routine::Scaling, Duration::from_millis(1), again).unwrap();
        let first = loop {
            match allocation.latest(Routine::Scaling) {
                Some(first) => break first,
                None => std::thread::yield_now(),
            }
        };
        while allocation.latest(Routine::Scaling).as_ref() == Some(&first) {
            std::thread::yield_now();
        }
        assert!(allocation.rest(Routine::Scaling).is_some());
        assert_eq!((allocation.rest(Routine::Scaling), allocation.latest(Routine::Scaling)), (None, None));
        assert!(known(&allocation).1);
    }
}
