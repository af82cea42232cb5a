//! `DrawBoxes`: draws detections on their frame.

use image::{Rgb, RgbImage};
use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outputs, Spec, StreamAdapter},
    ports,
};
use kailash_nodes_kit::frames::is_frame;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    codec,
    detection::{Detection, split_annotated},
    font, picture,
};

/// The colours of the classes, in turn. Black text is legible on each.
const COLOURS: [[u8; 3]; 6] =
    [[0, 255, 0], [255, 200, 0], [0, 220, 255], [255, 120, 220], [255, 130, 60], [170, 160, 255]];
const MAX_CAPTION_CHARS: usize = 32;

/// Draws boxes on a frame, in a colour for each class.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DrawBoxes {
    /// Whether to write the `label` and the `score` above each box that has a label, in ASCII capitals.
    captions: bool,
    /// Whether to emit a JPEG file, for a file or a durable link. Otherwise the frame is encoded only if a consumer
    /// needs that.
    jpeg: bool,
}

impl Default for DrawBoxes {
    fn default() -> Self {
        Self { captions: true, jpeg: false }
    }
}

ports! {
    inputs In {
        ANNOTATED as Data: required(
            Kind::Any,
            "A map of a frame `image` and a list `boxes`, as ONNXModel emits it. A box has `x0`, `y0`, `x1` and \
             `y1` as fractions of the image, and may have `class`, `label` and `score`.",
        ).streaming(),
    }
    outputs Out {
        IMAGE: new(Kind::Any, "The frame with its boxes.").streaming(),
    }
}

impl NodeType for DrawBoxes {
    fn spec() -> Spec {
        Spec::new("DrawBoxes", "vision", "Draws the boxes of a detector on their frame.").ports(In).ports(Out)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let Self { captions, jpeg } = *self;
        let frames = codec::frames_of(cx.services);
        let body = Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let item = inputs.value(In::ANNOTATED)?;
            let (image, boxes) = split_annotated(&item)?;
            if boxes.is_empty() && is_frame(image) {
                return Ok(Outputs::one(if jpeg { frames.jpeg(image)? } else { image.clone() }).into());
            }
            let (mut picture, _memory) = picture::of_frame(&frames, image, cx)?;
            // The best box comes first, and must lie on top.
            for value in boxes.iter().rev() {
                let detection = Detection::parse(value)?;
                draw_outline(&mut picture, &detection);
                if let Some(label) = value.get("label").and_then(Value::as_str).filter(|_| captions) {
                    let label: String = label.chars().take(MAX_CAPTION_CHARS).collect();
                    let score = value.get("score").map(|_| format!(" {:.0}%", detection.score * 100.0));
                    draw_caption(&mut picture, &detection, &(label + score.as_deref().unwrap_or_default()));
                }
            }
            Ok(Outputs::one(picture::into_frame(picture, jpeg)?).into())
        });
        Ok(body.with_stream_adapter(StreamAdapter::PerItem))
    }
}

/// Draws an outline just inside the box.
pub(super) fn draw_outline(picture: &mut RgbImage, detection: &Detection) {
    let [left, top, right, bottom] = corner_pixels(picture, detection);
    let width = (right + 1).saturating_sub(left);
    let height = (bottom + 1).saturating_sub(top);
    let thickness = line_thickness(picture).min(width).min(height);
    for area in [
        [left, top, width, thickness],
        [left, bottom + 1 - thickness, width, thickness],
        [left, top, thickness, height],
        [right + 1 - thickness, top, thickness, height],
    ] {
        fill(picture, area, colour(detection));
    }
}

fn draw_caption(picture: &mut RgbImage, detection: &Detection, text: &str) {
    let dot = line_thickness(picture) + 1;
    let advance = (font::WIDTH + 1) * dot;
    let width = advance * text.chars().count() as u32 + dot;
    let height = (font::HEIGHT + 2) * dot;
    let [left, top, ..] = corner_pixels(picture, detection);
    let left = left.min(picture.width().saturating_sub(width));
    let top = top.saturating_sub(height);
    fill(picture, [left, top, width, height], colour(detection));
    for (index, character) in (0..).zip(text.chars()) {
        for (column, row) in font::dots(character) {
            let x = left + index * advance + (column + 1) * dot;
            fill(picture, [x, top + (row + 1) * dot, dot, dot], Rgb([0; 3]));
        }
    }
}

