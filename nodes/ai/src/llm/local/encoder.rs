//! A loaded sentence encoder. All functions block.
//!
//! ```text
//! tokens ──pad──> ONNX model ──> one vector for each token ──pool──> one for the text ──normalize──> length 1
//! ```

use std::{fs, path::Path};

use kailash_core::{Error, Result, artifact::LockedFile};
use rten::{Model, NodeId, Value};
use rten_text::TokenId;

use super::{
    model_error,
    pooling::PoolingMode,
    source::EncoderFiles,
    tokenizer::{BertTokenizer, MAX_TEXT_BYTES},
};

/// The limit of the ONNX format.
const MAX_WEIGHTS_BYTES: u64 = 2 << 30;
pub(super) const MAX_JSON_BYTES: u64 = 64 << 20;
/// The maximum number of tokens of one batch, including its padding. It bounds the memory of the model.
const MAX_BATCH_TOKENS: usize = 2048;

pub(super) struct SentenceEncoder {
    tokenizer: BertTokenizer,
    pub(super) max_tokens: usize,
    pooling: PoolingMode,
    model: Model,
    input_ids: NodeId,
    attention_mask: NodeId,
    token_type_ids: Option<NodeId>,
    output: NodeId,
    /// A device needs the files again after a restart, perhaps without a network.
    _pins: [Option<LockedFile>; 3],
}

/// The tokens of a text, and its position in the request.
pub(super) struct TokenizedText {
    pub(super) position: usize,
    pub(super) tokens: Vec<TokenId>,
    pub(super) is_cut: bool,
}

impl SentenceEncoder {
    pub(super) fn load(
        EncoderFiles { tokenizer, weights, pooling, max_tokens, pins }: EncoderFiles,
    ) -> Result<Self> {
        let tokenizer = BertTokenizer::parse(&read_file(&tokenizer, MAX_JSON_BYTES)?)?;
        let model = Model::load(read_file(&weights, MAX_WEIGHTS_BYTES)?).map_err(model_error)?;
        let input = |name| model.node_id(name).map_err(model_error);
        let input_ids = input("input_ids")?;
        let attention_mask = input("attention_mask")?;
        let token_type_ids = model.find_node("token_type_ids");
        let output =
            ["last_hidden_state", "token_embeddings"].into_iter().find_map(|name| model.find_node(name));
        let output = output
            .ok_or_else(|| model_error("it has no output `last_hidden_state` or `token_embeddings`"))?;
        Ok(Self {
            tokenizer,
            max_tokens,
            pooling,
            model,
            input_ids,
            attention_mask,
            token_type_ids,
            output,
            _pins: pins,
        })
    }

    /// Tokenizes `texts`, and groups those of similar length, so that little work goes into padding.
    pub(super) fn batches(&self, texts: &[String]) -> Result<Vec<Vec<TokenizedText>>> {
        let mut tokenized = Vec::with_capacity(texts.len());
        for (position, text) in texts.iter().enumerate() {
            // One more token shows whether the text is too long. It stands before the closing delimiter.
            let mut tokens = self.tokenizer.encode(text, self.max_tokens + 1)?;
            let has_excess = tokens.len() > self.max_tokens;
            if has_excess {
                tokens.remove(self.max_tokens - 1);
            }
            tokenized.push(TokenizedText {
                position,
                tokens,
                is_cut: has_excess || text.len() > MAX_TEXT_BYTES,
            });
        }
        tokenized.sort_by_key(|text| text.tokens.len());
        let mut batches: Vec<Vec<TokenizedText>> = Vec::new();
        for text in tokenized {
            let len = text.tokens.len();
            match batches.last_mut() {
                Some(batch)
                    if (batch.len() + 1) * len <= MAX_BATCH_TOKENS
                        && len <= 2 * batch[0].tokens.len() + 8 =>
                {
                    batch.push(text);
                }
                _ => batches.push(vec![text]),
            }
        }
        Ok(batches)
    }

    /// Returns the position and the vector of each text of `batch`.
    pub(super) fn embed(&self, batch: &[TokenizedText]) -> Result<Vec<(usize, Vec<f32>)>> {
        let width = batch.iter().map(|text| text.tokens.len()).max().unwrap_or(0);
        // The attention mask hides the padding, so its token does not matter.
        let padded = |value: fn(TokenId) -> i32| {
            let rows = batch
                .iter()
                .flat_map(|text| (0..width).map(move |at| text.tokens.get(at).copied().map_or(0, value)));
            Value::from_shape([batch.len(), width], rows.collect::<Vec<i32>>()).map_err(model_error)
        };
        let mut inputs = vec![
            (self.input_ids, padded(TokenId::cast_signed)?.into()),
            (self.attention_mask, padded(|_| 1)?.into()),
        ];
        if let Some(token_type_ids) = self.token_type_ids {
            inputs.push((token_type_ids, padded(|_| 0)?.into()));
        }
        let [output] = self.model.run_n(inputs, [self.output], None).map_err(model_error)?;
        let (shape, states) = output.into_shape_vec::<f32, 3>().map_err(model_error)?;
        let [rows, columns, dimensions] = shape;
        if (rows, columns) != (batch.len(), width) || dimensions == 0 {
            return Err(model_error(format!(
                "its output has the shape {shape:?}, not one vector for each token"
            )));
        }
        let texts = batch.iter().zip(states.chunks_exact(width * dimensions));
        texts
            .map(|(text, row)| {
                let tokens = self.pooling.pooled_tokens(text.tokens.len());
                Ok((text.position, pool(&row[..tokens * dimensions], dimensions)?))
            })
            .collect()
    }
}

/// Returns the mean of the vectors in `states`, scaled to length 1. Their sum has the same direction.
fn pool(states: &[f32], dimensions: usize) -> Result<Vec<f32>> {
    let mut sum = vec![0.0_f32; dimensions];
    for state in states.chunks_exact(dimensions) {
        sum.iter_mut().zip(state).for_each(|(total, value)| *total += value);
    }
    let length = sum.iter().map(|value| value * value).sum::<f32>().sqrt();
    if !length.is_normal() {
        return Err(model_error(format!("it computes a vector of length {length}")));
    }
    Ok(sum.into_iter().map(|value| value / length).collect())
}

pub(super) fn read_file(path: &Path, max_bytes: u64) -> Result<Vec<u8>> {
    let metadata = fs::metadata(path).map_err(|error| Error::io(path, error))?;
    if !metadata.is_file() || metadata.len() > max_bytes {
        return Err(model_error(format!(
            "{} is not a regular file of at most {max_bytes} bytes (a fixed limit)",
            path.display()
        )));
    }
    fs::read(path).map_err(|error| Error::io(path, error))
}
