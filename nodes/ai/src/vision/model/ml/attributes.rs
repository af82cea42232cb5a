//! Reads the attributes of an operator. A list that is absent is empty.

use kailash_core::{Error, Result};
use rten_onnx::onnx::{AttributeProto, NodeProto};

use crate::vision::model::{
    errors::{model_error, operator_error},
    texts::TextCodes,
};

#[derive(Clone, Copy)]
pub(super) struct Attributes<'n>(&'n NodeProto);

impl<'n> Attributes<'n> {
    pub(super) fn of(node: &'n NodeProto) -> Self {
        Self(node)
    }

    pub(super) fn operator(self) -> &'n str {
        self.0.op_type.as_deref().unwrap_or_default()
    }

    fn get(self, name: &str) -> Option<&'n AttributeProto> {
        self.0.attribute.iter().find(|attribute| attribute.name.as_deref() == Some(name))
    }

    pub(super) fn integer(self, name: &str) -> Option<i64> {
        self.get(name)?.i
    }

    pub(super) fn float(self, name: &str) -> Option<f64> {
        self.get(name)?.f.map(f64::from)
    }

    pub(super) fn text(self, name: &str) -> Option<&'n str> {
        self.get(name)?.s.as_deref()
    }

    pub(super) fn integers(self, name: &str) -> &'n [i64] {
        self.get(name).map_or(&[], |attribute| &attribute.ints)
    }

    pub(super) fn floats(self, name: &str) -> Vec<f64> {
        self.get(name).into_iter().flat_map(|attribute| &attribute.floats).copied().map(f64::from).collect()
    }

    pub(super) fn texts(self, name: &str) -> &'n [String] {
        self.get(name).map_or(&[], |attribute| &attribute.strings)
    }

    /// Returns the list of integers `numbered`, or else the codes of the list of texts `named`.
    pub(super) fn codes(self, numbered: &str, named: &str, texts: &mut TextCodes) -> Result<Vec<f64>> {
        let mut codes = Vec::new();
        for number in self.integers(numbered) {
            let code = i32::try_from(*number)
                .map_err(|_| self.unsupported(&format!("the long integer {number}")))?;
            codes.push(f64::from(code));
        }
        codes.extend(self.texts(named).iter().map(|text| f64::from(texts.add(text))));
        Ok(codes)
    }

    /// Refuses attributes that are tensors. They would replace the lists that the operators read.
    pub(super) fn refuse_tensors(self) -> Result<()> {
        match self.0.attribute.iter().find(|attribute| attribute.t.is_some()) {
            Some(attribute) => {
                Err(self.unsupported(&format!("`{}`", attribute.name.as_deref().unwrap_or_default())))
            }
            None => Ok(()),
        }
    }

    pub(super) fn unsupported(self, what: &str) -> Error {
        operator_error(format!("`{}` with {what}", self.operator()))
    }

    /// Refuses the model unless its attributes, which are `about` something, fit each other.
    pub(super) fn require(self, fits: bool, about: &str) -> Result<()> {
        if fits { Ok(()) } else { Err(self.invalid(about)) }
    }

    pub(super) fn invalid(self, about: &str) -> Error {
        model_error(format!("`{}` of the model has invalid {about}", self.operator()))
            .with_hint("export it again")
    }
}
