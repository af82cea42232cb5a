//! [`Schedules`]: lists all schedules of a host, and changes the stored ones.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, SyncBox, Text, Workflow, exec::Timestamp,
};
use kailash_edge::desired::{DesiredState, RecordKey, is_stale_write};
use kailash_host_base::{
    caller_params::{self, InputRights},
    config::{Config, MissedPolicy},
    keys::{Key, KeyRates, Keys, Scope},
    metrics::Metrics,
    service::{HostPurpose, HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_runs::workflows::check_name;
use prometheus_client::metrics::{counter::Counter, family::Family};

use super::{
    configured::{ConfigEntry, ScheduleLabel, run_configured},
    driver::RecordDriver,
    machine::{ScheduleFailure, ScheduleProgress, ScheduleRule, invalid},
    record::{KIND, ScheduleDefinition, ScheduleOwner, ScheduleRecord},
    scheduler::{Scheduler, allows_target},
    store::{ScheduleStore, unknown},
};

const MAX_SCHEDULES: usize = 1000;
/// The limit for a key without the scope `manage`.
const MAX_SCHEDULES_PER_KEY: usize = 100;

/// The schedules of a host: those of its config, and the stored ones.
#[derive(Clone)]
pub struct Schedules(pub(super) Arc<SyncBox<SchedulesShared>>);

pub(super) struct SchedulesShared {
    pub(super) scheduler: Arc<Scheduler>,
    store: Arc<ScheduleStore>,
    configured: Arc<[ConfigEntry]>,
    skips: Family<ScheduleLabel, Counter>,
    driver: RecordDriver,
    /// Held while a run is started on request.
    pub(super) requests: tokio::sync::Mutex<()>,
}

/// A schedule of either source.
pub enum ListedSchedule {
    /// A schedule of the config.
    Config {
        /// What the schedule runs, and when.
        definition: Box<ScheduleDefinition>,
        /// Its next occurrence.
        next_run: Option<Timestamp>,
        /// The error of its last run on this host.
        last_error: Option<ScheduleFailure>,
        /// The run that had this error.
        failed_run: Option<RunId>,
    },
    /// A schedule that was created through the API.
    Stored(Box<ScheduleRecord>),
}

impl ListedSchedule {
    /// What the schedule runs, and when.
    pub fn definition(&self) -> &ScheduleDefinition {
        match self {
            Self::Config { definition, .. } => definition,
            Self::Stored(record) => &record.definition,
        }
    }

    fn is_visible_to(&self, key: Option<&Key>) -> bool {
        key.is_none_or(|key| allows_target(&key.restrictions, self.definition()))
    }
}

impl Schedules {
    /// Creates the schedules of the config and of the API, which `scheduler` times.
    pub fn new(scheduler: Scheduler, config: &Config, keys: &Keys, key_rates: &KeyRates) -> Result<Self> {
        let scheduler = Arc::new(scheduler);
        let store = Arc::new(ScheduleStore::new(&config.host.data, scheduler.coordinator.clone()));
        let skips = Family::default();
        let configured = ConfigEntry::all(config, &skips)?;
        let driver = RecordDriver {
            scheduler: Arc::clone(&scheduler),
            store: Arc::clone(&store),
            keys: keys.clone(),
            key_rates: key_rates.clone(),
        };
        let requests = tokio::sync::Mutex::default();
        Ok(Self(Arc::new(SyncBox::new(SchedulesShared {
            scheduler,
            store,
            configured,
            skips,
            driver,
            requests,
        }))))
    }

    /// Returns the schedules that `key` may see, by name. An entry of the config hides a record with its name.
    pub async fn list(&self, key: Option<&Key>) -> Result<Vec<(Text, Result<ListedSchedule>)>> {
        let now = self.0.scheduler.now();
        let configured = self.0.configured.iter().map(|schedule| {
            let definition = Box::new(schedule.definition.clone());
            let next_run = definition.rule().ok().and_then(|rule| ScheduleProgress::new(&rule, now).next_run);
            let workflow = definition.workflow.as_deref().unwrap_or_default();
            let (failed_run, last_error) = match self.0.scheduler.workflows.newest(workflow) {
                Ok(_) => self.0.scheduler.runs.last_scheduled_error(&schedule.name).unzip(),
                Err(error) => (None, Some((&error).into())),
            };
            let last_error = last_error.map(ScheduleFailure::from);
            let listed = ListedSchedule::Config { definition, next_run, last_error, failed_run };
            (schedule.name.as_str().into(), Ok(listed))
        });
        let mut schedules: Vec<(Text, _)> = configured.collect();
        for (key, stored) in
            self.0.store.load().await?.iter().filter(|(key, _)| !self.is_configured(&key.name))
        {
            let record =
                ScheduleRecord::decode(&stored.value).map(|record| self.as_of(now, &key.name, record));
            schedules.push((key.name.clone(), record.map(|record| ListedSchedule::Stored(record.into()))));
        }
        // The reason why a record is unreadable may quote its input.
        schedules.retain(|(_, found)| {
            found.as_ref().map_or(limited(key).is_none(), |found| found.is_visible_to(key))
        });
        schedules.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(schedules)
    }

    /// Adds to a record what no claim has written: skipped times, and the end of a run that it does not wait for.
    fn as_of(&self, now: Timestamp, name: &str, mut record: ScheduleRecord) -> ScheduleRecord {
        let scheduler = &self.0.scheduler;
        if let (Some(MissedPolicy::Skip), Ok(rule)) = (record.definition.missed, record.definition.rule()) {
            record.progress.skip_missed(&rule, now, scheduler.up_since(now));
        }
        let awaits_no_run = record.definition.may_overlap() && record.progress.last_error.is_none();
        if let Some((run, error)) = awaits_no_run.then(|| scheduler.runs.last_scheduled_error(name)).flatten()
        {
            record.last_run_id = Some(run);
            record.progress.last_error = Some(error.into());
        }
        record
    }

    /// Returns the schedule `name`, if `key` may see it.
    pub async fn get(&self, name: &str, key: Option<&Key>) -> Result<ListedSchedule> {
        let found = self.list(key).await?.into_iter().find(|(other, _)| other == name);
        found.ok_or_else(|| unknown(name))?.1
    }

    /// Stores a schedule for the caller with `key`, and returns whether it is new. An unchanged definition keeps its
    /// progress.
    pub async fn put(
        &self,
        name: &str,
        definition: ScheduleDefinition,
        key: Option<&Key>,
        rights: InputRights,
    ) -> Result<(ScheduleRecord, bool)> {
        self.check_form(name, &definition)?;
        let owner = key.map(|key| ScheduleOwner {
            key: key.id.clone(),
            host: self.0.scheduler.host.clone(),
            restrictions: key.restrictions.clone(),
            rights,
        });
        let request = self.0.scheduler.request(&definition, owner.as_ref()).await?;
        let runs = &self.0.scheduler.runs;
        runs.check_not_flow(&request.workflow, &request.params)?;
        runs.check_journal_zones(&request.workflow)?;
        if owner.is_some() {
            // The schedule of a key runs on the host of that key.
            runs.check_place(&request.workflow)?;
        }
        self.store(name, &definition, owner, key).await
    }

    /// Checks a schedule of a set. `workflow` is the version that the set brings, and the pattern of one that
    /// `is_new` must have a time in the future.
    pub async fn check(
        &self,
        name: &str,
        definition: &ScheduleDefinition,
        workflow: Option<&Workflow>,
        is_new: bool,
    ) -> Result<()> {
        let rule = self.check_form(name, definition)?;
        if is_new && ScheduleProgress::new(&rule, self.0.scheduler.now()).next_run.is_none() {
            return Err(never_runs_error());
        }
        let (workflow, params) = match workflow {
            Some(workflow) => {
                (workflow.clone(), caller_params::params(workflow, definition.inputs()?, InputRights::All)?)
            }
            None => self
                .0
                .scheduler
                .request(definition, None)
                .await
                .map(|request| (request.workflow, request.params))?,
        };
        self.0.scheduler.runs.check_not_flow(&workflow, &params)?;
        self.0.scheduler.runs.check_journal_zones(&workflow)
    }

    /// Stores a schedule of a set, which was [checked](Self::check). This host need not have its workflow.
    pub async fn set(&self, name: &str, definition: &ScheduleDefinition) -> Result<()> {
        if self.record(name).await?.is_some_and(|record| record.definition == *definition) {
            return Ok(());
        }
        self.store(name, definition, None, None).await.map(drop)
    }

    /// Returns the stored schedule `name`.
    pub async fn record(&self, name: &str) -> Result<Option<ScheduleRecord>> {
        let state = self.0.store.load().await?;
        state.get(&RecordKey::new(KIND, name)).map(|stored| ScheduleRecord::decode(&stored.value)).transpose()
    }

    /// Stores an earlier `record` again, with its progress and its owner. A schedule that still has its definition
    /// keeps the progress that it has made since.
    pub async fn restore(&self, name: &str, earlier: &ScheduleRecord) -> Result<()> {
        self.check_writable(name)?;
        loop {
            let state = self.0.store.load().await?;
            let stored = state.get(&RecordKey::new(KIND, name));
            let record = match stored.map(|stored| ScheduleRecord::decode(&stored.value)).transpose()? {
                Some(current) if current.definition == earlier.definition => {
                    ScheduleRecord { owner: earlier.owner.clone(), ..current }
                }
                current => {
                    let mut claim = current.and_then(|current| current.claim);
                    claim.iter_mut().for_each(|claim| claim.is_replaced = true);
                    ScheduleRecord { claim, ..earlier.clone() }
                }
            };
            let store = self.0.store.open().await?;
            match store.put(&record.encode(name)?, stored.map(|stored| stored.revision)).await {
                Err(error) if is_stale_write(&error) => {}
                written => return written.map(drop),
            }
        }
    }

    fn check_form(&self, name: &str, definition: &ScheduleDefinition) -> Result<ScheduleRule> {
        check_name(name).map_err(|error| {
            let hint = error.hint().unwrap_or_default();
            invalid(format!("`{name:.100}` cannot be the name of a schedule")).with_hint(hint)
        })?;
        self.check_writable(name)?;
        let rule = definition.rule()?;
        definition.check_input_size().map(|()| rule)
    }

    async fn store(
        &self,
        name: &str,
        definition: &ScheduleDefinition,
        owner: Option<ScheduleOwner>,
        key: Option<&Key>,
    ) -> Result<(ScheduleRecord, bool)> {
        let rule = definition.rule()?;
        loop {
            let state = self.0.store.load().await?;
            let stored = state.get(&RecordKey::new(KIND, name));
            let mut record = ScheduleRecord {
                definition: definition.clone(),
                progress: ScheduleProgress::new(&rule, self.0.scheduler.now()),
                last_run_id: None,
                owner: owner.clone(),
                claim: None,
            };
            // Without this check, a pattern such as 30 February would be listed as completed.
            let mut never_runs = record.progress.next_run.is_none();
            if let Some(stored) = stored {
                let previous = ScheduleRecord::decode(&stored.value)?;
                check_owner(name, &previous, key)?;
                record.claim = previous.claim;
                record.progress.paused = previous.progress.paused;
                if previous.definition == *definition {
                    record.progress = previous.progress;
                    record.last_run_id = previous.last_run_id;
                    never_runs = false;
                } else if let Some(claim) = &mut record.claim {
                    claim.is_replaced = true;
                }
            } else {
                check_room(&state, key)?;
            }
            if never_runs {
                return Err(never_runs_error());
            }
            let store = self.0.store.open().await?;
            match store.put(&record.encode(name)?, stored.map(|stored| stored.revision)).await {
                Err(error) if is_stale_write(&error) => {}
                written => return written.map(|_| (record, stored.is_none())),
            }
        }
    }

    /// Pauses or resumes a stored schedule. An open run continues.
    pub async fn set_paused(&self, name: &str, paused: bool, key: Option<&Key>) -> Result<ScheduleRecord> {
        self.check_writable(name)?;
        let change = |record: &mut ScheduleRecord| {
            check_owner(name, record, key)?;
            record.progress.set_paused(&record.definition.rule()?, paused, self.0.scheduler.now());
            Ok(())
        };
        Ok(self.0.store.update(name, None, change).await?.record)
    }

    /// Deletes a stored schedule. An open run continues.
    pub async fn remove(&self, name: &str, key: Option<&Key>) -> Result<()> {
        self.check_writable(name)?;
        let record_key = RecordKey::new(KIND, name);
        loop {
            let stored = self.0.store.load().await?.remove(&record_key).ok_or_else(|| unknown(name))?;
            if limited(key).is_some() {
                check_owner(name, &ScheduleRecord::decode(&stored.value)?, key)?;
            }
            match self.0.store.open().await?.delete(&record_key, stored.revision).await {
                Err(error) if is_stale_write(&error) => {}
                deleted => return deleted,
            }
        }
    }

    /// Returns the error of the last run of `schedule`, unless a retry of that run has completed.
    pub fn open_error<'s>(&self, schedule: &'s ListedSchedule) -> Option<&'s ScheduleFailure> {
        let (error, run) = match schedule {
            ListedSchedule::Config { last_error, failed_run, .. } => (last_error, *failed_run),
            ListedSchedule::Stored(record) => (&record.progress.last_error, record.last_run_id),
        };
        let runs = &self.0.scheduler.runs;
        let is_repaired = |run: RunId| {
            let last = runs.last_retry_of(run);
            last != run && runs.summary(last).is_ok_and(|summary| summary.status == RunStatus::Completed)
        };
        error.as_ref().filter(|_| !run.is_some_and(is_repaired))
    }

    fn is_configured(&self, name: &str) -> bool {
        self.0.configured.iter().any(|schedule| schedule.name == name)
    }

    fn check_writable(&self, name: &str) -> Result<()> {
        if !self.is_configured(name) {
            return Ok(());
        }
        let message = format!("the schedule `{name}` comes from the config of the host");
        let error = Error::new(ErrorKind::Conflict, "schedule.read_only", message).with_retry(Retry::Never);
        Err(error.with_hint("change the config and restart the host, or use another name"))
    }
}

