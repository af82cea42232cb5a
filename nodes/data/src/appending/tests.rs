//! Tests the appending stage with a crash at each of its steps.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kailash_core::{Registry, Services, node::Whole, testing::NodeTest, value};
use kailash_nodes_kit::{
    files::WorkDir,
    testing::{FlowOutput, flow_context},
};

use super::*;

/// Opens a writer with a file for each day, for items such as `["mo", 1]`.
async fn open(type_name: &'static str, folder: &Path, state: &StageState) -> Box<dyn Stage> {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    let services = Services::builder().with(WorkDir(folder.into())).unwrap().build();
    let node =
        NodeTest::from_registry(&registry, type_name, value!({"append": true}), &services, &[]).unwrap();
    let Some(Whole::Future(body)) = node.body().whole.clone() else { panic!("not a writer") };
    let inputs_of = move |item: &Value, _: &Context| {
        let [day, number] = item.as_list().unwrap() else { panic!("not a pair") };
        node.inputs(match type_name {
            "TextWriter" => value!({"file_path": (day.clone()), "text": (number.to_json()? + "\n")}),
            _ if number.as_map().is_some() => {
                value!({"file_path": (day.clone()), "data": [(number.clone())]})
            }
            _ => value!({"file_path": (day.clone()), "data": [{"n": (number.clone())}]}),
        })
    };
    let mut stage = body.as_stage(Arc::new(inputs_of), Arc::new(|_, outputs, _| Ok(outputs))).unwrap();
    *stage.state().unwrap() = state.clone();
    stage.resume(&flow_context()).await.unwrap();
    stage
}

/// A writer whose checkpoints a test makes or loses.
struct Writer {
    type_name: &'static str,
    folder: PathBuf,
    stage: Box<dyn Stage>,
    out: StoringOutput,
}

#[derive(Default)]
struct StoringOutput {
    state: StageState,
    commits: usize,
}

#[async_trait]
impl Emit for StoringOutput {
    async fn emit(&mut self, _: usize, _: Vec<Item>) -> Result<()> {
        Ok(())
    }

    fn commit(&mut self, state: &mut StageState) -> Result<()> {
        self.state = state.clone();
        self.commits += 1;
        Ok(())
    }
}

impl Writer {
    async fn new(type_name: &'static str, folder: &Path) -> Self {
        let stage = open(type_name, folder, &StageState::default()).await;
        Self { type_name, folder: folder.into(), stage, out: StoringOutput::default() }
    }

    /// Writes a batch without its checkpoint.
    async fn write(&mut self, batch: &Value) {
        let items = Item::all(batch.as_list().unwrap().to_vec());
        self.stage.process(0, items, &flow_context(), &mut self.out).await.unwrap();
    }

    async fn pass(&mut self, batch: &Value) {
        self.write(batch).await;
        self.out.state = self.stage.state().unwrap().clone();
    }

    async fn crash(&mut self) {
        self.stage = open(self.type_name, &self.folder, &self.out.state).await;
    }

    fn content(&self) -> String {
        fs::read_to_string(self.folder.join("mo")).unwrap()
    }
}

#[tokio::test]
async fn each_row_is_written_once_and_whole_after_a_crash_at_any_step() {
    let batches =
        value!([[["mo", 1], ["mo", 1]], [["mo", 2], ["tu", 3], ["mo", 4]], [["tu", 3]], [["we", 5]]]);
    let batches = batches.as_list().unwrap();
    for (type_name, header, row) in
        [("CSVWriter", "n\n", "#\n"), ("JSONLinesWriter", "", "{\"n\":#}\n"), ("TextWriter", "", "#\n")]
    {
        let text = |numbers: &str| {
            header.to_owned() + &numbers.chars().map(|n| row.replace('#', &n.to_string())).collect::<String>()
        };
        for crash_at in 0..batches.len() {
            let folder = tempfile::tempdir().unwrap();
            let path = |name: &str| folder.path().join(name);
            fs::write(path("we"), text("5")).unwrap();
            let mut writer = Writer::new(type_name, folder.path()).await;
            for (step, batch) in batches.iter().enumerate() {
                if step == crash_at {
                    let lengths =
                        ["mo", "tu", "we"].map(|name| (name, fs::read(path(name)).unwrap_or_default().len()));
                    writer.write(batch).await;
                    // The last byte of each write is lost, and so is the checkpoint.
                    for (name, length) in lengths {
                        let content = fs::read(path(name)).unwrap_or_default();
                        if content.len() > length {
                            fs::write(path(name), &content[..content.len() - 1]).unwrap();
                        }
                    }
                    writer.crash().await;
                }
                writer.pass(batch).await;
            }
            let written = ["mo", "tu", "we"].map(|name| fs::read_to_string(path(name)).unwrap());
            assert_eq!(written, ["1124", "33", "55"].map(text), "{type_name}, crash at {crash_at}");
        }
    }
}

