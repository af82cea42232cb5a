//! Tests the appending stage with a crash at each of its steps.

use std::{fs, path::Path};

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
    let mut stage = body.as_stage(Arc::new(inputs_of)).unwrap();
    *stage.state().unwrap() = state.clone();
    stage.resume(&flow_context()).await.unwrap();
    stage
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
        for crash_at in 0..8 {
            let folder = tempfile::tempdir().unwrap();
            let path = |name: &str| folder.path().join(name);
            fs::write(path("we"), text("5")).unwrap();
            let mut state = StageState::default();
            let mut stage = open(type_name, folder.path(), &state).await;
            let mut out = FlowOutput::default();
            let mut rest = batches;
            for step in 0.. {
                let lengths =
                    ["mo", "tu", "we"].map(|name| (name, fs::read(path(name)).unwrap_or_default().len()));
                let is_due = stage.next_wake(&flow_context()).is_some();
                match rest.first().and_then(Value::as_list) {
                    _ if is_due => stage.wake(&flow_context(), &mut out).await.unwrap(),
                    Some(batch) => {
                        stage.process(0, Item::all(batch.to_vec()), &flow_context(), &mut out).await.unwrap();
                    }
                    None => break,
                }
                if step == crash_at {
                    // The last byte of each write is lost, and so is the checkpoint.
                    for (name, length) in lengths {
                        let content = fs::read(path(name)).unwrap_or_default();
                        if content.len() > length {
                            fs::write(path(name), &content[..content.len() - 1]).unwrap();
                        }
                    }
                    stage = open(type_name, folder.path(), &state).await;
                } else {
                    state = stage.state().unwrap().clone();
                    rest = &rest[usize::from(!is_due)..];
                }
            }
            let written = ["mo", "tu", "we"].map(|name| fs::read_to_string(path(name)).unwrap());
            assert_eq!(written, ["1124", "33", "55"].map(text), "{type_name}, crash at {crash_at}");
        }
    }
}

/// Passes a batch, and lets the stage write what waits.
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
        [(value!([7, 2]), "input.kind".to_owned()), (value!(["no/such", 1]), "io.not_found".to_owned())]
    );
    assert_eq!(fs::read_to_string(folder.path().join("mo")).unwrap(), "3\n");
}
