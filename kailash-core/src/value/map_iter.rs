//! The iterators of a map.

use std::{iter::FusedIterator, ops::Range};

use super::{Map, Text, Value};

/// An owning iterator over the entries of a map.
pub(super) type IntoIter = std::vec::IntoIter<(Text, Value)>;

/// An iterator over the entries of a map, in order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    map: &'a Map,
    positions: Range<usize>,
}

impl<'a> Iter<'a> {
    #[inline]
    pub(super) fn new(map: &'a Map) -> Self {
        Self { map, positions: 0..map.len() }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a Text, &'a Value);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.map.entry_at(self.positions.next()?)
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }

    fn nth(&mut self, n: usize) -> Option<Self::Item> {
        self.map.entry_at(self.positions.nth(n)?)
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.map.entry_at(self.positions.next_back()?)
    }
}

impl ExactSizeIterator for Iter<'_> {}

impl FusedIterator for Iter<'_> {}
