//! How a model takes its picture.

use image::RgbImage;
use kailash_core::Result;
use rten_onnx::onnx::DataType;

use super::{
    errors::{input_error, model_error},
    port::{ModelPort, listed},
    task::TaskSettings,
};

pub(super) const MAX_INPUT_SIDE: u32 = 4096;
/// The second input of some exports of DETR: ones where the picture is not padded, which is everywhere.
const MASK_INPUT: &str = "pixel_mask";

#[derive(Clone, Copy)]
pub(super) struct PictureInput {
    /// Whether the colours of a pixel are side by side, as Keras and TensorFlow have them.
    pub(super) has_channels_last: bool,
    /// Whether it takes the pixels as they are, and normalises them by itself.
    pub(super) takes_bytes: bool,
    /// The width and height, unless they can vary.
    pub(super) size: Option<[u32; 2]>,
}

impl PictureInput {
    /// # Errors
    /// Code `onnx.model` unless `ports` take one picture.
    pub(super) fn of(ports: &[ModelPort]) -> Result<Self> {
        let unfit = || {
            let wanted = "a picture of floats or uint8 as [1, 3, height, width] or [1, height, width, 3]";
            model_error(format!(
                "a model with a `task` must take {wanted}, and this one takes {}",
                listed(ports)
            ))
            .with_hint("remove `task`, and prepare the tensors in a `Python` node")
        };
        let mut pictures = ports.iter().filter(|port| port.name != MASK_INPUT);
        let (Some(port), None) = (pictures.next(), pictures.next()) else { return Err(unfit()) };
        let takes_bytes = port.element == Some(DataType::UINT8);
        if !takes_bytes && !port.is_float() {
            return Err(unfit());
        }

        let (has_channels_last, width, height) = match *port.shape.as_deref().unwrap_or(&[None; 4]) {
            [None | Some(1), Some(3), height, width] => (false, width, height),
            [None | Some(1), height, width, Some(3)] => (true, width, height),
            [None | Some(1), None, height, width] => (false, width, height),
            _ => return Err(unfit()),
        };
        let size = width.zip(height).map(<[usize; 2]>::from);
        if !size.iter().flatten().all(|side| (1..=MAX_INPUT_SIDE as usize).contains(side)) {
            return Err(model_error(format!(
                "the sides of a model's input must be from 1 to {MAX_INPUT_SIDE}"
            )));
        }
        Ok(Self { has_channels_last, takes_bytes, size: size.map(|size| size.map(|side| side as u32)) })
    }

    /// Returns a tensor for each of `ports`. The `picture` has the size of the input.
    pub(super) fn tensors(
        self,
        ports: &[ModelPort],
        picture: &RgbImage,
        settings: &TaskSettings,
    ) -> Result<Vec<rten::Value>> {
        let tensor_for = |port: &ModelPort| {
            if port.name == MASK_INPUT {
                mask(port, picture)
            } else if self.takes_bytes {
                rten::Value::from_shape(self.shape(picture), self.samples(picture, |_, sample| sample))
                    .map_err(input_error)
            } else {
                let normalise = |colour: usize, sample| {
                    (f32::from(sample) - settings.mean[colour]) / settings.std[colour]
                };
                rten::Value::from_shape(self.shape(picture), self.samples(picture, normalise))
                    .map_err(input_error)
            }
        };
        ports.iter().map(tensor_for).collect()
    }

    fn shape(self, picture: &RgbImage) -> [usize; 4] {
        let width = picture.width() as usize;
        let height = picture.height() as usize;
        if self.has_channels_last { [1, height, width, 3] } else { [1, 3, height, width] }
    }

    /// Returns the samples of `picture` in the order of the input. `convert` also gets the colour of each.
    fn samples<T>(self, picture: &RgbImage, convert: impl Fn(usize, u8) -> T) -> Vec<T> {
        let mut samples = Vec::with_capacity(picture.len());
        if self.has_channels_last {
            for pixel in picture.pixels() {
                samples.extend([0, 1, 2].map(|colour| convert(colour, pixel[colour])));
            }
        } else {
            for colour in 0..3 {
                samples.extend(picture.pixels().map(|pixel| convert(colour, pixel[colour])));
            }
        }
        samples
    }
}

fn mask(port: &ModelPort, picture: &RgbImage) -> Result<rten::Value> {
    let side = |index: usize, of_picture: u32| {
        let fixed = port.shape.as_ref().and_then(|shape| *shape.get(index)?);
        fixed.filter(|side| *side <= MAX_INPUT_SIDE as usize).unwrap_or(of_picture as usize)
    };
    let shape = [1, side(1, picture.height()), side(2, picture.width())];
    rten::Value::from_shape(shape, vec![1_i32; shape[1] * shape[2]]).map_err(input_error)
}
