//! `FaceDetector`: detects faces in an image.

use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec, StreamAdapter,
    },
    ports,
};
use kailash_nodes_kit::policy::FileAccess;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    check_share, codec,
    draw::draw_outline,
    model::{DEFAULT_THREADS, PictureModel, Task, TaskConfig, load_file},
    picture,
};

/// Detects faces in an image.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FaceDetector {
    /// Path of the UltraFace model file `version-RFB-320.onnx`
    /// (github.com/Linzaer/Ultra-Light-Fast-Generic-Face-Detector-1MB). It is loaded when the workflow is prepared.
    #[schemars(transform = Role::ReadFile)]
    model_path: String,
    /// Minimum score of a face, from 0 to 1.
    #[serde(default = "min_score")]
    min_score: f32,
    /// Maximum overlap of two faces, from 0 to 1 (intersection over union). Of faces that overlap more, only the best
    /// is returned.
    #[serde(default = "overlap")]
    overlap: f32,
    /// Whether to also return the image with a box around each face.
    #[serde(default)]
    draw: bool,
}

fn min_score() -> f32 {
    0.7
}

fn overlap() -> f32 {
    0.3
}

ports! {
    inputs In {
        IMAGE as Data: required(Kind::Bytes, "A JPEG or PNG file of at most 50 megapixels.").streaming(),
    }
    outputs Out {
        FACES: new(
            Kind::List,
            "Maps of `x0`, `y0`, `x1`, `y1` (corners, as fractions of width and height) and `score`, best first.",
        ).streaming(),
        PICTURE: new(Kind::Bytes, "With `draw`: the image with a box around each face, as JPEG.").streaming(),
    }
}

impl NodeType for FaceDetector {
    fn spec() -> Spec {
        Spec::new("FaceDetector", "vision", "Detects faces in an image.").ports(In).ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_share(setup, "min_score", self.min_score);
        check_share(setup, "overlap", self.overlap);
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let Self { min_score, overlap, draw, .. } = *self;
        let config = TaskConfig {
            min_score: Some(min_score),
            overlap: Some(overlap),
            top: Some(usize::MAX),
            ..TaskConfig::of(Task::UltraFace)
        };
        let model = load_file(&FileAccess::of(cx), &self.model_path, DEFAULT_THREADS)
            .and_then(|network| PictureModel::new(network, &config))
            .map_err(|error| model_error(error).at("model_path"))?;
        let frames = codec::frames_of(cx.services);
        let body = Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let (mut picture, _memory) = picture::of_frame(&frames, &inputs.value(In::IMAGE)?, cx)?;
            let _input = cx.reserve("the input of the model", model.input_bytes(&picture))?;

            let faces = model.detect(&picture).map_err(model_error)?;
            let mut outputs = Outputs::none(Out::LEN);
            outputs.set(Out::FACES, faces.iter().map(|face| Value::from(face.to_map())).collect::<Value>());
            if draw {
                faces.iter().for_each(|face| draw_outline(&mut picture, face));
                outputs.set(Out::PICTURE, picture::into_frame(picture, true)?);
            }
            Ok(Outcome::Done(outputs))
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerItem))
    }
}

/// Gives the errors of the model the code of this type.
fn model_error(error: Error) -> Error {
    if !error.code().starts_with("onnx.") {
        return error;
    }
    Error::invalid("face.model", format!("the model is not compatible with UltraFace: {}", error.message()))
        .with_hint("use version-RFB-320.onnx from Ultra-Light-Fast-Generic-Face-Detector-1MB")
}

#[cfg(test)]
mod tests {
    use kailash_core::{Map, Services, testing::NodeTest, value};

    use super::{super::testing::example, *};

    fn node(config: Value) -> Result<NodeTest> {
        NodeTest::new::<FaceDetector>(config, &Services::default())
    }

    async fn detect(node: &NodeTest, photo: &str) -> Map {
        let photo = Value::bytes(std::fs::read(example(photo)).unwrap());
        node.run(value!({"image": photo})).await.unwrap()
    }

    #[tokio::test]
    async fn detector_finds_the_astronaut_and_no_face_in_the_coffee() {
        let model = example("version-RFB-320.onnx");
        let node = node(value!({"model_path": model, "draw": true})).unwrap();
        let astronaut = detect(&node, "astronaut.png").await;
        let [face] = astronaut.get("faces").and_then(Value::as_list).unwrap() else {
            panic!("{astronaut:?}")
        };
        assert!(face.as_map().unwrap().keys().map(|key| &**key).eq(["x0", "y0", "x1", "y1", "score"]));
        let expected = [("x0", 0.351), ("y0", 0.120), ("x1", 0.523), ("y1", 0.340), ("score", 1.0)];
        for (name, expected) in expected {
            let actual = face.get(name).and_then(Value::as_f64).unwrap();
            assert!((actual - expected).abs() < 0.015, "{name} is {actual}, not {expected}");
        }
        let drawn = astronaut.get("picture").and_then(Value::as_bytes).unwrap();
        assert_eq!(picture::decode(drawn).unwrap().dimensions(), (512, 512));
        assert_eq!(detect(&node, "coffee.png").await.get("faces"), Some(&value!([])));
    }

    #[test]
    fn invalid_config_is_rejected_at_build_time() {
        let error = node(value!({"model_path": "model.onnx", "min_score": 70})).err().unwrap();
        assert!(error.message().contains("min_score"), "{error}");
        let error = node(value!({"model_path": (example("coffee.png"))})).err().unwrap();
        assert_eq!(error.code(), "face.model");
    }
}
