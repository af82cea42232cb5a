//! Where the records of rollouts are: in the cluster, or on the disk of a single host.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Value, exec::Timestamp, from_value, log::Folder, to_ordered_value,
};
use kailash_edge::{
    coordination::Coordinator,
    desired::{
        ClusterStore, DesiredRecord, DesiredState, DesiredStore, LocalStore, LocalStoreSettings, Reconciler,
        RecordKey, reconcile,
    },
};
use kailash_host_base::{clock::HostClock, folder_lock::when_unlocked};
use kailash_runtime::task;
use tokio::{
    sync::{Mutex, Notify, watch},
    time::{sleep, timeout},
};

use super::{
    DocumentKind, SubjectKey, SubjectVersion,
    records::{ADOPTED, DRAIN, INSTALLED, REMOVED, ROLLOUT, RolloutRecord, RolloutView},
};

/// How long a request waits for this host to apply what the cluster has committed, and to learn the cluster's time.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);
const TIME_POLL_INTERVAL: Duration = Duration::from_millis(20);
const ADOPTION_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Reads and writes the records.
pub(super) struct RolloutStore {
    folder: PathBuf,
    coordinator: Option<Coordinator>,
    clock: HostClock,
    /// Opened by the first write, so that a host without rollouts has no files for them.
    local: watch::Sender<Option<Arc<LocalStore>>>,
    /// Whether the host has stopped. Held while the local store opens.
    is_closed: Mutex<bool>,
    pub(super) views: watch::Sender<Arc<RolloutView>>,
    /// The number of times that the view was rebuilt, and the request to rebuild it.
    rounds: watch::Sender<u64>,
    wakeup: Notify,
}

struct ViewReconciler<'s> {
    store: &'s RolloutStore,
    previous: DesiredState,
}

impl Reconciler for ViewReconciler<'_> {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        self.store.publish(state, &self.previous, true);
        self.previous = state.clone();
        self.store.rounds.send_modify(|rounds| *rounds += 1);
        Ok(None)
    }
}