#[async_trait]
impl HostService for Schedules {
    fn register_metrics(&self, metrics: &Metrics) {
        let help = "Scheduled runs that were skipped because the previous run had not ended";
        metrics.registry().register("schedule_skipped", help, self.0.skips.clone());
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        if startup.purpose != HostPurpose::Serve {
            return;
        }
        // Two tasks, so that a damaged store does not stop the schedules of the config.
        let shared = Arc::clone(&self.0);
        startup.tasks.start("schedules", FailurePolicy::Restart, move |stop| {
            run_configured(Arc::clone(&shared.scheduler), Arc::clone(&shared.configured), stop)
        });
        let shared = Arc::clone(&self.0);
        startup.tasks.start("stored schedules", FailurePolicy::Restart, move |stop| {
            shared.driver.clone().run(Arc::clone(&shared.configured), stop)
        });
    }
}

fn never_runs_error() -> Error {
    let error = Error::invalid("schedule.cron", "the pattern matches no time in the future");
    error.at("cron").with_hint("check its day, month and year")
}

/// Returns the id of a key that may change only its own schedules.
pub(super) fn limited(key: Option<&Key>) -> Option<&str> {
    key.filter(|key| !key.scopes.allow(Scope::Manage)).map(|key| key.id.as_str())
}

pub(super) fn check_owner(name: &str, record: &ScheduleRecord, key: Option<&Key>) -> Result<()> {
    if limited(key).is_none_or(|id| record.key() == Some(id)) {
        return Ok(());
    }
    let message = format!("the schedule `{name}` belongs to another caller");
    Err(Error::new(ErrorKind::Denied, "schedule.owner", message)
        .with_hint("use a key with the scope `manage`"))
}

fn check_room(state: &DesiredState, key: Option<&Key>) -> Result<()> {
    let own = limited(key).map_or(0, |id| {
        let records = state.values().filter_map(|stored| ScheduleRecord::decode(&stored.value).ok());
        records.filter(|record| record.key() == Some(id)).count()
    });
    let message = if state.len() >= MAX_SCHEDULES {
        format!("{MAX_SCHEDULES} schedules are stored, which is the limit")
    } else if own >= MAX_SCHEDULES_PER_KEY {
        format!("this API key has {MAX_SCHEDULES_PER_KEY} schedules, which is its limit")
    } else {
        return Ok(());
    };
    let error = Error::new(ErrorKind::Limit, "schedule.too_many", message).with_retry(Retry::Never);
    Err(error.with_fixed_limit("delete one with `kailash schedule remove`"))
}
