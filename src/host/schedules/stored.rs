//! [`Schedules`]: lists all schedules of a host, and changes the stored ones.

use std::{io, path::PathBuf, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, SyncBox, Text, Value,
    exec::{Clock, SystemClock, Timestamp},
    log::Folder,
};
use kailash_edge::desired::{
    ClusterStore, DesiredState, DesiredStore, LocalStore, LocalStoreSettings, RecordKey, is_stale_write,
};
use kailash_runtime::task;
use tokio::sync::{Notify, OnceCell};

use super::{
    CronScheduler,
    machine::{ScheduleProgress, invalid},
    record::{KIND, ScheduleDefinition, ScheduleOwner, ScheduleRecord, ScheduleTarget},
    workflow_request,
};
use crate::host::{
    caller_params::InputRights,
    config::Config,
    files::private_folder,
    folder_lock::when_unlocked,
    functions::Functions,
    keys::{Key, KeyRates, Keys, Restrictions, Scope},
    runs::Request,
    supervisor::{FailurePolicy, Supervisor},
    workflows::check_name,
};

const MAX_SCHEDULES: usize = 1000;
/// The limit for a key without the scope `manage`.
const MAX_SCHEDULES_PER_KEY: usize = 100;

/// The schedules of a host: those of its config, and the stored ones.
#[derive(Clone)]
pub(crate) struct Schedules(pub(super) Arc<SyncBox<SchedulesShared>>);

pub(super) struct SchedulesShared {
    pub(super) scheduler: CronScheduler,
    pub(super) host: Text,
    pub(super) keys: Keys,
    pub(super) key_rates: KeyRates,
    functions: Functions,
    /// `http.execute_overrides_config`.
    execute_overrides_config: bool,
    /// The folder of a host without a cluster. The first stored schedule creates it.
    pub(super) folder: PathBuf,
    store: OnceCell<Arc<dyn DesiredStore>>,
    /// Notified when the store opens, and when a run has ended.
    pub(super) wakeup: Notify,
}

/// A schedule of either source.
pub(crate) enum ListedSchedule {
    Config { definition: Box<ScheduleDefinition>, next_run: Option<Timestamp> },
    Stored(Box<ScheduleRecord>),
}

impl ListedSchedule {
    pub(crate) fn definition(&self) -> &ScheduleDefinition {
        match self {
            Self::Config { definition, .. } => definition,
            Self::Stored(record) => &record.definition,
        }
    }

    fn is_visible_to(&self, key: Option<&Key>) -> bool {
        key.is_none_or(|key| allows_target(&key.restrictions, self.definition()))
    }
}

/// A function belongs to no workflow, so a key that lists its workflows may not use one.
pub(super) fn allows_target(restrictions: &Restrictions, definition: &ScheduleDefinition) -> bool {
    definition
        .workflow
        .as_ref()
        .map_or(restrictions.workflows.is_none(), |name| restrictions.allow_workflow(name))
}

impl Schedules {
    pub(in crate::host) fn new(
        scheduler: CronScheduler,
        config: &Config,
        host: &str,
        keys: &Keys,
        key_rates: &KeyRates,
        functions: &Functions,
    ) -> Self {
        let cluster =
            scheduler.coordinator.clone().map(|coordinator| Arc::new(ClusterStore::new(coordinator)) as _);
        Self(Arc::new(SyncBox::new(SchedulesShared {
            scheduler,
            host: host.into(),
            keys: keys.clone(),
            key_rates: key_rates.clone(),
            functions: functions.clone(),
            execute_overrides_config: config.http.execute_overrides_config,
            folder: config.host.data.join("schedules"),
            store: OnceCell::new_with(cluster),
            wakeup: Notify::new(),
        })))
    }

    /// Starts the tasks of both sources. Call it when the host serves its functions, which may be due at once.
    pub(in crate::host) fn spawn(&self, supervisor: &mut Supervisor) {
        let configured = self.0.scheduler.clone();
        let stored = self.clone();
        supervisor.start("schedules", FailurePolicy::Restart, move |stop| configured.clone().run(stop));
        supervisor.start("stored schedules", FailurePolicy::Restart, move |stop| stored.clone().run(stop));
    }

