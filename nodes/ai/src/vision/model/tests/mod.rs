//! Tests of `ONNXModel`, with UltraFace and with models that the tests write.

mod needs_science;
mod onnx_file;
mod pictures;
mod tables;
mod whole_numbers;

use image::{Rgb, RgbImage};
use kailash_core::{Array, Numbers, Services, testing::NodeTest, value};
use onnx_file::{FLOAT, INT64, OnnxFile};

use super::*;
use crate::vision::{
    FaceDetector,
    testing::{example, with_policy},
};

/// The file is gone when the node runs, so every test also shows that the model is loaded only once.
fn node(model: OnnxFile, config: Value) -> Result<NodeTest> {
    let file = model.save();
    let mut config = config.into_map().unwrap();
    config.insert("model_path", file.path().to_str().unwrap());
    NodeTest::new::<OnnxModel>(config.into(), &Services::default())
}

async fn result(node: &NodeTest, input: Value) -> Result<Value> {
    Ok(node.run(value!({"input": input})).await?.remove("result").unwrap())
}

/// A black picture that fills rows 16 to 48 of a letterbox of 64 x 64.
fn wide_picture() -> Value {
    picture::into_frame(RgbImage::new(128, 64), false).unwrap()
}

/// Returns the label, the score and the corners of each box, in percent.
fn in_percent(boxes: &Value) -> Vec<(&str, [i64; 5])> {
    let percent = |found: &Value, key| (found.get(key).unwrap().as_f64().unwrap() * 100.0).round() as i64;
    let boxes = boxes.as_list().unwrap().iter();
    let numbers = |found| ["score", "x0", "y0", "x1", "y1"].map(|key| percent(found, key));
    boxes.map(|found| (found.get("label").unwrap().as_str().unwrap(), numbers(found))).collect()
}

#[tokio::test]
async fn yolo_layouts_give_the_same_boxes_outside_the_letterbox() {
    // Centre, size, and the scores of two classes: a box, its duplicate, another class there, and a weak box.
    let mut candidates = vec![
        [32.0, 32.0, 32.0, 16.0, 0.8, 0.1],
        [33.0, 32.0, 32.0, 16.0, 0.6, 0.1],
        [32.0, 24.0, 32.0, 32.0, 0.1, 0.5],
        [8.0, 20.0, 4.0, 4.0, 0.2, 0.1],
    ];
    candidates.resize(12, [0.0; 6]);
    let v5: Vec<_> =
        candidates.iter().map(|&[x, y, w, h, a, b]| vec![x, y, w, h, 0.8, a / 0.8, b / 0.8]).collect();
    let v8: Vec<Vec<f32>> =
        (0..6).map(|row| candidates.iter().map(|candidate| candidate[row]).collect()).collect();
    for (task, other_task, rows) in [("yolov5", "yolov8", v5), ("yolov8", "yolov5", v8)] {
        let names = r#"{0: 'traffic light', 1: "driver's cab"}"#;
        let model = || OnnxFile::for_pictures().constant("output0", &rows).metadata("names", names);
        let boxes = result(&node(model(), value!({"task": task})).unwrap(), wide_picture()).await.unwrap();
        let expected = [("traffic light", [80, 25, 25, 75, 75]), ("driver's cab", [50, 25, 0, 75, 75])];
        assert_eq!(in_percent(&boxes), expected, "{task}");
        assert_eq!(node(model(), value!({"task": other_task})).err().unwrap().code(), "onnx.model");
    }
}

#[tokio::test]
async fn detr_leaves_out_queries_without_an_object() {
    let model = OnnxFile::for_pictures()
        .input("pixel_mask", INT64, &[1, 8, 8])
        .constant("pred_boxes", &[vec![0.5, 0.5, 0.2, 0.4], vec![0.5; 4]])
        .constant("logits", &[vec![0.0, 18_f32.ln(), 0.0], vec![0.0, 0.0, 9.0]]);
    let node = node(model, value!({"task": "detr", "labels": ["cat", "cup"]})).unwrap();
    assert_eq!(in_percent(&result(&node, wide_picture()).await.unwrap()), [("cup", [90, 40, 30, 60, 70])]);
}

#[tokio::test]
async fn classifier_sees_the_centre_and_names_the_best_classes() {
    let labels = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&labels, "red\r\ngreen\r\nblue\r\n").unwrap();
    let model = OnnxFile::for_pictures().output("colours", "GlobalAveragePool", &["images"]);
    let config = value!({
        "task": "classify", "top": 2, "labels_path": (labels.path().to_str()), "mean": [0, 0, 0], "std": [0.5, 0.5, 0.5]
    });
    let colour = |x, _| Rgb(if (64..128).contains(&x) { [0, 255, 51] } else { [255, 0, 0] });
    let frame = picture::into_frame(RgbImage::from_fn(192, 64, colour), false).unwrap();
    let classes = result(&node(model, config).unwrap(), frame).await.unwrap();
    let [first, second] = classes.as_list().unwrap() else { panic!("{classes:?}") };
    assert_eq!((first.get("label"), second.get("label")), (Some(&value!("green")), Some(&value!("blue"))));
    // The softmax of 0, 2 and 0.4.
    assert!((first.get("score").unwrap().as_f64().unwrap() - 0.748).abs() < 0.001, "{first:?}");
}

