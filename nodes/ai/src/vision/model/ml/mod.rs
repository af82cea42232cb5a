//! The operators of `ai.onnx.ml`, in which scikit-learn exports its models. rten has none of them, and takes no
//! operators from other crates. <https://onnx.ai/onnx/operators/> defines them.

mod attributes;
mod features;
mod linear;
mod scores;
mod svm;
mod table;
mod trees;

use std::collections::HashSet;

use kailash_core::{Result, Text};
use rten_onnx::onnx::{GraphProto, NodeProto};

use self::attributes::Attributes;
pub(super) use self::table::{MlOperator, Table};
use super::{errors::operator_error, texts::TextCodes};

const DOMAIN: &str = "ai.onnx.ml";

/// Returns whether this module, and not rten, computes `node`.
pub(super) fn is_own(node: &NodeProto) -> bool {
    node.domain.as_deref() == Some(DOMAIN)
}

/// Reads the operator of `node`, and adds its texts to `texts`.
///
/// # Errors
/// Code `onnx.operator` if it is not supported, and `onnx.model` if its attributes contradict each other.
pub(super) fn read(node: &NodeProto, texts: &mut TextCodes) -> Result<Box<dyn MlOperator>> {
    let attributes = Attributes::of(node);
    attributes.refuse_tensors()?;

    Ok(match attributes.operator() {
        "ArrayFeatureExtractor" => Box::new(features::ColumnPicker),
        "Binarizer" => Box::new(features::Binarizer::read(attributes)),
        "Imputer" => Box::new(features::Imputer::read(attributes)),
        "LabelEncoder" => Box::new(features::LabelEncoder::read(attributes, texts)?),
        "LinearClassifier" => Box::new(linear::LinearClassifier::read(attributes, texts)?),
        "LinearRegressor" => Box::new(linear::LinearRegressor::read(attributes)?),
        "Normalizer" => Box::new(features::Normalizer::read(attributes)?),
        "OneHotEncoder" => Box::new(features::OneHotEncoder::read(attributes, texts)?),
        "SVMClassifier" => Box::new(svm::SvmClassifier::read(attributes, texts)?),
        "SVMRegressor" => Box::new(svm::SvmRegressor::read(attributes)?),
        "Scaler" => Box::new(features::Scaler::read(attributes)),
        "TreeEnsembleClassifier" => Box::new(trees::TreeClassifier::read(attributes, texts)?),
        "TreeEnsembleRegressor" => Box::new(trees::TreeRegressor::read(attributes)?),
        // `classes_of` names its columns when they leave the model.
        "ZipMap" => Box::new(features::Unchanged),
        other => return Err(operator_error(format!("`{other}` of {DOMAIN}"))),
    })
}

/// Returns whether a missing number in `input` meets a rule for it on each of its ways to the outputs of `graph`.
pub(super) fn takes_missing(graph: &GraphProto, input: &str) -> bool {
    let mut affected = HashSet::from([input]);
    for node in &graph.node {
        if !has_rule_for_missing(node) && node.input.iter().any(|name| affected.contains(name.as_str())) {
            affected.extend(node.output.iter().map(String::as_str));
        }
    }

    let mut outputs = graph.output.iter().filter_map(|output| output.name.as_deref());
    !outputs.any(|output| affected.contains(output))
}

fn has_rule_for_missing(node: &NodeProto) -> bool {
    let attributes = Attributes::of(node);
    is_own(node)
        && (attributes.operator() == "Imputer" || attributes.integers(trees::MISSING_IS_TRUE).contains(&1))
}

/// Returns the names of the columns of `output`, if one of `nodes` turns its rows into maps.
pub(super) fn classes_of(nodes: &[NodeProto], output: &str) -> Option<Vec<Text>> {
    let mut wanted = output;
    for node in nodes.iter().rev() {
        if node.output.first().is_none_or(|name| name != wanted) {
            continue;
        }

        let attributes = Attributes::of(node);
        match attributes.operator() {
            "Identity" => wanted = node.input.first()?,
            "ZipMap" => {
                let numbers =
                    attributes.integers("classlabels_int64s").iter().map(|class| class.to_string().into());
                return Some(
                    attributes.texts("classlabels_strings").iter().map(Text::from).chain(numbers).collect(),
                );
            }
            _ => return None,
        }
    }
    None
}
