//! `HierarchicalChunker`: splits documents into chunks of whole sentences.

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Spec},
    ports, value,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Splits documents into chunks of whole sentences.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HierarchicalChunker {
    /// Has no effect: chunks do not overlap.
    #[serde(default)]
    #[expect(dead_code, reason = "the SDK has this parameter and ignores it")]
    overlap: Option<u64>,
}

ports! {
    inputs In {
        DOCUMENTS as Data: required(Kind::List, "Maps of id, title and content."),
        CHUNK_SIZE: with_default(Kind::Int, 200_i64, "The number of characters after which a chunk ends."),
    }
    outputs Out {
        CHUNKS: new(
            Kind::List,
            "Maps of chunk_id, document_id, document_title, chunk_index, content and hierarchy_level.",
        ),
    }
}

impl NodeType for HierarchicalChunker {
    fn spec() -> Spec {
        Spec::new("HierarchicalChunker", "text", "Splits documents into chunks of whole sentences.")
            .ports(In)
            .ports(Out)
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::compute(chunk))
    }
}

fn chunk(mut inputs: Inputs, _: &Context) -> Result<Outcome> {
    let documents = inputs.list(In::DOCUMENTS)?;
    let size = inputs.int(In::CHUNK_SIZE)?.and_then(|size| usize::try_from(size).ok()).unwrap_or_default();
    let mut chunks = Vec::new();
    for (index, document) in documents.iter().enumerate() {
        let field = |name: &str| {
            document.get(name).cloned().ok_or_else(|| {
                Error::invalid("chunker.document", format!("a document has no `{name}`"))
                    .at(format!("documents[{index}]"))
            })
        };
        let id = field("id")?;
        let title = field("title")?;
        let content = field("content")?;
        let Some(text) = content.as_str() else {
            let message = format!("the content of a document must be text, not {}", content.kind());
            return Err(Error::invalid("chunker.document", message).at(format!("documents[{index}].content")));
        };
        let name = id.as_str().map_or_else(|| id.to_json().unwrap_or_default(), str::to_owned);
        for (number, text) in split_sentences(text, size).into_iter().enumerate() {
            chunks.push(value!({
                "chunk_id": (format!("{name}_chunk_{number}")),
                "document_id": (id.clone()),
                "document_title": (title.clone()),
                "chunk_index": number,
                "content": text,
                "hierarchy_level": "paragraph",
            }));
        }
    }
    Ok(Outputs::one(Value::list(chunks)).into())
}

/// Groups the sentences of `text` into chunks. A new chunk starts when the next sentence would bring the length to
/// `size` characters. Every sentence gets a full stop, including the last.
fn split_sentences(text: &str, size: usize) -> Vec<String> {
    let mut chunks: Vec<String> = Vec::new();
    let mut chunk = String::new();
    let mut length = 0;
    for sentence in text.split(". ") {
        let characters = sentence.chars().count();
        if length + characters >= size && !chunk.is_empty() {
            chunks.push(std::mem::take(&mut chunk).trim().to_owned());
            length = 0;
        }
        chunk.push_str(sentence);
        chunk.push_str(". ");
        length += characters + 2;
    }
    chunks.extend((!chunk.is_empty()).then(|| chunk.trim().to_owned()));
    chunks
}

#[cfg(test)]
mod tests {
    use super::split_sentences;

    #[test]
    fn chunks_contain_whole_sentences() {
        assert_eq!(split_sentences("One. Two. Three", 100), ["One. Two. Three."]);
        assert_eq!(split_sentences("One. Two. Three", 8), ["One.", "Two.", "Three."]);
        assert_eq!(split_sentences("One. Two. Three", 9), ["One. Two.", "Three."]);
    }
}