    /// Returns the schedules that `key` may see, by name. An entry of the config hides a record with its name.
    pub(crate) async fn list(&self, key: Option<&Key>) -> Result<Vec<(Text, Result<ListedSchedule>)>> {
        let now = self.now();
        let configured = self.0.scheduler.schedules.iter().map(|schedule| {
            let section = schedule.section.clone();
            let definition = ScheduleDefinition {
                workflow: Some(section.workflow.into()),
                input: section.parameters.into(),
                cron: Some(section.cron),
                timezone: Some(section.timezone),
                ..ScheduleDefinition::default()
            };
            let next_run = definition.rule().ok().and_then(|rule| ScheduleProgress::new(&rule, now).next_run);
            (
                schedule.name.as_str().into(),
                Ok(ListedSchedule::Config { definition: Box::new(definition), next_run }),
            )
        });
        let mut schedules: Vec<(Text, _)> = configured.collect();
        for (key, stored) in self.load().await?.iter().filter(|(key, _)| !self.is_configured(&key.name)) {
            let record = ScheduleRecord::decode(&stored.value);
            schedules.push((key.name.clone(), record.map(|record| ListedSchedule::Stored(record.into()))));
        }
        // The reason why a record is unreadable may quote its input.
        schedules.retain(|(_, found)| {
            found.as_ref().map_or(limited(key).is_none(), |found| found.is_visible_to(key))
        });
        schedules.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(schedules)
    }

    /// Returns the schedule `name`, if `key` may see it.
    pub(crate) async fn get(&self, name: &str, key: Option<&Key>) -> Result<ListedSchedule> {
        let found = self.list(key).await?.into_iter().find(|(other, _)| other == name);
        found.ok_or_else(|| unknown(name))?.1
    }

    /// Stores a schedule for the caller with `key`, and returns whether it is new. An unchanged definition keeps its
    /// progress.
    pub(crate) async fn put(
        &self,
        name: &str,
        definition: ScheduleDefinition,
        key: Option<&Key>,
        rights: InputRights,
    ) -> Result<(ScheduleRecord, bool)> {
        check_name(name).map_err(|error| {
            let hint = error.hint().unwrap_or_default();
            invalid(format!("`{name:.100}` cannot be the name of a schedule")).with_hint(hint)
        })?;
        self.check_writable(name)?;
        let rule = definition.rule()?;
        definition.check_input_size()?;
        let owner = key.map(|key| ScheduleOwner {
            key: key.id.clone(),
            host: self.0.host.clone(),
            restrictions: key.restrictions.clone(),
            rights,
        });
        let request = self.request(&definition, owner.as_ref()).await?;
        let runs = &self.0.scheduler.runs;
        runs.check_journal_zones(&request.workflow)?;
        if owner.is_some() {
            // The schedule of a key runs on the host of that key.
            runs.check_place(&request.workflow)?;
        }
        loop {
            let state = self.load().await?;
            let stored = state.get(&RecordKey::new(KIND, name));
            let mut record = ScheduleRecord {
                definition: definition.clone(),
                progress: ScheduleProgress::new(&rule, self.now()),
                last_run_id: None,
                owner: owner.clone(),
                claim: None,
            };
            // Without this check, a pattern such as 30 February would be listed as completed.
            let mut never_runs = record.progress.next_run.is_none();
            if let Some(stored) = stored {
                let previous = ScheduleRecord::decode(&stored.value)?;
                check_owner(name, &previous, key)?;
                (record.claim, record.progress.paused) = (previous.claim, previous.progress.paused);
                if previous.definition == definition {
                    (record.progress, record.last_run_id) = (previous.progress, previous.last_run_id);
                    never_runs = false;
                } else if let Some(claim) = &mut record.claim {
                    claim.is_replaced = true;
                }
            } else {
                check_room(&state, key)?;
            }
            if never_runs {
                let error = Error::invalid("schedule.cron", "the pattern matches no time in the future");
                return Err(error.at("cron").with_hint("check its day, month and year"));
            }
            let store = self.open_store().await?;
            match store.put(&record.encode(name)?, stored.map(|stored| stored.revision)).await {
                Err(error) if is_stale_write(&error) => {}
                written => return written.map(|_| (record, stored.is_none())),
            }
        }
    }

    /// Pauses or resumes a stored schedule. An open run continues.
    pub(crate) async fn set_paused(
        &self,
        name: &str,
        paused: bool,
        key: Option<&Key>,
    ) -> Result<ScheduleRecord> {
        self.check_writable(name)?;
        let change = |record: &mut ScheduleRecord| {
            check_owner(name, record, key)?;
            record.progress.set_paused(&record.definition.rule()?, paused, self.now());
            Ok(())
        };
        Ok(self.update(name, None, change).await?.1)
    }

    /// Deletes a stored schedule. An open run continues.
    pub(crate) async fn remove(&self, name: &str, key: Option<&Key>) -> Result<()> {
        self.check_writable(name)?;
        let record_key = RecordKey::new(KIND, name);
        loop {
            let stored = self.load().await?.remove(&record_key).ok_or_else(|| unknown(name))?;
            if limited(key).is_some() {
                check_owner(name, &ScheduleRecord::decode(&stored.value)?, key)?;
            }
            match self.open_store().await?.delete(&record_key, stored.revision).await {
                Err(error) if is_stale_write(&error) => {}
                deleted => return deleted,
            }
        }
    }

