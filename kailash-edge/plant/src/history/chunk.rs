//! The encoding of consecutive samples of one series, as columns that pco compresses without loss.
//!
//! ```text
//! form │ count │ times │ kinds │ decimal places │ numbers │ integers │ texts
//! ```
//! `integers` has the truth values, the large integers, and the positions in `texts`.

use std::{collections::HashMap, sync::Arc};

use kailash_core::{Error, Result, Text};
use kailash_insights::monitor::varint;
use pco::{
    ChunkConfig,
    data_types::Number,
    standalone::{simple_compress, simple_decompress_into},
};

use super::{
    plain::{LastNumber, PlainCodec, read_text},
    sample::{MAX_PLACES, Micros, Sample, SampleValue, from_decimal, to_decimal},
};

/// The most samples in a chunk. A query decodes whole chunks, and a damaged byte loses one.
pub(super) const MAX_SAMPLES: usize = 16_384;

/// With fewer samples, the headers of the columns take more time and space than they save.
const MIN_SAMPLES_FOR_COLUMNS: usize = 96;

const PLAIN_FORM: u8 = 0;
const COLUMN_FORM: u8 = 1;

const NUMBER: u16 = 0;
const BOOL: u16 = 1;
const LARGE_INTEGER: u16 = 2;
const TEXT: u16 = 3;
const GAP: u16 = 4;
const IS_UNCERTAIN: u16 = 8;

/// Stands in for the decimal places of numbers that are stored as floats.
const AS_FLOATS: u8 = 255;

/// Encodes `samples`, which are not empty. Decoding needs the time of the first.
pub(super) fn encode(samples: &[Sample]) -> Result<Vec<u8>> {
    let form = if samples.len() < MIN_SAMPLES_FOR_COLUMNS { PLAIN_FORM } else { COLUMN_FORM };
    let mut out = vec![form];
    varint::put(&mut out, samples.len() as u64);

    if form == PLAIN_FORM {
        let mut codec = PlainCodec::starting_at(samples[0].time);
        let mut last = LastNumber::default();
        for sample in samples {
            codec.write(&mut out, sample, &mut last);
        }
    } else {
        Columns::of(samples).write(&mut out)?;
    }
    Ok(out)
}

/// Returns `None` for bytes that [`encode`] has not written.
pub(super) fn decode(mut bytes: &[u8], first_time: Micros) -> Option<Vec<Sample>> {
    let form = *bytes.split_off_first()?;
    let count = read_count(&mut bytes)?;

    match form {
        PLAIN_FORM => {
            let mut codec = PlainCodec::starting_at(first_time);
            let mut last = LastNumber::default();
            (0..count).map(|_| codec.read(&mut bytes, &mut last)).collect()
        }
        COLUMN_FORM => Columns::read(&mut bytes, count)?.into_samples(first_time),
        _ => None,
    }
}

#[derive(Default)]
struct Columns {
    /// The distance of each sample but the first from the one before it. Regular samples make this a constant.
    distances: Vec<Micros>,
    kinds: Vec<u16>,
    numbers: Vec<f64>,
    integers: Vec<i64>,
    texts: Vec<Arc<Text>>,
}

impl Columns {
    fn of(samples: &[Sample]) -> Self {
        let distances = samples.windows(2).map(|pair| pair[1].time - pair[0].time).collect();
        let mut columns = Self { distances, ..Self::default() };
        let mut positions = HashMap::new();

        for sample in samples {
            let kind = match &sample.value {
                SampleValue::Gap => GAP,
                SampleValue::Number(number) => {
                    columns.numbers.push(*number);
                    NUMBER
                }
                SampleValue::Bool(flag) => {
                    columns.integers.push(i64::from(*flag));
                    BOOL
                }
                SampleValue::LargeInteger(number) => {
                    columns.integers.push(*number);
                    LARGE_INTEGER
                }
                SampleValue::Text(text) => {
                    let position = positions.entry(text).or_insert_with(|| {
                        columns.texts.push(Arc::clone(text));
                        columns.texts.len() - 1
                    });
                    columns.integers.push(*position as i64);
                    TEXT
                }
            };
            columns.kinds.push(if sample.is_uncertain { kind | IS_UNCERTAIN } else { kind });
        }
        columns
    }

    fn write(&self, out: &mut Vec<u8>) -> Result<()> {
        write_column(out, &self.distances)?;
        write_column(out, &self.kinds.iter().copied().map(i64::from).collect::<Vec<_>>())?;

        varint::put(out, self.numbers.len() as u64);
        match as_decimals(&self.numbers) {
            Some((places, digits)) => {
                out.push(places);
                write_column(out, &digits)?;
            }
            None => {
                out.push(AS_FLOATS);
                varint::put_bytes(out, &compress(&self.numbers)?);
            }
        }

        varint::put(out, self.integers.len() as u64);
        write_column(out, &self.integers)?;

        varint::put(out, self.texts.len() as u64);
        for text in &self.texts {
            varint::put_bytes(out, text.as_bytes());
        }
        Ok(())
    }

    fn read(bytes: &mut &[u8], count: usize) -> Option<Self> {
        let distances = read_column(bytes, count.checked_sub(1)?)?;
        let kinds = read_column(bytes, count)?.into_iter().map(|kind| kind as u16).collect();

        let number_count = read_count(bytes)?;
        let numbers = match *bytes.split_off_first()? {
            places @ 0..=MAX_PLACES => read_column(bytes, number_count)?
                .into_iter()
                .map(|digits| from_decimal(digits, places))
                .collect(),
            AS_FLOATS => decompress(varint::read_bytes(bytes)?, number_count)?,
            _ => return None,
        };

        let integer_count = read_count(bytes)?;
        let integers = read_column(bytes, integer_count)?;

        let text_count = read_count(bytes)?;
        let texts = (0..text_count).map(|_| read_text(bytes).map(Arc::new)).collect::<Option<_>>()?;
        Some(Self { distances, kinds, numbers, integers, texts })
    }

