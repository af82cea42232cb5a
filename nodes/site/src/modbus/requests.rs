//! Merges the registers of a node into few requests.

use std::ops::Range;

use super::register::Register;

/// A request may have this many times as many bits as registers.
const BITS_PER_REGISTER: u32 = 16;

/// How far registers are merged.
#[derive(Clone, Copy, Debug)]
pub(super) struct MergeLimits {
    pub(super) max_registers: u16,
    /// The most unlisted addresses between two registers of a request.
    pub(super) max_gap: u16,
}

/// Sorts `registers` by their location, and returns those of each request.
pub(super) fn merge(registers: &mut [Register], limits: MergeLimits) -> Vec<Range<usize>> {
    registers.sort_by_key(|register| (register.unit_id, register.table, register.address));
    let mut requests: Vec<Range<usize>> = Vec::new();
    let mut end = 0;
    for (index, register) in registers.iter().enumerate() {
        let max_count =
            u32::from(limits.max_registers) * if register.table.has_bits() { BITS_PER_REGISTER } else { 1 };
        let fits = |first: &Register| {
            (first.unit_id, first.table) == (register.unit_id, register.table)
                && u32::from(register.address) <= end + u32::from(limits.max_gap)
                && register.end().max(end) - u32::from(first.address) <= max_count
        };
        match requests.last_mut().filter(|request| fits(&registers[request.start])) {
            Some(request) => {
                request.end = index + 1;
                end = end.max(register.end());
            }
            None => {
                requests.push(index..index + 1);
                end = register.end();
            }
        }
    }
    requests
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            register::RegisterTable::{self, Coil, Holding, Input},
            value_format::{ByteOrder, DataType, ValueFormat},
        },
        *,
    };

    fn requests(places: &[(u8, RegisterTable, u16, u16)], max_registers: u16, max_gap: u16) -> Vec<usize> {
        let register = |&(unit_id, table, address, words)| {
            let format = ValueFormat {
                data_type: DataType::String,
                words,
                order: ByteOrder::Abcd,
                bit: None,
                scaling: None,
                invalid: None,
            };
            Register { name: "".into(), unit_id, table, address, format }
        };
        let mut registers: Vec<_> = places.iter().map(register).collect();
        merge(&mut registers, MergeLimits { max_registers, max_gap }).iter().map(Range::len).collect()
    }

    #[test]
    fn neighbours_share_a_request_within_its_limits() {
        let places = [
            (1, Holding, 6, 2),
            (1, Holding, 0, 4),
            (1, Holding, 1, 1),
            (1, Holding, 4, 1),
            (1, Input, 5, 1),
            (2, Holding, 8, 1),
        ];
        assert_eq!(requests(&places, 125, 0), [1, 3, 1, 1]);
        assert_eq!(requests(&places, 125, 1), [1, 4, 1]);
        assert_eq!(requests(&places, 4, 1), [1, 2, 2, 1]);
        let coils: Vec<_> = (63_035..=u16::MAX).map(|address| (1, Coil, address, 1)).collect();
        assert_eq!(requests(&coils, 125, 0), [2000, 501]);
    }
}