impl RolloutStore {
    pub(super) fn new(folder: PathBuf, coordinator: Option<Coordinator>, clock: HostClock) -> Self {
        Self {
            folder,
            coordinator,
            clock,
            local: watch::Sender::new(None),
            is_closed: Mutex::new(false),
            views: watch::Sender::default(),
            rounds: watch::Sender::new(0),
            wakeup: Notify::new(),
        }
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Builds the first view from this host's disk, which needs no quorum. Returns the subjects that the host served
    /// before, each with its version if that is readable.
    pub(super) async fn restore(&self) -> Result<Vec<(SubjectKey, Option<SubjectVersion>)>> {
        if let Some(coordinator) = &self.coordinator {
            let (state, _) = ClusterStore::new(coordinator.clone()).load_local().await?;
            self.publish(&state, &DesiredState::new(), false);
        }
        if !self.folder.exists() {
            return Ok(Vec::new());
        }
        let (state, _) = self.open_local().await?.load().await?;
        if self.coordinator.is_none() {
            self.publish(&state, &DesiredState::new(), true);
            if state.contains_key(&adoption_mark()) {
                // The host is alone again, so its next cluster lacks what it rolls out from now on.
                self.mark_adopted(false).await;
            }
        }
        let marks = state.iter().filter(|(key, _)| key.kind == INSTALLED);
        Ok(marks
            .filter_map(|(key, mark)| {
                Some((SubjectKey::of(key)?, from_value::<SubjectVersion>(&mark.value.parameters).ok()))
            })
            .collect())
    }

    /// Keeps the view up to date.
    pub(super) async fn follow(&self) -> Result<Infallible> {
        match &self.coordinator {
            // This comes first, because the host removes what a current view lacks.
            Some(coordinator) => {
                while let Err(error) = self.hand_over(coordinator).await {
                    tracing::debug!(
                        target: "kailash::host::rollouts::store",
                        %error,
                        "cannot copy the rollouts of this host to its cluster; retrying"
                    );
                    sleep(ADOPTION_RETRY_DELAY).await;
                }
            }
            // This cannot fail, because `self` owns the sender.
            None => drop(self.local.subscribe().wait_for(Option::is_some).await),
        }
        let mut reconciler = ViewReconciler { store: self, previous: DesiredState::new() };
        reconcile(&*self.records().await?, &mut reconciler, &self.wakeup).await
    }

    /// Copies the records from this host's time as a single host to its cluster, unless that has its own.
    ///
    /// It does so once, so that a restart does not bring back what the cluster has removed since.
    async fn hand_over(&self, coordinator: &Coordinator) -> Result<()> {
        let opened = self.local.borrow().clone();
        let Some(local) = opened else { return Ok(()) };
        let (mut own, _) = local.load().await?;
        let is_adopted = own.contains_key(&adoption_mark());
        own.retain(|key, _| key.kind == ROLLOUT || key.kind == DRAIN);
        if is_adopted || own.is_empty() {
            return Ok(());
        }
        let cluster = ClusterStore::new(coordinator.clone());
        let (shared, _) = cluster.load().await?;
        for (key, stored) in &own {
            let version = &stored.value.version;
            if let Some(other) = shared.get(key) {
                if other.value.version != *version {
                    let cluster_version = &other.value.version;
                    tracing::warn!(
                        target: "kailash::host::rollouts::store",
                        record = %key,
                        %version,
                        %cluster_version,
                        "the cluster's rollout replaces that of this host"
                    );
                }
                continue;
            }
            let record = self.with_current_id(&stored.value, coordinator).await?;
            match cluster.put(&record, None).await {
                Ok(_) => {
                    tracing::info!(
                        target: "kailash::host::rollouts::store",
                        record = %key,
                        %version,
                        "the cluster has adopted a record of this host"
                    );
                }
                Err(error) if error.kind() == ErrorKind::Invalid => {
                    tracing::warn!(
                        target: "kailash::host::rollouts::store",
                        record = %key,
                        %version,
                        %error,
                        "the cluster refuses a rollout of this host; start it again"
                    );
                }
                Err(error) => return Err(error),
            }
        }
        self.mark_adopted(true).await;
        Ok(())
    }

    /// Assigns an ended rollout of a single host to the id that the host has in its cluster, which may be new.
    async fn with_current_id(
        &self,
        stored: &DesiredRecord,
        coordinator: &Coordinator,
    ) -> Result<DesiredRecord> {
        if let Some(key) = SubjectKey::of(&stored.key)
            && let Ok(mut record) = from_value::<RolloutRecord>(&stored.parameters)
        {
            let now = self.now().await?;
            record.rollout.reassign(vec![coordinator.host()], now);
            return record.encode(&key);
        }
        Ok(stored.clone())
    }

    fn publish(&self, state: &DesiredState, previous: &DesiredState, is_current: bool) {
        let member = self.coordinator.as_ref().map(Coordinator::member);
        let view = Arc::new(RolloutView::decode(state, (previous, &self.view()), is_current, member));
        self.views.send_if_modified(|current| *std::mem::replace(current, Arc::clone(&view)) != *view);
    }

    /// Releases the local store.
    pub(super) async fn close(&self) {
        *self.is_closed.lock().await = true;
        self.local.send_replace(None);
    }

    async fn open_local(&self) -> Result<Arc<LocalStore>> {
        let is_closed = self.is_closed.lock().await;
        let opened = self.local.borrow().clone();
        if let Some(store) = opened {
            return Ok(store);
        }
        if *is_closed {
            return Err(unavailable("this host has stopped"));
        }
        let folder = when_unlocked(|| Folder::open(&self.folder)).await?;
        let open = move || LocalStore::open(folder, LocalStoreSettings::default());
        let store = Arc::new(task::blocking(open).await?);
        self.local.send_replace(Some(Arc::clone(&store)));
        Ok(store)
    }

    /// Returns the store of the rollouts and the drain marks.
    pub(super) async fn records(&self) -> Result<Arc<dyn DesiredStore>> {
        match &self.coordinator {
            Some(coordinator) => Ok(Arc::new(ClusterStore::new(coordinator.clone()))),
            None => Ok(self.open_local().await? as _),
        }
    }

    /// Returns the local view, which may be behind.
    pub(super) fn view(&self) -> Arc<RolloutView> {
        Arc::clone(&self.views.borrow())
    }

    /// Returns a view with every write that was acknowledged before the call.
    pub(super) async fn fresh_view(&self) -> Result<Arc<RolloutView>> {
        match &self.coordinator {
            Some(coordinator) => coordinator.catch_up().await?,
            None if self.folder.exists() => drop(self.open_local().await?),
            None => return Ok(self.view()),
        }
        let mut rounds = self.rounds.subscribe();
        // The round in progress may have started before the writes were applied.
        let wanted = *rounds.borrow_and_update() + 2;
        let rebuilt = async {
            while *rounds.borrow_and_update() < wanted {
                self.wakeup.notify_one();
                drop(rounds.changed().await);
            }
        };
        timeout(VIEW_TIMEOUT, rebuilt)
            .await
            .map_err(|_| unavailable("this host has not read the rollouts yet"))?;
        Ok(self.view())
    }

    /// Returns a fresh view, or without a quorum the local one.
    pub(super) async fn readable_view(&self) -> Result<Arc<RolloutView>> {
        match &self.coordinator {
            Some(coordinator) if !coordinator.status().quorum => Ok(self.view()),
            Some(_) => Ok(self.fresh_view().await.unwrap_or_else(|_| self.view())),
            None => self.fresh_view().await,
        }
    }

    /// Returns the time for deadlines. It does not jump, and all hosts of a cluster share it.
    pub(super) async fn now(&self) -> Result<Timestamp> {
        let Some(coordinator) = &self.coordinator else { return Ok(self.clock.timer_now()) };
        let known = async {
            loop {
                match coordinator.time() {
                    Some(time) => return time.steady,
                    None => sleep(TIME_POLL_INTERVAL).await,
                }
            }
        };
        timeout(VIEW_TIMEOUT, known)
            .await
            .map_err(|_| unavailable("this host does not know the cluster's time yet"))
    }

    /// Replaces the revision `expected` of a rollout, and logs a change of its state.
    pub(super) async fn put(
        &self,
        key: &SubjectKey,
        record: &RolloutRecord,
        expected: Option<u64>,
    ) -> Result<()> {
        let before =
            self.view().rollouts.get(key).map(|old| (old.value.rollout.id(), old.value.rollout.state()));
        self.records().await?.put(&record.encode(key)?, expected).await?;
        let rollout = &record.rollout;
        if before != Some((rollout.id(), rollout.state())) {
            let version = &rollout.candidate().subject.version;
            let reason = rollout.reason().map(|text| text.as_str());
            tracing::info!(
                target: "kailash::host::rollouts::store",
                rollout = %key,
                %version,
                state = %rollout.state(),
                reason,
                "a rollout has a new state"
            );
        }
        Ok(())
    }

    /// Marks a flow as removed, and deletes the `revision` of the rollout, if there is one.
    pub(super) async fn remove(&self, key: &SubjectKey, revision: Option<u64>) -> Result<()> {
        let records = self.records().await?;
        if key.kind == DocumentKind::Flow.as_str() {
            let members = self.coordinator.iter().flat_map(|coordinator| coordinator.status().members);
            let members: Value = members.map(|member| Value::from(member.id)).collect();
            let mark = DesiredRecord::new(key.record_key(REMOVED), members);
            let earlier = records.load().await?.0.get(&mark.key).map(|earlier| earlier.revision);
            records.put(&mark, earlier).await?;
        }
        let Some(revision) = revision else { return Ok(()) };
        records.delete(&key.record_key(ROLLOUT), revision).await
    }

    /// Records on this host's disk which version of `key` it serves.
    pub(super) async fn mark_installed(
        &self,
        key: &SubjectKey,
        version: Option<&SubjectVersion>,
    ) -> Result<()> {
        let content = version.map(to_ordered_value).transpose()?;
        self.set_mark(key.record_key(INSTALLED), content).await
    }

    async fn mark_adopted(&self, is_adopted: bool) {
        // A full disk must not keep the host from following its rollouts.
        if let Err(error) = self.set_mark(adoption_mark(), is_adopted.then_some(Value::Null)).await {
            tracing::warn!(
                target: "kailash::host::rollouts::store",
                %error,
                "cannot record whether a cluster has the rollouts of this host"
            );
        }
    }

    /// Writes a mark, or deletes it if `content` is `None`. Each mark has one writer.
    async fn set_mark(&self, key: RecordKey, content: Option<Value>) -> Result<()> {
        let store = self.open_local().await?;
        let revision = store.load().await?.0.get(&key).map(|mark| mark.revision);
        match (content, revision) {
            (Some(content), _) => store.put(&DesiredRecord::new(key, content), revision).await.map(drop),
            (None, Some(revision)) => store.delete(&key, revision).await,
            (None, None) => Ok(()),
        }
    }
}

fn adoption_mark() -> RecordKey {
    RecordKey::new(ADOPTED, "cluster")
}

pub(super) fn unavailable(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, "rollout.unavailable", message).with_hint("repeat the request")
}
