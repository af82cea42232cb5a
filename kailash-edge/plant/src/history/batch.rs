//! The encoding of the batches that a node keeps in its state until they are sealed.
//!
//! ```text
//! format │ hold │ run │ run │ ...          run:  jump, has names │ count │ name, sample │ name, sample │ ...
//! ```
//! Items tend to have their series in the same order, so the ids in a run differ by the same jump. Only the first sample
//! of a series has its name, and a later number is a step from the last one. A batch therefore needs the earlier ones of
//! its encoder, and each seal begins with a new encoder.

use std::collections::HashMap;

use kailash_core::Text;
use kailash_insights::monitor::varint;

use super::{
    plain::{LastNumber, PlainCodec, read_text},
    sample::{Micros, Sample},
    series::SeriesId,
};

/// The first byte of a batch, which a later encoding must change.
const BATCH_FORMAT: u8 = 2;

/// In this format each run is one sample, and has no count.
const FORMAT_WITHOUT_COUNTS: u8 = 1;

#[derive(Default)]
pub(super) struct BatchEncoder {
    /// By id. A series that no batch has named yet has none.
    last_numbers: Vec<Option<LastNumber>>,
}

impl BatchEncoder {
    /// Encodes the `samples` at the positions in `ids`.
    pub(super) fn encode(
        &mut self,
        hold: Micros,
        ids: &[(SeriesId, usize)],
        samples: &[(Text, Sample)],
    ) -> Vec<u8> {
        let mut out = vec![BATCH_FORMAT];
        varint::put_signed(&mut out, hold);

        let mut codec = PlainCodec::default();
        let mut ids_left = ids.iter();
        for run in self.heads(ids).chunk_by(|head, next| head == next) {
            varint::put_signed(&mut out, run[0]);
            varint::put(&mut out, run.len() as u64);

            for &(id, position) in ids_left.by_ref().take(run.len()) {
                let (name, sample) = &samples[position];
                if has_names(run[0]) {
                    varint::put_bytes(&mut out, name.as_bytes());
                }
                codec.write(&mut out, sample, self.last_numbers[id].get_or_insert_default());
            }
        }

        out.shrink_to_fit();
        out
    }

    /// Returns for each sample the jump of its id, shifted left by a bit that announces its name.
    fn heads(&mut self, ids: &[(SeriesId, usize)]) -> Vec<i64> {
        let mut heads = Vec::with_capacity(ids.len());
        let mut previous = 0;
        for &(id, _) in ids {
            if self.last_numbers.len() <= id {
                self.last_numbers.resize(id + 1, None);
            }
            let needs_name = self.last_numbers[id].is_none();
            self.last_numbers[id].get_or_insert_default();

            heads.push((id as i64 - previous) << 1 | i64::from(needs_name));
            previous = id as i64;
        }
        heads
    }
}

/// Decodes batches in their order.
#[derive(Default)]
pub(super) struct BatchDecoder {
    series: HashMap<i64, (Text, LastNumber)>,
}

impl BatchDecoder {
    /// Returns the hold and the samples of a batch, or `None` for bytes that no encoder has written.
    pub(super) fn decode(&mut self, mut bytes: &[u8]) -> Option<(Micros, Vec<(Text, Sample)>)> {
        let bytes = &mut bytes;
        let has_counts = match *bytes.split_off_first()? {
            BATCH_FORMAT => true,
            FORMAT_WITHOUT_COUNTS => false,
            _ => return None,
        };
        let hold = varint::read_signed(bytes)?;

        let mut samples = Vec::new();
        let mut codec = PlainCodec::default();
        let mut id: i64 = 0;
        while !bytes.is_empty() {
            let head = varint::read_signed(bytes)?;
            let count = if has_counts { varint::read(bytes)? } else { 1 };

            for _ in 0..count {
                id = id.checked_add(head >> 1)?;
                if has_names(head) {
                    self.series.insert(id, (read_text(bytes)?, LastNumber::default()));
                }
                let (name, last) = self.series.get_mut(&id)?;
                samples.push((name.clone(), codec.read(bytes, last)?));
            }
        }
        Some((hold, samples))
    }
}

fn has_names(head: i64) -> bool {
    head & 1 == 1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::history::SampleValue;

    /// Encodes samples that are given as an id, a time and a number.
    fn encode(
        encoder: &mut BatchEncoder,
        rows: &[(SeriesId, Micros, f64)],
    ) -> (Vec<u8>, Vec<(Text, Sample)>) {
        let mut ids = Vec::new();
        let mut samples = Vec::new();
        for &(id, time, number) in rows {
            ids.push((id, samples.len()));
            let sample = Sample { time, value: SampleValue::Number(number), is_uncertain: time == 3 };
            samples.push((format!("s{id}").into(), sample));
        }
        (encoder.encode(7, &ids, &samples), samples)
    }

    fn any_row() -> impl Strategy<Value = (SeriesId, Micros, f64)> {
        let number = prop_oneof![
            (-70..70).prop_map(f64::from),
            (-70..70).prop_map(|digits| f64::from(digits) / 10.0),
            Just(-0.0),
            any::<f64>(),
        ];
        (0..4_usize, 0..4_i64, number)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn batches_come_back_bit_for_bit(batches in prop::collection::vec(prop::collection::vec(any_row(), 0..40), 1..5)) {
            let mut encoder = BatchEncoder::default();
            let mut decoder = BatchDecoder::default();

            for rows in batches {
                let (bytes, samples) = encode(&mut encoder, &rows);
                // The text tells -0.0 from 0.0, which `==` does not.
                prop_assert_eq!(format!("{:?}", decoder.decode(&bytes)), format!("{:?}", Some((7, samples))));
            }
        }

        #[test]
        fn any_bytes_give_no_more_samples_than_bytes(format in 1_u8..3, rest in prop::collection::vec(any::<u8>(), 0..60)) {
            let decoded = BatchDecoder::default().decode(&[&[format], &rest[..]].concat());
            prop_assert!(decoded.is_none_or(|(_, samples)| samples.len() <= rest.len()));
        }
    }

    #[test]
    fn drifting_values_of_a_wide_item_take_a_byte_each() {
        let item = |time: i32| -> Vec<_> {
            (0..1000).map(|id| (id as usize, time.into(), f64::from(2001 + 10 * id + time) / 100.0)).collect()
        };
        let mut encoder = BatchEncoder::default();
        encode(&mut encoder, &item(0));

        let (bytes, _) = encode(&mut encoder, &item(20));

        assert!(bytes.len() < 1020, "{} bytes", bytes.len());
    }
}
