//! `CropImage` and `ResizeImage`: cut parts out of frames, and scale frames.

use std::num::NonZeroU16;

use image::{
    RgbImage,
    imageops::{FilterType, crop_imm, resize},
};
use kailash_core::{
    Kind, Result,
    node::{Body, BuildContext, Context, Inputs, NodeType, Output, Outputs, Setup, Spec, StreamAdapter},
    ports,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    codec,
    detection::{Detection, split_annotated},
    picture, reject,
};

/// Cuts a fixed region, or each detected box, out of a frame.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CropImage {
    /// The part to keep: `[x0, y0, x1, y1]`, as fractions of the width and height. Without it, each box of the item
    /// becomes a frame.
    region: Option<[f32; 4]>,
    /// Whether to emit JPEG files, for a file or a durable link. Otherwise a frame is encoded only if a consumer needs
    /// that.
    jpeg: bool,
}

ports! {
    inputs CropIn {
        IMAGE as Data: required(
            Kind::Any,
            "With `region`, a frame. Otherwise a map of `image` and `boxes`, as ONNXModel emits it. Or a list of \
             those.",
        ).streaming(),
    }
}

impl NodeType for CropImage {
    fn spec() -> Spec {
        Spec::new("CropImage", "vision", "Cuts a region, or each box of a detector, out of a frame.")
            .ports(CropIn)
            .outputs([Output::new("images", Kind::List, "The parts, each as a frame.").streaming()])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let is_span = |start: f32, end: f32| 0.0 <= start && start < end && end <= 1.0;
        if self.region.is_some_and(|[x0, y0, x1, y1]| !is_span(x0, x1) || !is_span(y0, y1)) {
            reject(
                setup,
                "region",
                "`region` must be [x0, y0, x1, y1] from 0 to 1, with x0 < x1 and y0 < y1",
            );
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let Self { region, jpeg } = *self;
        let frames = codec::frames_of(cx.services);
        let body = Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let mut parts = Vec::new();
            let mut bytes = 0;
            for item in inputs.value(CropIn::IMAGE)?.into_list().unwrap_or_else(|item| vec![item]) {
                let (image, areas) = match region {
                    Some(corners) => (&item, vec![Detection::new(0, 1.0, corners)]),
                    None => {
                        let (image, boxes) = split_annotated(&item)?;
                        (image, boxes.iter().map(Detection::parse).collect::<Result<_>>()?)
                    }
                };
                if areas.is_empty() {
                    continue;
                }
                let (picture, _memory) = picture::of_frame(&frames, image, cx)?;
                for area in &areas {
                    let part = crop(&picture, area);
                    bytes += part.len() as u64;
                    cx.check_value_bytes("the parts of a frame", bytes)?;
                    parts.push(picture::into_frame(part, jpeg)?);
                }
            }
            Ok(Outputs::one(parts).into())
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerBatch))
    }
}

/// Returns the part of `picture` in `area`, with at least one pixel.
fn crop(picture: &RgbImage, area: &Detection) -> RgbImage {
    let span = |start: f32, end: f32, count: u32| {
        let first = ((start * count as f32).round() as u32).min(count - 1);
        (first, ((end * count as f32).round() as u32).saturating_sub(first).max(1))
    };
    let (left, width) = span(area.x0, area.x1, picture.width());
    let (top, height) = span(area.y0, area.y1, picture.height());
    crop_imm(picture, left, top, width, height).to_image()
}

/// Scales a frame. With only one of `width` and `height`, it keeps its proportions.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResizeImage {
    /// The new width in pixels.
    width: Option<NonZeroU16>,
    /// The new height in pixels.
    height: Option<NonZeroU16>,
    /// Whether to emit a JPEG file, for a file or a durable link. Otherwise the frame is encoded only if a consumer
    /// needs that.
    jpeg: bool,
}

ports! {
    inputs ResizeIn {
        IMAGE as Data: required(
            Kind::Any,
            "A frame: a JPEG or PNG file, or an array of pixels.",
        ).streaming(),
    }
}

impl NodeType for ResizeImage {
    fn spec() -> Spec {
        Spec::new("ResizeImage", "vision", "Scales a frame.").ports(ResizeIn).outputs([Output::new(
            "image",
            Kind::Any,
            "The scaled frame.",
        )
        .streaming()])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.width.is_none() && self.height.is_none() {
            reject(setup, "width", "set `width`, `height` or both");
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let Self { width, height, jpeg } = *self;
        let frames = codec::frames_of(cx.services);
        let body = Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let (picture, _memory) = picture::of_frame(&frames, &inputs.value(ResizeIn::IMAGE)?, cx)?;
            let scale =
                |new: Option<NonZeroU16>, old: u32| new.map(|new| f64::from(new.get()) / f64::from(old));
            let horizontal = scale(width, picture.width());
            let vertical = scale(height, picture.height());
            let scaled = |old: u32, scale: Option<f64>| {
                ((f64::from(old) * scale.unwrap_or(1.0)).round() as u32).max(1)
            };
            let new_width = scaled(picture.width(), horizontal.or(vertical));
            let new_height = scaled(picture.height(), vertical.or(horizontal));

            picture::check_size(new_width.into(), new_height.into())?;
            let _scaler = cx.reserve("the scaled picture", resize_bytes(&picture, new_width, new_height))?;
            Ok(Outputs::one(picture::into_frame(smooth_resize(&picture, new_width, new_height)?, jpeg)?)
                .into())
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerItem))
    }
}

