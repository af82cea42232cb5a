//! `MotionFilter`: passes only the frames in which something has moved.

use async_trait::async_trait;
use image::RgbImage;
use kailash_core::{
    Kind, Result,
    node::{Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Outputs, Setup, Spec, Stage},
    ports,
};
use kailash_nodes_kit::frames::Frames;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{check_share, codec, picture};

/// Frames are compared on a grid of this many cells in each direction.
const GRID_CELLS: u32 = 48;
/// A cell is the mean of this many samples in each direction, which evens out the noise of a sensor.
const CELL_SAMPLES: u32 = 4;

/// Passes a frame if its brightness differs from that of the last frame that passed. The first frame after each start
/// passes. Give each camera a node of its own, without replicas.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MotionFilter {
    /// The share of the picture that must change, from 0 to 1.
    min_area: f32,
    /// The difference in brightness above which a part of the picture has changed, from 0 to 1 (black to white).
    min_change: f32,
}

impl Default for MotionFilter {
    fn default() -> Self {
        Self { min_area: 0.005, min_change: 0.08 }
    }
}

ports! {
    inputs In {
        FRAMES as Data: required(Kind::List, "JPEG or PNG files, or arrays of pixels.").streaming(),
    }
    outputs Out {
        FRAMES: new(
            Kind::List,
            "The frames with motion, unchanged. The metadata `motion` is the share of the picture that changed.",
        ).streaming(),
    }
}

impl NodeType for MotionFilter {
    fn spec() -> Spec {
        Spec::new("MotionFilter", "vision", "Passes only the frames in which something has moved.")
            .ports(In)
            .ports(Out)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_share(setup, "min_area", self.min_area);
        check_share(setup, "min_change", self.min_change);
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let limits = *self;
        let frames = codec::frames_of(cx.services);
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            Ok(Box::new(MotionStage { limits, frames: frames.clone(), reference: None }) as Box<dyn Stage>)
        }))
    }
}

struct MotionStage {
    limits: MotionFilter,
    frames: Frames,
    /// The grid of the last frame that passed. Compared with it, slow motion adds up.
    reference: Option<Vec<f32>>,
}

#[async_trait]
impl Stage for MotionStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        for item in items {
            let frames = self.frames.clone();
            let frame = item.value.clone();
            let call = cx.clone();
            let grid =
                cx.blocking(move || Ok(brightness_grid(&picture::of_frame(&frames, &frame, &call)?.0)));
            let grid = match grid.await {
                Ok(grid) => grid,
                Err(error) => {
                    out.leave_out(item, error).await?;
                    continue;
                }
            };
            let area = self.reference.as_ref().map_or(1.0, |reference| {
                let changed =
                    reference.iter().zip(&grid).filter(|(a, b)| (*a - *b).abs() > self.limits.min_change);
                changed.count() as f32 / grid.len() as f32
            });
            if area >= self.limits.min_area {
                self.reference = Some(grid);
                out.emit(Out::FRAMES, vec![item.with_meta("motion", area)]).await?;
            }
        }
        Ok(())
    }

    /// Without its reference, the stage only passes one frame more.
    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::none(Out::LEN))
    }
}

/// Returns the brightness of each cell, from 0 to 1.
fn brightness_grid(picture: &RgbImage) -> Vec<f32> {
    let samples = GRID_CELLS * CELL_SAMPLES;
    let position =
        |sample: u32, count: u32| (u64::from(sample) * u64::from(count) / u64::from(samples)) as u32;
    let mut grid = vec![0.0; (GRID_CELLS * GRID_CELLS) as usize];
    for row in 0..samples {
        for column in 0..samples {
            let pixel = picture.get_pixel(position(column, picture.width()), position(row, picture.height()));
            let [red, green, blue] = pixel.0.map(f32::from);
            let brightness = (0.299 * red + 0.587 * green + 0.114 * blue) / 255.0;
            let cell = row / CELL_SAMPLES * GRID_CELLS + column / CELL_SAMPLES;
            grid[cell as usize] += brightness / (CELL_SAMPLES * CELL_SAMPLES) as f32;
        }
    }
    grid
}

#[cfg(test)]
mod tests {
    use image::Rgb;
    use kailash_core::{Services, Value, testing::NodeTest, value};

    use super::*;

    /// A white square at `left`, on a grey background with noise.
    fn scene(left: u32, noise: u32) -> Value {
        let picture = RgbImage::from_fn(192, 192, |x, y| {
            let is_square = (left..left + 24).contains(&x) && y < 24;
            Rgb([if is_square { 255 } else { 60 + (x * y * noise % 31) as u8 }; 3])
        });
        picture::into_frame(picture, false).unwrap()
    }

    #[tokio::test]
    async fn noise_is_dropped_and_slow_motion_adds_up() {
        let node = NodeTest::new::<MotionFilter>(value!({"min_area": 0.008}), &Services::default()).unwrap();
        let frames = [scene(0, 1), scene(0, 2), scene(4, 3), scene(8, 4), scene(8, 5)];
        let passed = node.stream(value!({}), vec![frames.to_vec()]).await.unwrap().items.remove(0);
        let indices: Vec<_> = (0..frames.len()).filter(|index| passed.contains(&frames[*index])).collect();
        assert_eq!(indices, [0, 3]);
        let error = node.stream(value!({}), vec![vec![value!("text")]]).await.unwrap_err();
        assert_eq!(error.code(), "picture.format");
    }
}
