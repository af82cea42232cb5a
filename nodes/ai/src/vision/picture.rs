//! Decodes JPEG and PNG images, draws boxes on them, and encodes them as JPEG.

use std::io::Cursor;

use image::{
    DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Rgb, RgbImage,
    codecs::jpeg::JpegEncoder, guess_format,
};
use kailash_core::{Error, ErrorKind, Result, Retry};

use super::face::FaceBox;

/// The maximum number of pixels in an image. The library itself allocates at most 512 MiB per image.
const MAX_PIXELS: u64 = 50_000_000;
/// The quality of JPEG files, from 1 to 100.
const JPEG_QUALITY: u8 = 90;
const GREEN: Rgb<u8> = Rgb([0, 255, 0]);

/// Returns whether `file` starts with the JPEG signature.
pub(super) fn is_jpeg(file: &[u8]) -> bool {
    matches!(guess_format(file), Ok(ImageFormat::Jpeg))
}

/// Decodes a JPEG or PNG file.
///
/// # Errors
/// Kind `Invalid`, codes `picture.format` and `picture.damaged`; kind `Limit`, code `picture.size`, for more than 50
/// megapixels.
pub(super) fn decode(file: &[u8]) -> Result<RgbImage> {
    let format = match guess_format(file) {
        Ok(format @ (ImageFormat::Jpeg | ImageFormat::Png)) => format,
        _ => return Err(Error::invalid("picture.format", "the image is neither JPEG nor PNG")),
    };
    let damaged =
        |error: ImageError| Error::invalid("picture.damaged", format!("cannot decode the image: {error}"));
    let decoder = ImageReader::with_format(Cursor::new(file), format).into_decoder().map_err(damaged)?;
    let (width, height) = decoder.dimensions();
    if u64::from(width) * u64::from(height) > MAX_PIXELS {
        let message =
            format!("an image of {width} x {height} pixels exceeds the limit of {MAX_PIXELS} pixels");
        return Err(Error::new(ErrorKind::Limit, "picture.size", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("scale the image down"));
    }
    Ok(DynamicImage::from_decoder(decoder).map_err(damaged)?.into_rgb8())
}

/// Encodes `picture` as a JPEG file.
///
/// # Errors
/// Kind `Limit`, code `picture.size`, for more than 65535 pixels in a row or column.
pub(super) fn encode_jpeg(picture: &RgbImage) -> Result<Vec<u8>> {
    let mut file = Vec::new();
    JpegEncoder::new_with_quality(&mut file, JPEG_QUALITY).encode_image(picture).map_err(|error| {
        let message = format!("cannot encode the image as JPEG: {error}");
        Error::new(ErrorKind::Limit, "picture.size", message).with_retry(Retry::Never)
    })?;
    Ok(file)
}

/// Draws an outline just inside the box of `face`.
pub(super) fn draw_box(picture: &mut RgbImage, face: &FaceBox) {
    let (width, height) = picture.dimensions();
    let thickness = 1 + width.min(height) / 200;
    let pixel = |fraction: f32, count: u32| (fraction * count.saturating_sub(1) as f32) as u32;
    let left = pixel(face.x0, width);
    let right = pixel(face.x1, width);
    let top = pixel(face.y0, height);
    let bottom = pixel(face.y1, height);
    for y in top..=bottom {
        for x in left..=right {
            let to_edge = (x - left).min(right - x).min(y - top).min(bottom - y);
            if to_edge < thickness {
                picture.put_pixel(x, y, GREEN);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draw_box_changes_only_the_outline() {
        let grey = Rgb([127; 3]);
        let mut picture = RgbImage::from_pixel(101, 201, grey);
        draw_box(&mut picture, &FaceBox { score: 1.0, x0: 0.2, y0: 0.1, x1: 0.6, y1: 0.5 });
        for (x, y, pixel) in picture.enumerate_pixels() {
            let is_inside = (20..=60).contains(&x) && (20..=100).contains(&y);
            let is_interior = (21..=59).contains(&x) && (21..=99).contains(&y);
            assert_eq!(*pixel, if is_inside && !is_interior { GREEN } else { grey }, "{x} {y}");
        }
    }

    #[test]
    fn decode_detects_the_format_and_rejects_huge_images() {
        let file = encode_jpeg(&RgbImage::new(3, 2)).unwrap();
        assert!(is_jpeg(&file));
        assert_eq!(decode(&file).unwrap().dimensions(), (3, 2));
        assert_eq!(decode(b"GIF89a").unwrap_err().code(), "picture.format");
        assert_eq!(decode(&file[..100]).unwrap_err().code(), "picture.damaged");
        // The size follows the marker FF C0, a length and a bit depth.
        let mut huge = file;
        let size = huge.windows(2).position(|marker| marker == [0xff, 0xc0]).unwrap() + 5;
        huge[size..size + 4].fill(0xff);
        assert_eq!(decode(&huge).unwrap_err().code(), "picture.size");
    }
}
