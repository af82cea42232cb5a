//! Merges the registers of a node into few requests.

use std::ops::Range;

use super::register::Register;

/// A request may have this many times as many bits as registers.
const BITS_PER_REGISTER: u32 = 16;

/// The most registers that the protocol allows in one request.
pub(super) const MAX_REGISTERS: u16 = 125;

/// How far registers are merged.
#[derive(Clone, Copy, Debug)]
pub(super) struct MergeLimits {
    pub(super) max_registers: u16,
    /// The most unlisted addresses between two registers of a request.
    pub(super) max_gap: u16,
}

impl Default for MergeLimits {
    fn default() -> Self {
        Self { max_registers: MAX_REGISTERS, max_gap: 0 }
    }
}

impl MergeLimits {
    /// Returns the addresses that are read for `register`. They reach to its scale factor, if one request can.
    pub(super) fn span(self, register: &Register) -> Range<u32> {
        let own = register.addresses();
        let Some(factor) = register.factor_register() else { return own };
        let both = cover(&own, &factor.addresses());
        if both.len() <= self.max_registers.into() { both } else { own }
    }
}

/// Returns the shortest range that contains both.
pub(super) fn cover(first: &Range<u32>, second: &Range<u32>) -> Range<u32> {
    first.start.min(second.start)..first.end.max(second.end)
}

/// Returns the registers of each request. `registers` are sorted by their location.
pub(super) fn merge(registers: &[Register], limits: MergeLimits) -> Vec<Range<usize>> {
    let mut requests: Vec<Range<usize>> = Vec::new();
    let mut addresses = 0..0;
    for (index, register) in registers.iter().enumerate() {
        let span = limits.span(register);
        let extended = cover(&addresses, &span);
        let max_count =
            u32::from(limits.max_registers) * if register.table.has_bits() { BITS_PER_REGISTER } else { 1 };
        let fits = |first: &Register| {
            (first.unit_id, first.table) == (register.unit_id, register.table)
                && span.start <= addresses.end + u32::from(limits.max_gap)
                && extended.end - extended.start <= max_count
        };
        match requests.last_mut().filter(|request| fits(&registers[request.start])) {
            Some(request) => {
                request.end = index + 1;
                addresses = extended;
            }
            None => {
                requests.push(index..index + 1);
                addresses = span;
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
            let format = ValueFormat { words, ..ValueFormat::new(DataType::String, ByteOrder::Abcd) };
            Register { name: "".into(), unit_id, table, address, format, scale_factor: None }
        };
        let mut registers: Vec<_> = places.iter().map(register).collect();
        registers.sort_by_key(crate::machine::Point::location);
        merge(&registers, MergeLimits { max_registers, max_gap }).iter().map(Range::len).collect()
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
