//! Runs UltraFace, a small face detection model (github.com/Linzaer/Ultra-Light-Fast-Generic-Face-Detector-1MB).
//!
//! ```text
//! picture ──resize──> 320 x 240 ──model──> 4420 scored boxes ──min_score──> faces, most with duplicates
//! ```

use std::{fmt::Display, fs, path::Path, sync::Arc};

use image::{Rgb, RgbImage, imageops::sample_bilinear};
use kailash_core::{Error, Result};
use rten::{Model, NodeId, RunOptions, ThreadPool, Value};

use super::face::FaceBox;

/// The image size that the model was trained on.
const WIDTH: u32 = 320;
const HEIGHT: u32 = 240;
/// The number of threads per model. It is low to leave CPU time for other nodes.
const THREADS: usize = 2;

/// The loaded model, which can process any number of images concurrently.
pub(super) struct UltraFace {
    model: Model,
    input: NodeId,
    scores: NodeId,
    boxes: NodeId,
    threads: Arc<ThreadPool>,
}

impl UltraFace {
    /// Loads the model from an ONNX file. Blocks.
    ///
    /// # Errors
    /// Kind `Invalid`, code `face.model`, if the model is not UltraFace.
    pub(super) fn load(path: &Path) -> Result<Self> {
        let file = fs::read(path).map_err(|error| Error::io(path, error))?;
        let model = Model::load(file).map_err(model_error)?;
        let node = |name| model.node_id(name).map_err(model_error);
        let input = node("input")?;
        let scores = node("scores")?;
        let boxes = node("boxes")?;
        Ok(Self { model, input, scores, boxes, threads: Arc::new(ThreadPool::with_num_threads(THREADS)) })
    }

    /// Returns the face candidates in `picture` with a score of at least `min_score`. The same face may appear several
    /// times.
    ///
    /// # Errors
    /// Kind `Invalid`, code `face.model`, if the model is not UltraFace.
    pub(super) fn detect(&self, picture: &RgbImage, min_score: f32) -> Result<Vec<FaceBox>> {
        let shape = [1, 3, HEIGHT as usize, WIDTH as usize];
        let input = Value::from_shape(shape, to_planar_input(picture)).map_err(model_error)?;
        let options = RunOptions::default().with_thread_pool(Some(Arc::clone(&self.threads)));
        let outputs = [self.scores, self.boxes];
        let result = self.model.run_n(vec![(self.input, input.into())], outputs, Some(options));
        let [scores, boxes] = result.map_err(model_error)?;
        let (_, scores) = scores.into_shape_vec::<f32, 3>().map_err(model_error)?;
        let (_, boxes) = boxes.into_shape_vec::<f32, 3>().map_err(model_error)?;
        let candidates = scores.as_chunks::<2>().0.iter().zip(boxes.as_chunks::<4>().0);
        let faces = candidates.filter(|([_, score], _)| *score >= min_score).map(|([_, score], corners)| {
            let [x0, y0, x1, y1] = corners.map(|fraction| fraction.clamp(0.0, 1.0));
            FaceBox { score: *score, x0, y0, x1, y1 }
        });
        Ok(faces.collect())
    }
}

/// Converts `picture` to the model's input: red, green and blue planes with values from -1 to 1. The aspect ratio is
/// not preserved.
fn to_planar_input(picture: &RgbImage) -> Vec<f32> {
    let resized = RgbImage::from_fn(WIDTH, HEIGHT, |x, y| {
        let u = (x as f32 + 0.5) / WIDTH as f32;
        let v = (y as f32 + 0.5) / HEIGHT as f32;
        // Sampling fails only for an empty image.
        sample_bilinear(picture, u, v).unwrap_or(Rgb([0; 3]))
    });
    let plane = |color: usize| resized.pixels().map(move |pixel| (f32::from(pixel[color]) - 127.0) / 128.0);
    (0..3).flat_map(plane).collect()
}

fn model_error(error: impl Display) -> Error {
    Error::invalid("face.model", format!("the model is not compatible with UltraFace: {error}"))
        .with_hint("use version-RFB-320.onnx from Ultra-Light-Fast-Generic-Face-Detector-1MB")
}