    fn into_samples(self, first_time: Micros) -> Option<Vec<Sample>> {
        let mut samples = Vec::with_capacity(self.kinds.len());
        let mut numbers = self.numbers.into_iter();
        let mut integers = self.integers.into_iter();
        let mut time = first_time;

        for (kind, distance) in self.kinds.into_iter().zip([0].into_iter().chain(self.distances)) {
            time = time.checked_add(distance)?;
            let value = match kind & !IS_UNCERTAIN {
                NUMBER => SampleValue::Number(numbers.next()?),
                BOOL => SampleValue::Bool(integers.next()? != 0),
                LARGE_INTEGER => SampleValue::LargeInteger(integers.next()?),
                TEXT => {
                    SampleValue::Text(Arc::clone(self.texts.get(usize::try_from(integers.next()?).ok()?)?))
                }
                GAP => SampleValue::Gap,
                _ => return None,
            };
            samples.push(Sample { time, value, is_uncertain: kind & IS_UNCERTAIN != 0 });
        }
        Some(samples)
    }
}

/// Returns the fewest decimal places that give all `numbers` exactly, and their digits. Most readings were decimal text
/// or scaled integers, whose digits compress better than their floats.
fn as_decimals(numbers: &[f64]) -> Option<(u8, Vec<i64>)> {
    for places in 0..=MAX_PLACES {
        if let Some(digits) = numbers.iter().map(|number| to_decimal(*number, places)).collect() {
            return Some((places, digits));
        }
    }
    None
}

/// Appends the compressed `column`. A constant one is no bytes of pco, followed by its value.
fn write_column(out: &mut Vec<u8>, column: &[i64]) -> Result<()> {
    let Some(first) = column.first() else { return Ok(()) };

    if column.iter().all(|number| number == first) {
        varint::put_bytes(out, &[]);
        varint::put_signed(out, *first);
    } else {
        varint::put_bytes(out, &compress(column)?);
    }
    Ok(())
}

fn read_column(bytes: &mut &[u8], count: usize) -> Option<Vec<i64>> {
    if count == 0 {
        return Some(Vec::new());
    }

    match varint::read_bytes(bytes)? {
        [] => Some(vec![varint::read_signed(bytes)?; count]),
        compressed => decompress(compressed, count),
    }
}

fn read_count(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(varint::read(bytes)?).ok().filter(|count| *count <= MAX_SAMPLES)
}

fn compress<T: Number>(column: &[T]) -> Result<Vec<u8>> {
    simple_compress(column, &ChunkConfig::default())
        .map_err(|error| Error::internal(format!("cannot compress samples: {error}")))
}

fn decompress<T: Number + Default>(bytes: &[u8], count: usize) -> Option<Vec<T>> {
    let mut column = vec![T::default(); count];
    let progress = simple_decompress_into(bytes, &mut column).ok()?;
    (progress.n_processed == count).then_some(column)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_value() -> impl Strategy<Value = SampleValue> {
        prop_oneof![
            Just(SampleValue::Gap),
            any::<bool>().prop_map(SampleValue::Bool),
            any::<i64>().prop_map(SampleValue::LargeInteger),
            (-9999..9999).prop_map(|digits| SampleValue::Number(f64::from(digits) / 100.0)),
            any::<f64>().prop_map(SampleValue::Number),
            "[aä]{0,2}".prop_map(|text| SampleValue::Text(Arc::new(text.into()))),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn samples_come_back_bit_for_bit(
            rows in prop::collection::vec((1_i64..5_000_000, any_value(), any::<bool>()), 1..200),
        ) {
            let mut time = 0;
            let mut samples = Vec::new();
            for (distance, value, is_uncertain) in rows {
                time += distance;
                samples.push(Sample { time, value, is_uncertain });
            }

            let decoded = decode(&encode(&samples).unwrap(), samples[0].time).unwrap();
            // The text tells -0.0 from 0.0, which `==` does not.
            prop_assert_eq!(format!("{decoded:?}"), format!("{samples:?}"));
        }

        #[test]
        fn any_bytes_are_decoded_without_a_panic(form in 0_u8..2, rest in prop::collection::vec(any::<u8>(), 0..60)) {
            let decoded = decode(&[&[form], &rest[..]].concat(), 0);
            prop_assert!(decoded.is_none_or(|samples| samples.len() <= MAX_SAMPLES));
        }
    }

    /// An earlier release takes a later format of pco for damage, and sets the block aside. It only refuses a block whose
    /// own major is higher, so that must rise whenever pco writes another format.
    #[test]
    fn format_of_blocks_rises_with_that_of_pco() {
        assert_eq!(pco::metadata::FormatVersion::default().to_string(), "4.1");
        assert_eq!(crate::history::block::FORMAT.to_string(), "2.0");
    }

    #[test]
    fn regular_decimals_take_less_than_a_byte_each() {
        let sample = |n: i32| Sample {
            time: i64::from(n) * 1_000_000,
            value: SampleValue::Number(f64::from(2000 + n * 7 % 13) / 10.0),
            is_uncertain: false,
        };
        let samples: Vec<Sample> = (0..1000).map(sample).collect();

        let bytes = encode(&samples).unwrap();
        assert!(bytes.len() < 1000, "{} bytes", bytes.len());
        assert_eq!(decode(&bytes, 0).unwrap(), samples);
    }
}
