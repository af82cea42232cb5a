//! Turns a picture into the input of a model.

use image::{
    Rgb, RgbImage,
    imageops::{crop_imm, replace, sample_bilinear},
};
use kailash_core::Result;

use super::task::Task;
use crate::vision::transform::smooth_resize;

/// The colour of the bars of a letterbox in YOLO's training.
const LETTERBOX_GREY: Rgb<u8> = Rgb([114; 3]);

/// The part of a model's input that shows the picture, in pixels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PictureArea {
    pub(super) left: u32,
    pub(super) top: u32,
    pub(super) width: u32,
    pub(super) height: u32,
}

impl PictureArea {
    /// Returns the largest area with the proportions of `inner` in the centre of `outer`.
    fn centred(inner: [u32; 2], outer: [u32; 2]) -> Self {
        let scale = |side: usize| f64::from(outer[side]) / f64::from(inner[side]);
        let [width, height] =
            inner.map(|length| ((f64::from(length) * scale(0).min(scale(1))).round() as u32).max(1));
        Self { left: (outer[0] - width) / 2, top: (outer[1] - height) / 2, width, height }
    }

    /// Converts `[x0, y0, x1, y1]` from pixels of the input to fractions of the picture.
    pub(super) fn to_fractions(self, [x0, y0, x1, y1]: [f32; 4]) -> [f32; 4] {
        let x = |pixel: f32| (pixel - self.left as f32) / self.width as f32;
        let y = |pixel: f32| (pixel - self.top as f32) / self.height as f32;
        [x(x0), y(y0), x(x1), y(y1)]
    }
}

/// Returns the input of `size` for a model with `task`, and where it shows the picture.
pub(super) fn prepare(picture: &RgbImage, size: [u32; 2], task: Task) -> Result<(RgbImage, PictureArea)> {
    let [width, height] = size;
    let mut area = PictureArea { left: 0, top: 0, width, height };
    let input = match task {
        Task::Classify => {
            let centre = PictureArea::centred(size, picture.dimensions().into());
            let centre = crop_imm(picture, centre.left, centre.top, centre.width, centre.height).to_image();
            smooth_resize(&centre, width, height)?
        }
        Task::Detr => smooth_resize(picture, width, height)?,
        Task::UltraFace => sample(picture, width, height),
        Task::YoloV5 | Task::YoloV8 => {
            area = PictureArea::centred(picture.dimensions().into(), size);
            let mut letterbox = RgbImage::from_pixel(width, height, LETTERBOX_GREY);
            replace(
                &mut letterbox,
                &sample(picture, area.width, area.height),
                area.left.into(),
                area.top.into(),
            );
            letterbox
        }
    };
    Ok((input, area))
}

/// Scales without averaging, as OpenCV does, with which YOLO and UltraFace were trained.
fn sample(picture: &RgbImage, width: u32, height: u32) -> RgbImage {
    RgbImage::from_fn(width, height, |x, y| {
        let u = (x as f32 + 0.5) / width as f32;
        let v = (y as f32 + 0.5) / height as f32;
        // Sampling fails only for an empty image.
        sample_bilinear(picture, u, v).unwrap_or(Rgb([0; 3]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letterbox_has_grey_bars() {
        let red = Rgb([255, 0, 0]);
        let (input, area) = prepare(&RgbImage::from_pixel(8, 4, red), [4, 4], Task::YoloV8).unwrap();
        assert_eq!(area, PictureArea { left: 0, top: 1, width: 4, height: 2 });
        assert_eq!([0, 1, 2, 3].map(|y| *input.get_pixel(0, y)), [LETTERBOX_GREY, red, red, LETTERBOX_GREY]);
    }
}