/// Scales `picture` with a bilinear filter that averages when it shrinks, as Pillow's does.
///
/// # Errors
/// Code `picture.size`.
pub(super) fn smooth_resize(picture: &RgbImage, width: u32, height: u32) -> Result<RgbImage> {
    picture::check_size(width.into(), height.into())?;

    if scales_width_first(picture, width, height) {
        let narrow = resize(picture, width, picture.height(), FilterType::Triangle);
        return Ok(resize(&narrow, width, height, FilterType::Triangle));
    }
    Ok(resize(picture, width, height, FilterType::Triangle))
}

/// The library scales the height first, at the old width. For a wide and low picture, that step would be far larger than
/// both the picture and the result.
fn scales_width_first(picture: &RgbImage, width: u32, height: u32) -> bool {
    picture.width() / 4 > width && height / 4 > picture.height()
}

/// Returns the memory of [`smooth_resize`]. Between its two steps, the library holds four floats for each pixel.
pub(super) fn resize_bytes(picture: &RgbImage, width: u32, height: u32) -> u64 {
    let pixels = |width: u32, height: u32| u64::from(width) * u64::from(height);
    let between = match scales_width_first(picture, width, height) {
        true => pixels(picture.width(), picture.height()).max(pixels(width, height)),
        false => pixels(picture.width(), height),
    };
    16 * between + 3 * pixels(width, height)
}

#[cfg(test)]
mod tests {
    use image::Rgb;
    use kailash_core::{Services, Value, testing::NodeTest, value};

    use super::{super::detection::annotated, *};

    #[test]
    fn wide_and_low_picture_takes_no_more_memory_than_its_result() {
        let line = RgbImage::from_pixel(100_000, 1, Rgb([7, 8, 9]));
        assert!(resize_bytes(&line, 64, 480) < 2 << 20);

        let scaled = smooth_resize(&line, 64, 480).unwrap();
        assert_eq!(scaled.get_pixel(63, 479).0, [7, 8, 9]);
    }

    /// Red counts the columns, and green the rows.
    fn gradient() -> Value {
        picture::into_frame(RgbImage::from_fn(40, 20, |x, y| Rgb([x as u8, y as u8, 0])), false).unwrap()
    }

    async fn run<T: NodeType>(config: Value, image: Value) -> Result<Value> {
        let outputs = NodeTest::new::<T>(config, &Services::default())?.run(value!({"image": image})).await?;
        Ok(outputs.values().next().unwrap().clone())
    }

    /// Returns the left, top, width and height of each part of the gradient.
    fn areas(parts: &Value) -> Vec<[u32; 4]> {
        let parts = parts
            .as_list()
            .unwrap()
            .iter()
            .map(|part| picture::from_array(part.as_array().unwrap()).unwrap());
        parts
            .map(|part| [part[(0, 0)][0].into(), part[(0, 0)][1].into(), part.width(), part.height()])
            .collect()
    }

    #[tokio::test]
    async fn crop_cuts_out_the_region_or_each_box() {
        let parts = run::<CropImage>(value!({"region": [0.25, 0.5, 0.75, 1]}), gradient()).await.unwrap();
        assert_eq!(areas(&parts), [[10, 10, 20, 10]]);
        let boxes = value!([{"x0": 0, "y0": 0, "x1": 0.1, "y1": 0.1}, {"x0": 1, "y0": 1, "x1": 1, "y1": 1}]);
        let items = Value::list(vec![annotated(gradient(), value!([])), annotated(gradient(), boxes)]);
        assert_eq!(
            areas(&run::<CropImage>(value!({}), items).await.unwrap()),
            [[0, 0, 4, 2], [39, 19, 1, 1]]
        );
        assert_eq!(run::<CropImage>(value!({}), gradient()).await.unwrap_err().code(), "input.kind");
        let in_pixels = run::<CropImage>(value!({"region": [10, 10, 30, 20]}), gradient()).await;
        assert!(in_pixels.unwrap_err().message().contains("from 0 to 1"));
    }

    #[tokio::test]
    async fn resize_keeps_the_proportions_unless_both_sides_are_set() {
        for (config, shape) in [
            (value!({"width": 10}), [5, 10, 3]),
            (value!({"height": 40}), [40, 80, 3]),
            (value!({"width": 7, "height": 9}), [9, 7, 3]),
        ] {
            assert_eq!(
                run::<ResizeImage>(config, gradient()).await.unwrap().as_array().unwrap().shape(),
                shape
            );
        }
        let file = run::<ResizeImage>(value!({"width": 10, "jpeg": true}), gradient()).await.unwrap();
        assert_eq!(picture::decode(file.as_bytes().unwrap()).unwrap().dimensions(), (10, 5));
        let huge = run::<ResizeImage>(value!({"height": 60000}), gradient()).await;
        assert_eq!(huge.unwrap_err().code(), "picture.size");
    }
}