    /// Applies `change` to the current record, and returns it with its revision. `known` spares the first read.
    pub(super) async fn update(
        &self,
        name: &str,
        mut known: Option<(u64, ScheduleRecord)>,
        change: impl Fn(&mut ScheduleRecord) -> Result<()>,
    ) -> Result<(u64, ScheduleRecord)> {
        loop {
            let (revision, mut record) = match known.take() {
                Some(known) => known,
                None => self.read(name).await?,
            };
            change(&mut record)?;
            match self.open_store().await?.put(&record.encode(name)?, Some(revision)).await {
                Err(error) if is_stale_write(&error) => {}
                written => return Ok((written?, record)),
            }
        }
    }

    pub(super) async fn read(&self, name: &str) -> Result<(u64, ScheduleRecord)> {
        let stored = self.load().await?.remove(&RecordKey::new(KIND, name)).ok_or_else(|| unknown(name))?;
        Ok((stored.revision, ScheduleRecord::decode(&stored.value)?))
    }

    /// Builds the request for a run, with the rights of the schedule's owner.
    pub(super) async fn request(
        &self,
        definition: &ScheduleDefinition,
        owner: Option<&ScheduleOwner>,
    ) -> Result<Request> {
        let target = definition.target()?;
        if owner.is_some_and(|owner| !allows_target(&owner.restrictions, definition)) {
            let (ScheduleTarget::Workflow(name) | ScheduleTarget::Function(name)) = target;
            return Err(Error::new(
                ErrorKind::Denied,
                "key.workflow",
                format!("the API key does not list `{name}`"),
            ));
        }
        let (workflow, inputs) = match (target, &definition.input) {
            (ScheduleTarget::Function(name), input) => {
                return self.0.functions.run_request(name, input.clone()).await;
            }
            (ScheduleTarget::Workflow(name), Value::Null) => (name, Map::new()),
            (ScheduleTarget::Workflow(name), Value::Map(inputs)) => (name, Map::clone(inputs)),
            (_, other) => {
                return Err(invalid(format!("the input of a workflow must be a map, not {}", other.kind()))
                    .at("input"));
            }
        };
        let version = self.0.scheduler.workflows.newest(workflow)?;
        let rights = match owner.map_or(InputRights::All, |owner| owner.rights) {
            // The key had this right from a setting, which may have changed since.
            InputRights::AllButCode if !self.0.execute_overrides_config => InputRights::Open,
            rights => rights,
        };
        workflow_request(version, inputs, rights)
    }

    async fn load(&self) -> Result<DesiredState> {
        let Some(store) = self.existing_store().await? else { return Ok(DesiredState::new()) };
        let (mut state, _) = store.load().await?;
        state.retain(|key, _| key.kind == KIND);
        Ok(state)
    }

    pub(super) async fn existing_store(&self) -> Result<Option<&dyn DesiredStore>> {
        if !self.0.store.initialized() && !self.0.folder.exists() {
            return Ok(None);
        }
        self.open_store().await.map(Some)
    }

    pub(super) async fn open_store(&self) -> Result<&dyn DesiredStore> {
        let open = || async {
            let store = self.open_local().await?;
            self.0.wakeup.notify_one();
            Ok::<Arc<dyn DesiredStore>, Error>(Arc::new(store))
        };
        Ok(&**self.0.store.get_or_try_init(open).await?)
    }

    pub(super) async fn open_local(&self) -> Result<LocalStore> {
        private_folder(&self.0.folder)?;
        let folder = when_unlocked(|| Folder::open(&self.0.folder)).await?;
        let opened = task::spawn_blocking(move || LocalStore::open(folder, LocalStoreSettings::default()));
        opened.await.map_err(|error| Error::io(&self.0.folder, io::Error::other(error)))?
    }

    /// Returns the cluster time, or the wall clock of a single host.
    pub(super) fn synced_now(&self) -> Option<Timestamp> {
        self.0.scheduler.now().map(|now| Timestamp::from_unix_micros(now.as_microsecond()))
    }

    pub(super) fn now(&self) -> Timestamp {
        self.synced_now().unwrap_or_else(|| SystemClock::default().now())
    }

    pub(super) fn is_configured(&self, name: &str) -> bool {
        self.0.scheduler.schedules.iter().any(|schedule| schedule.name == name)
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

/// Returns the id of a key that may change only its own schedules.
fn limited(key: Option<&Key>) -> Option<&str> {
    key.filter(|key| !key.scopes.allow(Scope::Manage)).map(|key| key.id.as_str())
}

fn check_owner(name: &str, record: &ScheduleRecord, key: Option<&Key>) -> Result<()> {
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
    Err(error.with_hint("delete one with `kailash schedule rm`"))
}

pub(super) fn unknown(name: &str) -> Error {
    Error::missing("schedule.unknown", format!("there is no schedule `{name}`"))
        .with_hint("`kailash schedule list` shows them")
}