#[tokio::test]
async fn tensors_pass_as_arrays_or_lists_in_the_types_of_the_model() {
    let model = OnnxFile::default()
        .input("a", FLOAT, &[1, 2])
        .input("n", INT64, &[2])
        .output("sum", "Add", &["a", "a"])
        .output("square", "Mul", &["n", "n"]);
    let node = node(model, value!({})).unwrap();
    let row =
        |numbers: [f32; 2]| Value::from(Array::with_shape(Numbers::F32(numbers.into()), vec![1, 2]).unwrap());
    for a in [value!([[1, 2.5]]), row([1.0, 2.5])] {
        let outputs = result(&node, value!({"a": a, "n": [3, 4]})).await.unwrap();
        assert_eq!(outputs.get("sum"), Some(&row([2.0, 5.0])));
        assert_eq!(outputs.get("square"), Some(&Array::new(Numbers::I32([9, 16].into())).into()));
    }
    for (input, expected) in [
        (value!([[1, 2]]), "`a` is missing"),
        (value!({"a": [[1], [2, 3]], "n": [3, 4]}), "equal lengths"),
        (value!({"a": [[1, 2]], "n": [3.5, 4]}), "3.5 does not fit"),
        (value!({"a": [1, 2, 3], "n": [3, 4]}), "fails on its input"),
    ] {
        let error = result(&node, input).await.unwrap_err();
        assert!(error.code() == "onnx.input" && error.message().contains(expected), "{error}");
    }
}

#[test]
fn unfit_model_is_rejected_before_the_first_item() {
    let unknown = OnnxFile::for_pictures().output("out", "Levitate", &["images"]);
    let error = node(unknown, value!({})).err().unwrap();
    assert!(error.code() == "onnx.operator" && error.message().contains("Levitate"), "{error}");
    let model = || OnnxFile::for_pictures().output("out", "Relu", &["images"]);
    let flat = OnnxFile::default().input("x", FLOAT, &[1, 2]).output("out", "Relu", &["x"]);
    for (model, config, expected) in [
        (model(), value!({"task": "detr"}), "no output `logits`"),
        (model(), value!({"task": "yolov8", "size": [640, 640]}), "only the size [64, 64]"),
        (model(), value!({"min_score": 0.5}), "needs a `task`"),
        (model(), value!({"cached_model": "other"}), "either"),
        (flat, value!({"task": "classify"}), "[1, 3, height, width]"),
    ] {
        let error = node(model, config).err().unwrap();
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn ultraface_from_the_cache_finds_what_the_face_detector_finds() {
    let folder = tempfile::tempdir().unwrap();
    let file = example("version-RFB-320.onnx");
    let cache = ModelCache::open(folder.path(), 1 << 30).unwrap();
    cache.add_local(file.as_ref(), Some("faces"), false).unwrap();
    let services = Services::builder().with(cache).unwrap().build();
    let photo = Value::bytes(std::fs::read(example("astronaut.png")).unwrap());
    let general =
        NodeTest::new::<OnnxModel>(value!({"cached_model": "faces", "task": "ultraface"}), &services);
    let outputs = general.unwrap().run(value!({"input": (photo.clone())})).await.unwrap();

    let special = NodeTest::new::<FaceDetector>(value!({"model_path": file}), &services).unwrap();
    let faces = special.run(value!({"image": (photo.clone())})).await.unwrap().remove("faces").unwrap();
    let mut face = faces.as_list().unwrap()[0].clone().into_map().unwrap();
    face.extend(value!({"class": 0, "label": "face"}).into_map().unwrap());
    let boxes = Value::list(vec![face.into()]);
    assert_eq!(outputs.get("result"), Some(&boxes));
    assert_eq!(outputs.get("annotated"), Some(&annotated(photo, boxes)));
    let missing = NodeTest::new::<OnnxModel>(value!({"cached_model": "other"}), &services);
    assert_eq!(missing.err().unwrap().code(), "model_file.missing");
}

#[test]
fn model_and_labels_must_be_readable_under_the_policy() {
    let services = with_policy(&value!({"read": [(example("version-RFB-320.onnx"))]}));
    let outside = example("coffee.png");
    for config in [
        value!({"model_path": (outside.as_str())}),
        value!({"model_path": (example("version-RFB-320.onnx")), "task": "ultraface", "labels_path": outside}),
    ] {
        assert_eq!(NodeTest::new::<OnnxModel>(config, &services).err().unwrap().code(), "policy.file");
    }
}
