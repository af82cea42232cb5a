//! Runs an endless source in a temporary folder as a flow would, with restarts. Tests pause tokio's clock.

use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
    time::Duration,
};

use kailash_core::{
    Registry, Services, Value,
    node::{Source, StageState},
    testing::NodeTest,
};
use kailash_nodes_kit::{
    files::WorkDir,
    testing::{FlowOutput, flow_context},
};
use tokio::time::Instant;

pub(crate) struct SourceFixture {
    dir: tempfile::TempDir,
    node: Option<NodeTest>,
    source: Option<Box<dyn Source>>,
    /// The last checkpoint.
    pub(crate) state: StageState,
    pub(crate) out: FlowOutput,
}

impl SourceFixture {
    pub(crate) fn new(type_name: &str, config: Value) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut fixture =
            Self { dir, node: None, source: None, state: StageState::default(), out: FlowOutput::default() };
        fixture.configure(type_name, config);
        fixture
    }

    /// Replaces the node, and keeps its state.
    pub(crate) fn configure(&mut self, type_name: &str, config: Value) {
        let mut registry = Registry::new();
        super::register(&mut registry).unwrap();
        let services = Services::builder().with(WorkDir(self.dir.path().into())).unwrap().build();
        self.node = Some(NodeTest::from_registry(&registry, type_name, config, &services, &[]).unwrap());
        self.stop();
    }

    pub(crate) fn node(&self) -> &NodeTest {
        self.node.as_ref().unwrap()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn append(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        let mut file = File::options().append(true).create(true).open(self.path(name)).unwrap();
        file.write_all(content.as_ref()).unwrap();
    }

    pub(crate) fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    pub(crate) fn stop(&mut self) {
        self.source = None;
    }

    pub(crate) async fn pull(&mut self) {
        let mut source = self.source.take().unwrap_or_else(|| {
            let mut source = self.node().source(&flow_context()).unwrap();
            *source.state().unwrap() = self.state.clone();
            source
        });
        source.pull(&flow_context(), &mut self.out).await.unwrap();
        for (key, value) in source.state().unwrap().take_changes() {
            self.state.restore(&key, value);
        }
        self.source = Some(source);
    }

    /// Pulls for `seconds`, and takes what the source has emitted.
    pub(crate) async fn run(&mut self, seconds: f64) -> Vec<Value> {
        let end = Instant::now() + Duration::from_secs_f64(seconds);
        while Instant::now() < end {
            self.pull().await;
        }
        std::mem::take(&mut self.out.items)
    }
}
