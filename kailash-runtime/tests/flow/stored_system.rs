//! Resumes a flow of functions that 0.1.0 stopped halfway, with the state of a source and of a keyed stage.

use std::{fs, path::Path, sync::mpsc};

use kailash_core::{
    Registry, Services,
    workflow::{Params, Qos},
};
use kailash_runtime::{FlowRuntime, System};

const FROZEN_FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/checks/released/data/system-flow");
const ITEMS: u32 = 3000;

/// The flow that wrote the frozen folder. It sums the numbers up to [`ITEMS`] by their remainder.
fn sums(totals: mpsc::Sender<u32>) -> System {
    let mut system = System::new("kept", Registry::new());
    let numbers = system.source_from("numbers", 0_u32, |last| {
        *last += 1;
        (*last <= ITEMS).then_some(*last)
    });
    let total = system.stage_by(
        "total",
        |n: &u32| (n % 3).to_string(),
        0_u32,
        |sum: &mut u32, n: u32| {
            *sum += n;
            Some(*sum)
        },
    );
    let keep = system.sink("keep", move |total: u32| totals.send(total).expect("the test receives"));

    system.link(&numbers).to(&total).qos(Qos::Durable).to(&keep).qos(Qos::Durable);
    system
}

fn copy_folder(source: &Path, target: &Path) {
    fs::create_dir_all(target).expect("a folder");
    for entry in fs::read_dir(source).expect("the stored data") {
        let entry = entry.expect("an entry");
        let target = target.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("a copy");
        }
    }
}

#[tokio::test]
async fn stored_flow_of_functions_continues() {
    let folder = tempfile::tempdir().expect("a folder");
    copy_folder(Path::new(FROZEN_FOLDER), folder.path());
    let (sender, receiver) = mpsc::channel();
    let workflow = sums(sender).workflow().expect("a workflow");

    let runtime = FlowRuntime::new(Services::default()).in_folder(folder.path());
    runtime.start(&workflow, &Params::new()).expect("the stored flow").wait().await.expect("its end");

    let totals: Vec<u32> = receiver.try_iter().collect();
    assert!(totals.len() < ITEMS as usize, "the flow began again");

    // Lost state of a key, or an item that counts twice, would change the last sums.
    let last_sums = [0, 1, 2].map(|remainder| (1..=ITEMS).filter(|n| n % 3 == remainder).sum::<u32>());
    for sum in &last_sums {
        assert!(totals.contains(sum), "{sum} is not in {totals:?}");
    }
    assert_eq!(totals.iter().max(), last_sums.iter().max());
}