#[tokio::test]
async fn only_the_first_batch_of_a_sole_writer_needs_a_further_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let mut writer = Writer::new("CSVWriter", folder.path()).await;
    for number in 0..3 {
        writer.pass(&value!([["mo", number]])).await;
    }
    assert_eq!(writer.out.commits, 1);
}

#[tokio::test]
async fn rows_between_those_of_another_writer_are_written_once() {
    let folder = tempfile::tempdir().unwrap();
    let mut writer = Writer::new("CSVWriter", folder.path()).await;
    let mut other = Writer::new("CSVWriter", folder.path()).await;
    writer.pass(&value!([["mo", 1]])).await;

    // The other writer comes after the interrupted batch, which comes again with a further row.
    writer.write(&value!([["mo", 2]])).await;
    other.pass(&value!([["mo", 70]])).await;
    writer.crash().await;
    writer.write(&value!([["mo", 2], ["mo", 3]])).await;
    writer.crash().await;
    writer.pass(&value!([["mo", 2], ["mo", 3]])).await;

    // It also comes before one, with an equal row.
    other.pass(&value!([["mo", 4]])).await;
    writer.write(&value!([["mo", 4]])).await;
    other.pass(&value!([["mo", 71]])).await;
    writer.crash().await;
    writer.pass(&value!([["mo", 4]])).await;

    assert_eq!(writer.content(), "n\n1\n2\n70\n3\n4\n4\n71\n");
}

#[tokio::test]
async fn rows_around_a_new_column_are_written_once() {
    let folder = tempfile::tempdir().unwrap();
    let mut writer = Writer::new("CSVWriter", folder.path()).await;
    writer.pass(&value!([["mo", {"a": 1}], ["mo", {"a": 2}]])).await;
    writer.write(&value!([["mo", {"a": 3}]])).await;

    let batch = value!([["mo", {"a": 3}], ["mo", {"a": 4, "b": 5}]]);
    for _ in 0..2 {
        writer.crash().await;
        writer.write(&batch).await;
    }
    writer.pass(&value!([["mo", {"b": 6}]])).await;

    assert_eq!(writer.content(), "a,b\n1,\n2,\n3,\n4,5\n,6\n");
}

#[tokio::test]
async fn items_that_wait_in_the_state_of_an_earlier_release_are_written() {
    let folder = tempfile::tempdir().unwrap();
    let mut state = StageState::default();
    state.set(length_key("mo"), 0);
    state.set(WAITING_KEY, value!([{"item": ["mo", 1], "file_path": "mo"}]));

    let mut stage = open("TextWriter", folder.path(), &state).await;
    assert_eq!(stage.next_wake(&flow_context()), Some(Duration::ZERO));
    stage.wake(&flow_context(), &mut FlowOutput::default()).await.unwrap();

    assert_eq!(stage.next_wake(&flow_context()), None);
    assert_eq!(fs::read_to_string(folder.path().join("mo")).unwrap(), "1\n");
}

/// Passes a batch to its end.
async fn pass(stage: &mut dyn Stage, batch: &[Value]) {
    let mut out = FlowOutput::default();
    stage.process(0, Item::all(batch.to_vec()), &flow_context(), &mut out).await.unwrap();
    stage.finish(&flow_context(), &mut out).await.unwrap();
    assert_eq!(out.failed, []);
}

#[tokio::test]
async fn row_with_a_new_key_adds_a_column() {
    let folder = tempfile::tempdir().unwrap();
    let mut stage = open("CSVWriter", folder.path(), &StageState::default()).await;
    for row in [value!({"a": 1}), value!({"a": 2, "b": 3}), value!({"b": 4})] {
        pass(&mut *stage, &[value!(["mo", row])]).await;
    }
    assert_eq!(fs::read_to_string(folder.path().join("mo")).unwrap(), "a,b\n1,\n2,3\n,4\n");
}

#[tokio::test]
async fn equal_row_of_another_writer_is_not_taken_for_a_repeated_one() {
    let folder = tempfile::tempdir().unwrap();
    let mut stage = open("TextWriter", folder.path(), &StageState::default()).await;
    for _ in 0..2 {
        pass(&mut *stage, &[value!(["mo", 1]), value!(["./mo", 1])]).await;
    }
    assert_eq!(fs::read_to_string(folder.path().join("mo")).unwrap(), "1\n".repeat(4));
}

#[tokio::test]
async fn item_for_an_unusable_file_fails_alone() {
    let folder = tempfile::tempdir().unwrap();
    let mut stage = open("TextWriter", folder.path(), &StageState::default()).await;
    let mut out = FlowOutput::default();
    let items = Item::all([value!(["no/such", 1]), value!([7, 2]), value!(["mo", 3])]);
    stage.process(0, items, &flow_context(), &mut out).await.unwrap();
    stage.finish(&flow_context(), &mut out).await.unwrap();
    assert_eq!(
        out.failed,
        [(value!(["no/such", 1]), "io.not_found".to_owned()), (value!([7, 2]), "input.kind".to_owned())]
    );
    assert_eq!(fs::read_to_string(folder.path().join("mo")).unwrap(), "3\n");
}
