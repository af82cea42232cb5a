//! Converts between pictures in memory, JPEG and PNG files, and arrays.

use std::{borrow::Cow, io::Cursor};

use image::{
    DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, RgbImage, codecs::jpeg::JpegEncoder,
    guess_format, metadata::Orientation,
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

/// The markers of a JPEG file for its Huffman tables, for its pixels, and for its end.
const TABLES: u8 = 0xc4;
const SCAN: u8 = 0xda;
const END: [u8; 2] = [0xff, 0xd9];
/// The length of the marker at its start.
const START_BYTES: usize = 2;

/// Returns the position of the first of `markers` in the head of a JPEG `file`. Those of a thumbnail do not count.
fn find_marker(file: &[u8], markers: &[u8]) -> Option<usize> {
    let mut position = START_BYTES;
    while let Some(&[0xff, marker, high, low]) = file.get(position..position + 4) {
        if markers.contains(&marker) {
            return Some(position);
        }
        // Any marker may follow bytes that only fill.
        position += if marker == 0xff { 1 } else { 2 + usize::from(u16::from_be_bytes([high, low])) };
    }
    None
}

/// Returns a JPEG `file` that the decoder accepts. Motion JPEG may leave out the standard Huffman tables, and the decoder
/// supplies them only for frames with the mark `AVI1`.
fn with_tables(file: &[u8]) -> Cow<'_, [u8]> {
    const MARK: &[u8] = b"\xff\xe0\x00\x07AVI1\x00";

    match find_marker(file, &[TABLES, SCAN]) {
        Some(position) if file[position + 1] == SCAN => {
            [&file[..START_BYTES], MARK, &file[START_BYTES..]].concat().into()
        }
        _ => file.into(),
    }
}

/// Returns whether the decoder has made up a part of `picture`, because its JPEG `file` ends too early.
fn is_cut_off(file: &[u8], picture: &RgbImage) -> bool {
    let Some(scan) = find_marker(file, &[SCAN]) else { return false };
    if file[scan..].windows(END.len()).rev().any(|bytes| bytes == END) {
        return false;
    }

    // Some cameras leave out only the end marker. Further bytes then change no pixel.
    let extended = [file, &[0xaa; 16], &END].concat();
    !decode_as(&extended, ImageFormat::Jpeg).is_ok_and(|other| other == *picture)
}

/// Decodes a JPEG or PNG file, and turns it upright if its EXIF data says so.
///
/// # Errors
/// Kind `Invalid`, codes `picture.format` and `picture.damaged`; kind `Limit`, code `picture.size`, for more than 50
/// megapixels.
pub(super) fn decode(file: &[u8]) -> Result<RgbImage> {
    let format = match guess_format(file) {
        Ok(format @ (ImageFormat::Jpeg | ImageFormat::Png)) => format,
        _ => return Err(Error::invalid("picture.format", "the image is neither JPEG nor PNG")),
    };

    let picture = decode_as(file, format)?;
    if format == ImageFormat::Jpeg && is_cut_off(file, &picture) {
        return Err(Error::invalid("picture.damaged", "the JPEG file ends before its last pixels")
            .with_hint("read a file only after it has been written completely"));
    }
    Ok(picture)
}

fn decode_as(file: &[u8], format: ImageFormat) -> Result<RgbImage> {
    let damaged =
        |error: ImageError| Error::invalid("picture.damaged", format!("cannot decode the image: {error}"));
    let file = if format == ImageFormat::Jpeg { with_tables(file) } else { file.into() };
    let mut decoder = ImageReader::with_format(Cursor::new(file), format).into_decoder().map_err(damaged)?;
    let (width, height) = decoder.dimensions();
    check_size(width.into(), height.into())?;

    // Viewers, too, show a picture whose EXIF data is damaged.
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let mut picture = DynamicImage::from(DynamicImage::from_decoder(decoder).map_err(damaged)?.into_rgb8());
    picture.apply_orientation(orientation);
    Ok(picture.into_rgb8())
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

    /// Returns a JPEG file of 32 x 16 pixels whose top left quarter is white.
    fn marked_photo() -> Vec<u8> {
        let colour = |x, y| image::Rgb([if x < 16 && y < 8 { 255 } else { 0 }; 3]);
        encode_jpeg(&RgbImage::from_fn(32, 16, colour)).unwrap()
    }

    #[test]
    fn photo_may_lack_its_end_marker_but_no_pixels() {
        let noise =
            |x: u32, y: u32| image::Rgb([(x * y % 251) as u8, (x * 37 % 256) as u8, (y * 91 % 256) as u8]);
        let photo = encode_jpeg(&RgbImage::from_fn(64, 64, noise)).unwrap();
        let without_end = photo.strip_suffix(&END).unwrap();

        assert_eq!(decode(without_end).unwrap(), decode(&photo).unwrap());
        for tenths in 3..10 {
            let error = decode(&photo[..photo.len() * tenths / 10]).unwrap_err();
            assert_eq!(error.code(), "picture.damaged", "{tenths}");
        }
    }

    #[test]
    fn each_orientation_of_a_photo_is_applied() {
        // The size of the upright picture, and a pixel in its white quarter.
        let upright = [
            ((32, 16), (4, 4)),
            ((32, 16), (28, 4)),
            ((32, 16), (28, 12)),
            ((32, 16), (4, 12)),
            ((16, 32), (4, 4)),
            ((16, 32), (12, 4)),
            ((16, 32), (12, 28)),
            ((16, 32), (4, 28)),
        ];
        let photo = marked_photo();
        for (orientation, (size, (x, y))) in (1_u8..).zip(upright) {
            let start = b"\xff\xe1\x00\x22Exif\0\0MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0";
            let file = [&photo[..2], start, &[orientation], &[0; 6], &photo[2..]].concat();

            let picture = decode(&file).unwrap();
            assert_eq!(picture.dimensions(), size, "{orientation}");
            assert!(picture.get_pixel(x, y)[0] > 200, "{orientation}");
        }
    }

    #[test]
    fn frame_without_huffman_tables_gets_the_standard_ones() {
        let whole = marked_photo();
        let find = |marker: u8| whole.windows(2).position(|bytes| bytes == [0xff, marker]).unwrap();
        let bare = [&whole[..find(0xc4)], &whole[find(0xda)..]].concat();
        assert_eq!(decode(&bare).unwrap(), decode(&whole).unwrap());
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
