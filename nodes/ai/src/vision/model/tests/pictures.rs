//! How a task finds the layout of a model's inputs and outputs.

use super::{
    onnx_file::{UINT8, integer, integers},
    *,
};

/// The number of boxes that YOLOv8 proposes for 64 x 64 pixels.
const PROPOSED: usize = 84;
/// A box in the middle of the picture, as its centre and size.
const MIDDLE: [f32; 4] = [32.0, 32.0, 32.0, 16.0];

/// Returns `count` rows, of which all but the `first` are zeros.
fn rows(first: &[f32], count: usize) -> Vec<Vec<f32>> {
    let mut rows = vec![first.to_vec()];
    rows.resize(count, vec![0.0; first.len()]);
    rows
}

fn columns(first: &[f32]) -> Vec<Vec<f32>> {
    first.iter().map(|number| rows(&[*number], PROPOSED).concat()).collect()
}

fn detector(output: &[Vec<f32>], names: &str) -> OnnxFile {
    OnnxFile::for_pictures().constant("output0", output).metadata("names", names)
}

fn with_masks(model: OnnxFile) -> OnnxFile {
    model.tensor("output1", &[1, 2, 4, 4], &[0.0; 32])
}

fn load(model: OnnxFile, config: &TaskConfig<'_>) -> Result<PictureModel> {
    let network = load_file(&FileAccess::default(), model.save().path().to_str().unwrap(), 1).unwrap();
    PictureModel::new(network, config)
}

/// Returns the message of the error with which `model` is refused.
fn refusal(model: OnnxFile, config: &TaskConfig<'_>) -> Option<String> {
    load(model, config).err().map(|error| error.message().to_owned())
}

#[tokio::test]
async fn each_export_of_yolo_gives_the_same_box() {
    let one = "{0: 'dog'}";
    let two = "{0: 'cat', 1: 'dog'}";
    let proposal = |rest: &[f32]| [&MIDDLE, rest].concat();
    let last = |rest: &[f32]| rows(&[&[16.0, 24.0, 48.0, 40.0, 0.9], rest].concat(), 300);
    let pose = |model: OnnxFile| model.metadata("task", "pose").metadata("kpt_shape", "[1, 3]");

    for (export, task, model) in [
        ("pose", "yolov8", pose(detector(&columns(&proposal(&[0.9, 30.0, 28.0, 0.8])), one))),
        ("masks", "yolov8", with_masks(detector(&columns(&proposal(&[0.1, 0.9, 3.0, 2.0])), two))),
        (
            "masks",
            "yolov5",
            with_masks(detector(&rows(&proposal(&[0.9, 0.1, 1.0, 3.0, 2.0]), 3 * PROPOSED), two)),
        ),
        ("one class", "yolov5", detector(&rows(&proposal(&[0.9, 1.0]), 3 * PROPOSED), one)),
        ("final boxes", "yolov5", detector(&last(&[1.0]), two)),
        ("final boxes", "yolov8", detector(&last(&[1.0]), two)),
        ("final boxes of one class", "yolov5", detector(&last(&[0.0]), one)),
        ("final poses", "yolov8", pose(detector(&last(&[0.0, 30.0, 28.0, 0.8]), one))),
        ("final masks", "yolov8", with_masks(detector(&last(&[1.0, 3.0, 2.0]), two))),
    ] {
        let boxes = result(&node(model, value!({"task": task})).unwrap(), wide_picture()).await.unwrap();
        assert_eq!(in_percent(&boxes), [("dog", [90, 25, 25, 75, 75])], "{export} under {task}");
    }
}

#[test]
fn output_that_contradicts_the_metadata_is_refused_at_loading() {
    let output = columns(&[&MIDDLE[..], &[0.9, 0.5]].concat());
    for (model, expected) in [
        (detector(&output, "{0: 'ship'}").metadata("task", "obb"), "`obb`"),
        (detector(&output, "{0: 'ship'}"), "2 classes, and the model names 1"),
    ] {
        let error = node(model, value!({"task": "yolov8"})).err().unwrap();
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn key_points_without_metadata_are_no_scores() {
    let model = detector(&columns(&[&MIDDLE[..], &[0.9, 30.0, 28.0, 0.8]].concat()), "");
    let error = result(&node(model, value!({"task": "yolov8"})).unwrap(), wide_picture()).await.unwrap_err();
    assert!(error.message().contains("30 as the score"), "{error}");
}

fn with_features(scores: &str) -> OnnxFile {
    OnnxFile::for_pictures().tensor("features", &[1, 4], &[9.0, 0.0, 0.0, 0.0]).tensor(
        scores,
        &[1, 2],
        &[0.0, 5.0],
    )
}

#[tokio::test]
async fn classifier_finds_its_scores_among_several_outputs() {
    for (scores, config) in [
        ("logits", value!({"task": "classify"})),
        ("head", value!({"task": "classify", "labels": ["good", "bad"]})),
        ("head", value!({"task": "classify", "output": "head"})),
    ] {
        let classes = result(&node(with_features(scores), config).unwrap(), wide_picture()).await.unwrap();
        assert_eq!(classes.as_list().unwrap()[0].get("class"), Some(&value!(1)), "{scores}");
    }
}

#[test]
fn unclear_outputs_are_refused_and_unclear_colours_are_a_warning() {
    let classify = |labels| TaskConfig { labels, ..TaskConfig::of(Task::Classify) };
    let of_keras = || OnnxFile::default().input("x", FLOAT, &[1, 8, 8, 3]).tensor("y", &[1, 2], &[0.0, 5.0]);

    assert_eq!(refusal(with_features("logits"), &classify(2)), None);
    assert!(refusal(with_features("logits"), &classify(3)).unwrap().contains("3 labels for the 2 classes"));
    assert!(refusal(with_features("head"), &classify(0)).unwrap().contains("several outputs"));
    assert!(load(of_keras(), &classify(0)).unwrap().doubt.unwrap().message().contains("Keras"));
    assert!(load(of_keras(), &TaskConfig { mean: Some([0.5; 3]), ..classify(0) }).unwrap().doubt.is_none());
}

#[tokio::test]
async fn each_form_of_input_gets_the_colours() {
    let green = picture::into_frame(RgbImage::from_pixel(6, 4, Rgb([0, 255, 0])), false).unwrap();
    for element in [FLOAT, UINT8] {
        for (shape, axes) in [([1, 3, 4, 6], [2, 3]), ([1, 4, 6, 3], [1, 2])] {
            let model = OnnxFile::default()
                .input("x", element, &shape)
                .node("Cast", "x", &["floats"], &[integer("to", FLOAT)])
                .node("ReduceMean", "floats", &["colours"], &[integers("axes", &axes)])
                .declare("colours");

            let config = value!({"task": "classify"});
            let classes = result(&node(model, config).unwrap(), green.clone()).await.unwrap();
            assert_eq!(classes.as_list().unwrap()[0].get("class"), Some(&value!(1)), "{element} {shape:?}");
        }
    }
}
