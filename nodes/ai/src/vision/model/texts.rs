//! Texts in a model, such as the names of classes and categories.
//!
//! The engine has only numbers, so each text gets a code when the model loads. Operators that move or compare values
//! work on the codes as they would on the texts.

use std::collections::HashMap;

use kailash_core::Text;
use rten_onnx::protobuf::{DecodeMessage, Fields, OwnedValues, ProtobufError, ReadValue};

/// The code of a text that the model does not contain.
const UNKNOWN: i32 = -1;

#[derive(Default)]
pub(super) struct TextCodes {
    texts: Vec<Text>,
    codes: HashMap<Text, i32>,
}

impl TextCodes {
    pub(super) fn add(&mut self, text: &str) -> i32 {
        if let Some(code) = self.codes.get(text) {
            return *code;
        }

        // A file of at most 2 GiB has fewer texts.
        let code = i32::try_from(self.texts.len()).unwrap_or(UNKNOWN);
        self.texts.push(text.into());
        self.codes.insert(text.into(), code);
        code
    }

    pub(super) fn code_of(&self, text: &str) -> i32 {
        self.codes.get(text).copied().unwrap_or(UNKNOWN)
    }

    pub(super) fn text_of(&self, code: i32) -> Option<&Text> {
        self.texts.get(usize::try_from(code).ok()?)
    }
}

/// The texts of each constant of a model, in the order of the file. The reader of rten skips them.
#[derive(Default)]
pub(super) struct ConstantTexts(pub(super) Vec<Vec<String>>);

/// The numbers of the fields in `onnx.proto` that lead from a model to them.
const GRAPH_OF_MODEL: u64 = 7;
const CONSTANT_OF_GRAPH: u64 = 5;
const TEXT_OF_CONSTANT: u64 = 6;

impl DecodeMessage for ConstantTexts {
    type Types = OwnedValues;

    fn decode_fields<R: ReadValue<Types = OwnedValues>>(mut model: Fields<R>) -> Result<Self, ProtobufError> {
        let mut constants = Vec::new();
        while let Some(mut field) = model.next()? {
            if field.number() != GRAPH_OF_MODEL {
                field.skip()?;
                continue;
            }

            let mut graph = field.read_message(None)?;
            while let Some(mut field) = graph.next()? {
                if field.number() == CONSTANT_OF_GRAPH {
                    constants.push(texts_of(field.read_message(None)?)?);
                } else {
                    field.skip()?;
                }
            }
        }
        Ok(Self(constants))
    }
}

fn texts_of<R: ReadValue<Types = OwnedValues>>(
    mut constant: Fields<R>,
) -> Result<Vec<String>, ProtobufError> {
    let mut texts = Vec::new();
    while let Some(mut field) = constant.next()? {
        if field.number() == TEXT_OF_CONSTANT {
            texts.push(field.read_string()?);
        } else {
            field.skip()?;
        }
    }
    Ok(texts)
}
