//! Converts between pictures in memory, JPEG and PNG files, and arrays.

use std::io::Cursor;

use image::{
    DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, RgbImage, codecs::jpeg::JpegEncoder,
    guess_format,
};
use kailash_core::{Array, Error, ErrorKind, Numbers, Reservation, Result, Retry, Value, node::Context};
use kailash_nodes_kit::frames::Frames;

/// The maximum number of pixels in an image. The library itself allocates at most 512 MiB per image.
const MAX_PIXELS: u64 = 50_000_000;
/// The quality of JPEG files, from 1 to 100.
const JPEG_QUALITY: u8 = 90;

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
    check_size(width.into(), height.into())?;
    Ok(DynamicImage::from_decoder(decoder).map_err(damaged)?.into_rgb8())
}

/// Returns the picture in `frame`, with the part of the budget that it takes. That is reserved before a file is decoded.
///
/// # Errors
/// As [`decode`] and [`from_array`], and that of the budget.
pub(super) fn of_frame(frames: &Frames, frame: &Value, cx: &Context) -> Result<(RgbImage, Reservation)> {
    let memory = cx.reserve("the picture", working_bytes(frame).unwrap_or(0))?;
    Ok((from_array(&*frames.pixels(frame)?)?, memory))
}

/// Returns the memory for reading `frame`: its pixels as the file has them, in RGB, and their copy. Returns `None` if
/// reading it will fail with a better message.
pub(super) fn working_bytes(frame: &Value) -> Option<u64> {
    if let Value::Array(array) = frame {
        return Some(array.len() as u64);
    }

    let file = Cursor::new(frame.as_bytes()?);
    let decoder = ImageReader::new(file).with_guessed_format().ok()?.into_decoder().ok()?;
    let (width, height) = decoder.dimensions();
    check_size(width.into(), height.into()).ok()?;

    let rgb_bytes = 3 * u64::from(width) * u64::from(height);
    Some(rgb_bytes + rgb_bytes.max(decoder.total_bytes()))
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

/// Copies the pixels of `array` into a picture. Grey becomes RGB.
///
/// # Errors
/// Code `picture.format` for an array of another type or shape; `picture.size` as in [`decode`].
pub(super) fn from_array(array: &Array) -> Result<RgbImage> {
    let no_frame = || {
        let found = format!("{} with the shape {:?}", array.numbers().dtype(), array.shape());
        Error::invalid("picture.format", format!("an array of {found} is no frame"))
            .with_hint("a frame is an array of u8 with the shape [height, width, 3] or [height, width]")
    };
    let (Numbers::U8(samples), &[height, width, ref channels @ ..]) = (array.numbers(), array.shape()) else {
        return Err(no_frame());
    };
    check_size(width as u64, height as u64)?;
    let samples = match channels {
        _ if samples.is_empty() => return Err(no_frame()),
        [3] => samples.to_vec(),
        [] => samples.iter().flat_map(|grey| [*grey; 3]).collect(),
        _ => return Err(no_frame()),
    };
    RgbImage::from_raw(width as u32, height as u32, samples).ok_or_else(no_frame)
}

/// Turns `picture` into an array, without a copy.
pub(super) fn into_array(picture: RgbImage) -> Result<Array> {
    let shape = vec![picture.height() as usize, picture.width() as usize, 3];
    Array::with_shape(Numbers::U8(picture.into_raw().into()), shape)
        .ok_or_else(|| Error::internal("the buffer of a picture does not fit its size"))
}

/// Turns `picture` into a frame: a JPEG file if `as_jpeg` is set, or else an array.
pub(super) fn into_frame(picture: RgbImage, as_jpeg: bool) -> Result<Value> {
    if as_jpeg { encode_jpeg(&picture).map(Value::bytes) } else { into_array(picture).map(Value::from) }
}

/// Refuses a picture of more than 50 megapixels.
pub(super) fn check_size(width: u64, height: u64) -> Result<()> {
    if width.saturating_mul(height) <= MAX_PIXELS {
        return Ok(());
    }
    let message = format!("an image of {width} x {height} pixels exceeds the limit of {MAX_PIXELS} pixels");
    Err(Error::new(ErrorKind::Limit, "picture.size", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("scale the image down"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grey_array_becomes_rgb_and_other_arrays_are_rejected() {
        let array = |shape: &[usize]| Array::with_shape(Numbers::U8([1, 2].into()), shape.into()).unwrap();
        let picture = from_array(&array(&[1, 2])).unwrap();
        assert_eq!(picture.as_raw(), &[1, 1, 1, 2, 2, 2]);
        assert_eq!(into_array(picture).unwrap().shape(), [1, 2, 3]);
        for other in [array(&[2]), array(&[1, 1, 2]), Array::from(vec![0.5_f32])] {
            assert_eq!(from_array(&other).unwrap_err().code(), "picture.format");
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
