//! The output values of a node body.

use crate::Value;

/// The output values of a node, indexed in the order of its declared outputs. A port without a value is a branch that
/// was not taken.
#[derive(Clone, Debug)]
pub struct Outputs(OutputSlots);

/// Stores a single output without an allocation, because most nodes have exactly one.
#[derive(Clone, Debug)]
enum OutputSlots {
    One(Option<Value>),
    Many(Vec<Option<Value>>),
}

impl Outputs {
    /// Creates `count` ports without values.
    #[must_use]
    pub fn none(count: usize) -> Self {
        Self(if count == 1 { OutputSlots::One(None) } else { OutputSlots::Many(vec![None; count]) })
    }

    /// Creates a single port with a value.
    #[must_use]
    #[inline]
    pub fn one(value: impl Into<Value>) -> Self {
        Self(OutputSlots::One(Some(value.into())))
    }

    /// Creates the ports that `values` lists, each with its position.
    #[must_use]
    pub fn of(values: impl IntoIterator<Item = (usize, Value)>) -> Self {
        Self::of_optional(values.into_iter().map(|(index, value)| (index, Some(value))))
    }

    /// Like [`Outputs::of`], for ports of which some may have no value.
    #[must_use]
    pub fn of_optional(values: impl IntoIterator<Item = (usize, Option<Value>)>) -> Self {
        let values = values.into_iter();
        let mut outputs = Self::none(values.size_hint().0);
        for (index, value) in values {
            if let Some(value) = value {
                outputs.set(index, value);
            }
        }
        outputs
    }

    /// Sets the value of port `index`, adding ports if necessary.
    pub fn set(&mut self, index: usize, value: impl Into<Value>) {
        if let (OutputSlots::One(first), 1..) = (&mut self.0, index) {
            self.0 = OutputSlots::Many(vec![first.take()]);
        }
        match &mut self.0 {
            OutputSlots::One(first) => *first = Some(value.into()),
            OutputSlots::Many(ports) => {
                if index >= ports.len() {
                    ports.resize(index + 1, None);
                }
                ports[index] = Some(value.into());
            }
        }
    }

    /// Returns the value of port `index`.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&Value> {
        self.ports().get(index).and_then(Option::as_ref)
    }

    /// Moves the value out of port `index`.
    #[inline]
    pub fn take(&mut self, index: usize) -> Option<Value> {
        match &mut self.0 {
            OutputSlots::One(first) if index == 0 => first.take(),
            OutputSlots::One(_) => None,
            OutputSlots::Many(ports) => ports.get_mut(index).and_then(Option::take),
        }
    }

    /// Returns the number of ports, including those without a value.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.ports().len()
    }

    /// Returns whether there are no ports.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ports().is_empty()
    }

    #[inline]
    fn ports(&self) -> &[Option<Value>] {
        match &self.0 {
            OutputSlots::One(first) => std::slice::from_ref(first),
            OutputSlots::Many(ports) => ports,
        }
    }
}

impl Default for Outputs {
    fn default() -> Self {
        Self(OutputSlots::Many(Vec::new()))
    }
}

impl PartialEq for Outputs {
    fn eq(&self, other: &Self) -> bool {
        self.ports() == other.ports()
    }
}

impl IntoIterator for Outputs {
    type Item = Option<Value>;
    type IntoIter = std::vec::IntoIter<Option<Value>>;

    fn into_iter(self) -> Self::IntoIter {
        match self.0 {
            OutputSlots::One(first) => vec![first].into_iter(),
            OutputSlots::Many(ports) => ports.into_iter(),
        }
    }
}

impl FromIterator<Option<Value>> for Outputs {
    fn from_iter<I: IntoIterator<Item = Option<Value>>>(values: I) -> Self {
        Self(OutputSlots::Many(values.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::Outputs;
    use crate::Value;

    #[test]
    fn single_output_equals_collected_output() {
        let collected: Outputs = [Some(Value::from(1))].into_iter().collect();
        assert_eq!(Outputs::one(1), collected);
        assert_ne!(Outputs::one(2), collected);
        assert_eq!(Outputs::none(1).len(), 1);
        assert!(Outputs::default().is_empty());
    }

    #[test]
    fn set_past_the_end_adds_ports() {
        let mut outputs = Outputs::one(1);
        outputs.set(2, 3);
        assert_eq!(outputs.len(), 3);
        assert_eq!(outputs.get(0), Some(&Value::from(1)));
        assert_eq!(outputs.get(1), None);
        assert_eq!(outputs.take(2), Some(Value::from(3)));
        assert_eq!(outputs.take(2), None);
        assert_eq!(outputs.take(9), None);
    }
}