fn corner_pixels(picture: &RgbImage, detection: &Detection) -> [u32; 4] {
    let column = |fraction: f32| (fraction * picture.width().saturating_sub(1) as f32) as u32;
    let row = |fraction: f32| (fraction * picture.height().saturating_sub(1) as f32) as u32;
    [column(detection.x0), row(detection.y0), column(detection.x1), row(detection.y1)]
}

fn line_thickness(picture: &RgbImage) -> u32 {
    1 + picture.width().min(picture.height()) / 200
}

fn colour(detection: &Detection) -> Rgb<u8> {
    Rgb(COLOURS[detection.class % COLOURS.len()])
}

/// Fills the part of a rectangle that lies in the picture.
fn fill(picture: &mut RgbImage, [left, top, width, height]: [u32; 4], colour: Rgb<u8>) {
    for y in top..picture.height().min(top + height) {
        for x in left..picture.width().min(left + width) {
            picture.put_pixel(x, y, colour);
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::{super::detection::annotated, *};

    const GREY: Rgb<u8> = Rgb([127; 3]);

    async fn draw(boxes: Value) -> Result<RgbImage> {
        let frame = picture::into_frame(RgbImage::from_pixel(101, 201, GREY), false)?;
        let node = NodeTest::new::<DrawBoxes>(
            value!({"annotated": (annotated(frame, boxes))}),
            &Services::default(),
        )?;
        picture::from_array(node.run(value!({})).await?.get("image").unwrap().as_array().unwrap())
    }

    #[tokio::test]
    async fn box_without_a_label_changes_only_its_outline() {
        let picture = draw(value!([{"x0": 0.2, "y0": 0.1, "x1": 0.6, "y1": 0.5}])).await.unwrap();
        for (x, y, pixel) in picture.enumerate_pixels() {
            let is_inside = (20..=60).contains(&x) && (20..=100).contains(&y);
            let is_interior = (21..=59).contains(&x) && (21..=99).contains(&y);
            assert_eq!(*pixel, if is_inside && !is_interior { Rgb([0, 255, 0]) } else { GREY }, "{x} {y}");
        }
    }

    #[tokio::test]
    async fn caption_stands_above_the_box_in_the_colour_of_the_class() {
        let boxes = value!([{"x0": 0.2, "y0": 0.1, "x1": 0.6, "y1": 0.5, "class": 1, "label": "l"}]);
        let picture = draw(boxes).await.unwrap();
        let dot = |x, y| if picture.get_pixel(x, y).0 == COLOURS[1] { '.' } else { '#' };
        let row = |y| (20..30).step_by(2).map(|x| dot(x, y)).collect::<String>();
        let rows: Vec<_> = (6..20).step_by(2).map(row).collect();
        assert_eq!(rows, [".....", ".#...", ".#...", ".#...", ".#...", ".###.", "....."]);
    }

    #[tokio::test]
    async fn box_may_cross_the_edge_but_not_count_pixels() {
        let wide = value!({"x0": (-0.1), "y0": 0, "x1": 1.1, "y1": 1, "label": ("long ".repeat(20))});
        let reversed = value!({"x0": 0.9, "y0": 0.9, "x1": 0.1, "y1": 0.1});
        let picture = draw(Value::list(vec![wide, reversed])).await.unwrap();
        assert_eq!((picture.get_pixel(100, 200).0, *picture.get_pixel(90, 180)), (COLOURS[0], GREY));
        let error = draw(value!([{"x0": 20, "y0": 20, "x1": 60, "y1": 100}])).await.unwrap_err();
        assert_eq!(error.code(), "picture.box");
    }
}
