//! Models without a task: rows of numbers, files of weights, and precision.

use std::fs;

use proptest::prelude::*;

use super::{
    onnx_file::{DOUBLE, floats, integer, integers, texts},
    *,
};

/// The attributes of a tree that says `worn` if the second number exceeds 2.
fn tree() -> Vec<Vec<u8>> {
    vec![
        integers("nodes_treeids", &[0, 0, 0]),
        integers("nodes_nodeids", &[0, 1, 2]),
        integers("nodes_featureids", &[1, 0, 0]),
        texts("nodes_modes", &["BRANCH_LEQ", "LEAF", "LEAF"]),
        floats("nodes_values", &[2.0, 0.0, 0.0]),
        integers("nodes_truenodeids", &[1, 0, 0]),
        integers("nodes_falsenodeids", &[2, 0, 0]),
        integers("class_treeids", &[0, 0]),
        integers("class_nodeids", &[1, 2]),
        integers("class_ids", &[0, 0]),
        floats("class_weights", &[0.25, 1.0]),
        integers("classlabels_int64s", &[0, 1]),
    ]
}

fn classifier(tree: &[Vec<u8>]) -> OnnxFile {
    OnnxFile::default()
        .input("X", FLOAT, &[1, 2])
        .node("ml.TreeEnsembleClassifier", "X", &["label", "scores"], tree)
        .node("ml.ZipMap", "scores", &["chances"], &[texts("classlabels_strings", &["ok", "worn"])])
        .declare("label")
        .declare("chances")
}

#[tokio::test]
async fn single_row_gives_results_without_a_batch() {
    let node = node(classifier(&tree()), value!({})).unwrap();
    let chances = value!({"ok": 0.75, "worn": 0.25});

    let of_row = result(&node, value!([70, 1.5])).await.unwrap();
    assert_eq!(of_row, value!({"label": 0, "chances": (chances.clone())}));
    let of_batch = result(&node, value!([[70, 1.5]])).await.unwrap();
    assert_eq!(of_batch.get("chances"), Some(&value!([chances])));
}

#[tokio::test]
async fn model_of_one_column_takes_an_item_a_row_or_records() {
    let model = OnnxFile::default().input("load", FLOAT, &[1, 1]).output("y", "Neg", &["load"]);
    let node = node(model, value!({})).unwrap();
    for (input, expected) in [
        (value!({"load": 2, "other": "a"}), value!(-2.0)),
        (value!([2]), value!(-2.0)),
        (value!([{"load": 2}]), value!([[-2.0]])),
    ] {
        let outputs = result(&node, input.clone()).await.unwrap();
        assert_eq!(kailash_core::json::arrays_as_lists(&outputs), value!({"y": expected}), "{input:?}");
    }
}

#[tokio::test]
async fn unfit_row_is_refused_with_the_cause() {
    let node = node(classifier(&tree()), value!({})).unwrap();
    for (row, expected) in [
        (value!([70]), "it takes `X` (float [1, 2]), not the shape [1]"),
        (value!([70, null]), "a number is missing"),
        (value!([70, "1.5"]), "not text"),
    ] {
        let error = result(&node, row).await.unwrap_err();
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn imputer_of_one_column_lets_no_other_be_missing() {
    let model = OnnxFile::default()
        .input("load", FLOAT, &[1, 1])
        .input("heat", FLOAT, &[1, 1])
        .node("ml.Imputer", "load", &["filled"], &[floats("imputed_value_floats", &[5.0])])
        .output("y", "Add", &["filled", "heat"]);
    let node = node(model, value!({})).unwrap();

    assert!(result(&node, value!({"load": null, "heat": 1})).await.is_ok());
    let error = result(&node, value!({"load": 1, "heat": null})).await.unwrap_err();
    assert!(error.message().contains("a number is missing"), "{error}");
}

#[tokio::test]
async fn tree_with_a_cycle_fails_and_does_not_hang() {
    let mut tree = tree();
    tree[5] = integers("nodes_truenodeids", &[0, 0, 0]);
    let error = result(&node(classifier(&tree), value!({})).unwrap(), value!([0, 0])).await.unwrap_err();
    assert!(error.message().contains("cycle"), "{error}");
}

#[tokio::test]
async fn search_chooses_among_equal_numbers_as_the_model_demands() {
    for (operator, takes_last, expected) in
        [("ArgMax", 0, 1), ("ArgMin", 0, 0), ("ArgMax", 1, 2), ("ArgMin", 1, 3)]
    {
        let attributes = [integer("axis", 1), integer("select_last_index", takes_last)];
        let model = OnnxFile::default()
            .input("x", FLOAT, &[1, 4])
            .node(operator, "x", &["y"], &attributes)
            .declare("y");
        let found = result(&node(model, value!({})).unwrap(), value!([0, 5, 5, 0])).await.unwrap();
        assert_eq!(found, value!({"y": expected}), "{operator} {takes_last}");
    }
}

#[test]
fn unknown_operator_of_scikit_learn_is_named() {
    let model =
        OnnxFile::default().input("X", FLOAT, &[1]).node("ml.DictVectorizer", "X", &["y"], &[]).declare("y");
    let error = node(model, value!({})).err().unwrap();
    assert!(error.message().contains("`DictVectorizer`"), "{error}");
}

proptest! {
    #[test]
    fn damaged_model_is_an_error_and_no_panic(changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4)) {
        let file = classifier(&tree()).save();
        let mut content = fs::read(&file).unwrap();
        for (place, byte) in changes {
            *place.get_mut(&mut content) = byte % 8;
        }
        fs::write(&file, content).unwrap();

        let network = load_file(&FileAccess::default(), file.path().to_str().unwrap(), 1);
        let outcome = network.and_then(|network| tensors::run(&network, &value!([70, 1.5])));
        prop_assert!(outcome.err().is_none_or(|error| error.code().starts_with("onnx.")));
    }
}

#[tokio::test]
async fn weights_are_read_beside_the_model_and_within_the_policy() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("model.onnx");
    let load = |location: &str, services: &Services| {
        let model = OnnxFile::default().input("x", FLOAT, &[2]).external("w", location).output(
            "y",
            "Add",
            &["x", "w"],
        );
        fs::copy(model.save(), &path).unwrap();
        NodeTest::new::<OnnxModel>(value!({"model_path": (path.to_str())}), services)
    };
    fs::write(folder.path().join("weights.bin"), [1_f32, 2.0].map(f32::to_le_bytes).concat()).unwrap();

    let sums = result(&load("weights.bin", &Services::default()).unwrap(), value!([10, 20])).await.unwrap();
    assert_eq!(sums.get("y"), Some(&Array::from(vec![11_f32, 22.0]).into()));

    let missing = load("other.bin", &Services::default()).err().unwrap();
    assert!(missing.hint().unwrap().contains("`other.bin`"), "{missing}");
    let elsewhere = load("../weights.bin", &Services::default()).err().unwrap();
    assert!(elsewhere.message().contains("not beside it"), "{elsewhere}");
    let only_the_model = with_policy(&value!({"read": [(path.to_str())]}));
    assert_eq!(load("weights.bin", &only_the_model).err().unwrap().code(), "policy.file");
}

#[test]
fn model_for_doubles_loads_with_a_warning() {
    let warning_for = |element| {
        let file = OnnxFile::default().input("x", element, &[2]).output("y", "Neg", &["x"]).save();
        load_file(&FileAccess::default(), file.path().to_str().unwrap(), 1).unwrap().warnings.pop()
    };
    assert!(warning_for(FLOAT).is_none());
    assert!(warning_for(DOUBLE).unwrap().message().contains("float64"));
}
