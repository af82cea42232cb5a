//! `TextSplitter`: splits a text into overlapping chunks, for models and indexes with a limited window.

use kailash_core::{
    Error, Kind, Map, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Spec},
    ports,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::split::{IndexedText, SplitOptions, chunks};

const SEPARATORS: [&str; 5] = ["\n\n", "\n", ". ", " ", ""];

/// The memory that a chunk uses without its text: a map of four entries.
const CHUNK_OVERHEAD_BYTES: u64 = 336;

/// Splits a text into chunks of a maximum number of characters, at paragraphs, lines, sentences or words.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TextSplitter {}

ports! {
    inputs In {
        TEXT as Data: required(Kind::Text, "The text to split."),
        CHUNK_SIZE: with_default(Kind::Int, 1000_i64, "Maximum number of characters per chunk."),
        CHUNK_OVERLAP: with_default(
            Kind::Int,
            200_i64,
            "Maximum number of characters shared with the previous chunk; less than chunk_size.",
        ),
        SEPARATORS as Data: with_default(
            Kind::List,
            SEPARATORS.iter().map(|separator| Value::from(*separator)).collect::<Value>(),
            "The texts to split after, in order of preference. The empty text matches between any two characters.",
        ),
    }
    outputs Out {
        CHUNKS: new(Kind::List, "Maps of `index`, `text`, and the character offsets `start` and `end`."),
    }
}

impl NodeType for TextSplitter {
    fn spec() -> Spec {
        Spec::new("TextSplitter", "text", "Splits a text into chunks of limited length that may overlap.")
            .ports(In)
            .ports(Out)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&["metadata", "preserve_sentences", "separator", "strategy"])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::compute(split))
    }
}

fn split(mut inputs: Inputs, cx: &Context) -> Result<Outcome> {
    let text = inputs.text(In::TEXT)?;
    let size = count(&inputs, In::CHUNK_SIZE, "chunk_size", 1000)?;
    let overlap = count(&inputs, In::CHUNK_OVERLAP, "chunk_overlap", 200)?;
    if size == 0 || overlap >= size {
        let message =
            format!("chunk_overlap is {overlap}, but must be less than chunk_size, which is {size}");
        return Err(Error::invalid("text.chunk_size", message));
    }
    let separators = inputs.list(In::SEPARATORS)?;
    let separators = separators.iter().map(|separator| {
        separator.as_str().ok_or_else(|| {
            Error::invalid("input.kind", format!("a separator must be text, not {}", separator.kind()))
        })
    });
    let separators = separators.collect::<Result<Vec<_>>>()?;
    let text = IndexedText::new(&text);
    let mut spans = Vec::new();
    let mut bytes = 0_u64;
    for span in chunks(&text, SplitOptions { size, overlap, separators: &separators }) {
        // With a large overlap, each character appears in many chunks.
        bytes += CHUNK_OVERHEAD_BYTES + text.slice(&span).len() as u64;
        cx.check_value_bytes("the chunks", bytes)?;
        cx.check()?;
        spans.push(span);
    }
    let chunks: Value = spans
        .iter()
        .enumerate()
        .map(|(index, span)| {
            let mut chunk = Map::with_capacity(4);
            chunk.insert("index", index);
            chunk.insert("text", text.slice(span));
            chunk.insert("start", span.start);
            chunk.insert("end", span.end);
            Value::from(chunk)
        })
        .collect();
    Ok(Outputs::one(chunks).into())
}

fn count(inputs: &Inputs, index: usize, name: &str, default: usize) -> Result<usize> {
    match inputs.int(index)? {
        None => Ok(default),
        Some(n) => usize::try_from(n).map_err(|_| {
            Error::invalid("text.chunk_size", format!("{name} is {n}, but must not be negative"))
        }),
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn run(config: Value) -> Result<Map> {
        NodeTest::new::<TextSplitter>(config, &Services::default())?.run(value!({})).await
    }

    #[tokio::test]
    async fn chunks_include_their_offsets() {
        let config = value!({"text": "ä b. c d", "chunk_size": 5, "chunk_overlap": 0});
        let outputs = run(config).await.unwrap();
        let expected = value!([
            {"index": 0, "text": "ä b. ", "start": 0, "end": 5},
            {"index": 1, "text": "c d", "start": 5, "end": 8},
        ]);
        assert_eq!(outputs.get("chunks"), Some(&expected));
    }

    #[tokio::test]
    async fn overlap_equal_to_chunk_size_is_rejected() {
        let error = run(value!({"text": "a", "chunk_size": 5, "chunk_overlap": 5})).await.unwrap_err();
        assert_eq!(error.code(), "text.chunk_size");
    }
}
