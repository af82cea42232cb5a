//! An orchestrator for the tests of nodes. It runs the state machine of migrations in memory, and moves nothing.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use kailash_core::{Error, Result, Services, Text, exec::Timestamp};
use kailash_edge::{
    desired::Revised,
    orchestration::{
        ClusterView, Migration, MigrationCommand, MigrationProgress, MigrationRequest, MigrationStep,
        MovedWorkload, Orchestration, Orchestrator,
    },
    placement::Candidate,
};

/// The size of every migration.
pub(super) const BYTES: u64 = 1000;

/// Migrations advance only while a node waits for them, by one second a step.
#[derive(Default)]
pub(super) struct TestOrchestrator {
    pub(super) candidates: Vec<Candidate>,
    /// The step that fails with `migration.hash`.
    pub(super) failing_step: Option<MigrationStep>,
    pub(super) view: Mutex<ClusterView>,
}

impl TestOrchestrator {
    /// Returns services that reach the orchestrator for as long as it lives.
    pub(super) fn services(self: &Arc<Self>) -> Services {
        let orchestration = Orchestration::default();
        let orchestrator = Arc::downgrade(self);
        orchestration.attach(orchestrator);
        Services::builder().with(orchestration).unwrap().build()
    }

    fn snapshot(&self) -> ClusterView {
        self.view.lock().unwrap().clone()
    }

    fn load(&self, id: &str) -> Result<Migration> {
        let stored = self.snapshot().migrations.get(id).map(|stored| (*stored.value).clone());
        stored.ok_or_else(|| Error::missing("migration.unknown", format!("there is no migration {id}")))
    }

    fn store(&self, migration: Migration) -> Migration {
        self.view.lock().unwrap().migrations.insert(migration.id.clone(), Revised::new(1, migration.clone()));
        migration
    }
}

fn at_second(second: usize) -> Timestamp {
    Timestamp::from_unix_millis(1_800_000_000_000 + 1000 * second as i64)
}

#[async_trait]
impl Orchestrator for TestOrchestrator {
    fn host(&self) -> Text {
        "a".into()
    }

    async fn view(&self, _measure: bool) -> Result<Arc<ClusterView>> {
        Ok(Arc::new(self.snapshot()))
    }

    async fn candidates(&self) -> Result<Vec<Candidate>> {
        Ok(self.candidates.clone())
    }

    async fn plan(&self, request: MigrationRequest) -> Result<Migration> {
        let number = self.snapshot().migrations.len();
        // Later plans have smaller ids, so the order of the ids is not that of the times.
        let mut migration = Migration::planned(format!("m{}", 9 - number).into(), request, at_second(number));
        migration.size_estimate = BYTES;
        migration.estimated_duration_s = 2.5;
        Ok(self.store(migration))
    }

    async fn command(&self, id: &str, command: MigrationCommand) -> Result<Migration> {
        Ok(self.store(self.load(id)?.commanded(&command, &self.snapshot(), at_second(10))?))
    }

    async fn progress(&self, id: &str) -> Result<MigrationProgress> {
        Ok(MigrationProgress { migration: self.load(id)?, waits_for: None })
    }

    async fn wait(&self, id: &str) -> Result<Migration> {
        let mut migration = self.load(id)?;
        let view = self.snapshot();
        for now in (10..).map(at_second) {
            let hosts = [&migration.request.source, &migration.request.target];
            let step = hosts.iter().find_map(|host| migration.step(host, &view));
            match step {
                None | Some(MigrationStep::Hold) => break,
                step if step == self.failing_step => {
                    migration = migration.failed(&Error::invalid("migration.hash", "the hashes differ"), now);
                }
                Some(step) => {
                    if step == MigrationStep::Copy {
                        migration.transferred_bytes = BYTES;
                        migration.wire_bytes = BYTES / 2;
                    }
                    let moved = migration.batch().iter().map(|workload| MovedWorkload {
                        workload: workload.clone(),
                        pause_ms: Some(3.0),
                        content_hash: Some("abc".into()),
                    });
                    migration = migration.advanced(moved.collect(), now);
                }
            }
        }
        Ok(self.store(migration))
    }

    async fn set_migrator(&self, is_active: bool) -> Result<()> {
        self.view.lock().unwrap().migrator = Some(Revised::new(1, is_active));
        Ok(())
    }
}
