//! The codec of the service [`Frames`]. It remembers its results for as long as a frame exists.

use std::{
    any::Any,
    collections::VecDeque,
    sync::{Arc, Mutex, OnceLock, Weak},
};

use kailash_core::{Array, Error, Result, Services, Value, locks::MutexExt};
use kailash_nodes_kit::frames::{FrameCodec, Frames};

use super::picture;

/// The limits of the cache. Beyond them it forgets the oldest frames, such as those that wait in a long queue.
const MAX_BYTES: usize = 256 << 20;
const MAX_FRAMES: usize = 1024;

/// Returns the service in `services`. A program that assembles its own services may lack it, and gets a private one.
pub(super) fn frames_of(services: &Services) -> Frames {
    services.get::<Frames>().cloned().unwrap_or_else(|| Frames::new(CachingCodec::default()))
}

/// Converts each frame once. Clones of a value are the same frame; equal values are not.
#[derive(Default)]
pub(crate) struct CachingCodec {
    /// Oldest first.
    entries: Mutex<VecDeque<Arc<FrameForms>>>,
}

/// The forms of one frame. A caller that needs a form while another computes it waits for that result.
struct FrameForms {
    /// Keeps the address of the frame from being reused, but not its content from being freed.
    frame: Weak<dyn Any + Send + Sync>,
    pixels: OnceLock<Result<Arc<Array>>>,
    jpeg: OnceLock<Result<Value>>,
}

impl FrameForms {
    fn bytes(&self) -> usize {
        let pixels = self.pixels.get().and_then(|pixels| Some(pixels.as_ref().ok()?.len()));
        let jpeg = self.jpeg.get().and_then(|jpeg| Some(jpeg.as_ref().ok()?.as_bytes()?.len()));
        pixels.unwrap_or(0) + jpeg.unwrap_or(0)
    }
}

impl CachingCodec {
    fn forms_of(&self, frame: &Value) -> Result<Arc<FrameForms>> {
        let frame: Weak<dyn Any + Send + Sync> = match frame {
            Value::Bytes(file) => Arc::downgrade(file) as _,
            Value::Array(pixels) => Arc::downgrade(pixels) as _,
            other => {
                return Err(Error::invalid(
                    "picture.format",
                    format!("expected a frame, not {}", other.kind()),
                )
                .with_hint("a frame is a JPEG or PNG file as bytes, or an array of u8"));
            }
        };
        let mut entries = self.entries.locked();
        entries.retain(|forms| forms.frame.strong_count() > 0);
        if let Some(forms) = entries.iter().rev().find(|forms| forms.frame.ptr_eq(&frame)) {
            return Ok(Arc::clone(forms));
        }
        let mut bytes: usize = entries.iter().map(|forms| forms.bytes()).sum();
        while (bytes > MAX_BYTES || entries.len() >= MAX_FRAMES)
            && let Some(oldest) = entries.pop_front()
        {
            bytes = bytes.saturating_sub(oldest.bytes());
        }
        let forms = Arc::new(FrameForms { frame, pixels: OnceLock::new(), jpeg: OnceLock::new() });
        entries.push_back(Arc::clone(&forms));
        Ok(forms)
    }
}

impl FrameCodec for CachingCodec {
    fn decode(&self, file: &Value) -> Result<Arc<Array>> {
        let decode = || {
            let picture = match file {
                Value::Array(array) => picture::from_array(array)?,
                _ => picture::decode(file.as_bytes().map_or(&[], |bytes| bytes))?,
            };
            picture::into_array(picture).map(Arc::new)
        };
        self.forms_of(file)?.pixels.get_or_init(decode).clone()
    }

    fn encode(&self, frame: &Value) -> Result<Value> {
        let encode = || {
            let pixels = match frame {
                Value::Array(pixels) => Arc::clone(pixels),
                file => self.decode(file)?,
            };
            picture::into_frame(picture::from_array(&pixels)?, true)
        };
        self.forms_of(frame)?.jpeg.get_or_init(encode).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, sync::Barrier, thread};

    use image::RgbImage;
    use kailash_core::Numbers;
    use kailash_nodes_kit::policy::FileAccess;

    use super::*;

    fn frame(as_jpeg: bool) -> Value {
        picture::into_frame(RgbImage::new(160, 120), as_jpeg).unwrap()
    }

    /// Each conversion allocates its result, so the distinct addresses of the results count the conversions.
    #[test]
    fn concurrent_consumers_share_one_conversion_of_each_frame() {
        let services =
            crate::add_services(Services::builder(), None, &FileAccess::default()).unwrap().build();
        let pairs = [(); 3].map(|()| (frame(true), frame(false)));
        let start = Barrier::new(8);
        let consume = || {
            let frames = Frames::of(&services);
            start.wait();
            pairs.clone().map(|(file, pixels)| (frames.pixels(&file).unwrap(), frames.jpeg(&pixels).unwrap()))
        };
        let results: Vec<_> = thread::scope(|scope| {
            [(); 8]
                .map(|()| scope.spawn(consume))
                .into_iter()
                .flat_map(|consumer| consumer.join().unwrap())
                .collect()
        });
        let decoded: HashSet<_> = results.iter().map(|(pixels, _)| Arc::as_ptr(pixels)).collect();
        let encoded: HashSet<_> = results.iter().map(|(_, file)| file.as_bytes().unwrap().as_ptr()).collect();
        assert_eq!((results.len(), decoded.len(), encoded.len()), (24, 3, 3));
    }

    #[test]
    fn pixels_are_freed_after_their_frame() {
        let codec = CachingCodec::default();
        let file = frame(true);
        let pixels = Arc::downgrade(&codec.decode(&file).unwrap());
        assert_eq!(pixels.strong_count(), 1);
        drop(file);
        codec.decode(&frame(true)).unwrap();
        assert_eq!(pixels.strong_count(), 0);
    }

    #[test]
    fn frames_that_stay_alive_are_forgotten_beyond_the_limits() {
        let large = Arc::new(Array::new(Numbers::U8(vec![0; MAX_BYTES / 4].into())));
        let small = Arc::new(Array::new(Numbers::U8([0].into())));
        for (pixels, expected) in [(large, 5), (small, MAX_FRAMES)] {
            let codec = CachingCodec::default();
            let files: Vec<_> = (0..expected + 10).map(|_| Value::bytes(Vec::new())).collect();
            for file in &files {
                codec.forms_of(file).unwrap().pixels.set(Ok(Arc::clone(&pixels))).unwrap();
            }
            assert_eq!(codec.entries.locked().len(), expected);
        }
    }

    #[test]
    fn value_that_is_no_frame_is_an_error_and_never_an_empty_picture() {
        let frames = frames_of(&Services::default());
        for value in [Value::from("text"), Value::bytes(vec![1_u8]), Array::from(vec![0.5_f32]).into()] {
            assert_eq!(frames.pixels(&value).unwrap_err().code(), "picture.format");
            assert_eq!(frames.jpeg(&value).unwrap_err().code(), "picture.format");
        }
    }
}
