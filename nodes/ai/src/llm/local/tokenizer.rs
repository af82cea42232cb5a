//! Turns text into the tokens of a BERT model, as Hugging Face's `tokenizers` does.
//!
//! The `Tokenizer` of rten-text cannot be shared between threads, and differs from that reference. It keeps control
//! characters, does not separate CJK ideographs, splits special tokens, and emits the known start of an unknown word.
//! So this file combines its parts.

use std::collections::HashMap;

use kailash_core::Result;
use rten_text::{
    TokenId,
    models::{Model, WordPiece, WordPieceOptions},
    normalizers::{self, BertOptions, Normalizer},
    pre_tokenizers::{self, PreTokenizer},
};
use serde::Deserialize;

use super::model_error;

/// Only this much of a text is read. It bounds the work for text that yields few tokens.
pub(super) const MAX_TEXT_BYTES: usize = 256 << 10;

/// The parts of a `tokenizer.json` that matter here. Its other kinds of parts fail to parse.
#[derive(Deserialize)]
struct TokenizerFile {
    #[serde(default)]
    added_tokens: Vec<AddedToken>,
    normalizer: NormalizerSection,
    #[serde(rename = "pre_tokenizer")]
    _pre_tokenizer: PreTokenizerSection,
    post_processor: PostProcessorSection,
    model: VocabularySection,
}

#[derive(Deserialize)]
struct AddedToken {
    id: TokenId,
    content: String,
}

#[derive(Deserialize)]
#[serde(tag = "type")]
enum NormalizerSection {
    BertNormalizer {
        clean_text: bool,
        handle_chinese_chars: bool,
        strip_accents: Option<bool>,
        lowercase: bool,
    },
}

#[derive(Deserialize)]
#[serde(tag = "type")]
enum PreTokenizerSection {
    BertPreTokenizer,
}

#[derive(Deserialize)]
#[serde(tag = "type")]
enum PostProcessorSection {
    #[serde(rename = "TemplateProcessing")]
    Template { single: Vec<serde_json::Value> },
    #[serde(rename = "BertProcessing")]
    Bert { cls: (String, TokenId), sep: (String, TokenId) },
    #[serde(rename = "RobertaProcessing")]
    Roberta { cls: (String, TokenId), sep: (String, TokenId) },
}

#[derive(Deserialize)]
struct VocabularySection {
    vocab: HashMap<String, TokenId>,
    continuing_subword_prefix: String,
    max_input_chars_per_word: usize,
}

pub(super) struct BertTokenizer {
    added_tokens: Vec<AddedToken>,
    cleans_text: bool,
    separates_ideographs: bool,
    normalizer: normalizers::Bert,
    pieces: WordPiece,
    unknown: TokenId,
    /// The tokens before and after each text.
    delimiters: (TokenId, TokenId),
}

impl BertTokenizer {
    pub(super) fn parse(json: &[u8]) -> Result<Self> {
        let file: TokenizerFile = serde_json::from_slice(json).map_err(|error| {
            model_error(format!("its tokenizer is not a WordPiece tokenizer for BERT: {error}"))
        })?;
        let TokenizerFile { mut added_tokens, normalizer, post_processor, model, .. } = file;
        let NormalizerSection::BertNormalizer { clean_text, handle_chinese_chars, strip_accents, lowercase } =
            normalizer;
        let special =
            |item: &serde_json::Value| model.vocab.get(item["SpecialToken"]["id"].as_str()?).copied();
        let delimiters = match post_processor {
            PostProcessorSection::Template { single } => match single.as_slice() {
                [first, _, last] => special(first).zip(special(last)),
                _ => None,
            },
            PostProcessorSection::Bert { cls, sep } | PostProcessorSection::Roberta { cls, sep } => {
                Some((cls.1, sep.1))
            }
        };
        let unknown = model.vocab.get("[UNK]").copied().filter(|_| model.continuing_subword_prefix == "##");
        let (Some(delimiters), Some(unknown)) = (delimiters, unknown) else {
            return Err(model_error(
                "its tokenizer lacks `[UNK]`, the prefix `##`, or a token at each end of a text",
            ));
        };
        added_tokens.retain(|token| !token.content.is_empty());
        added_tokens.sort_by_key(|token| std::cmp::Reverse(token.content.len()));
        let options = WordPieceOptions { max_word_len: Some(model.max_input_chars_per_word.min(1000)) };
        let strip_accents = strip_accents.unwrap_or(lowercase);
        Ok(Self {
            added_tokens,
            cleans_text: clean_text,
            separates_ideographs: handle_chinese_chars,
            normalizer: normalizers::Bert::new(BertOptions { lowercase, strip_accents }),
            pieces: WordPiece::from_vocab(model.vocab, options),
            unknown,
            delimiters,
        })
    }

    /// Returns at most `max_tokens` tokens for the start of `text`, including the two delimiters.
    pub(super) fn encode(&self, text: &str, max_tokens: usize) -> Result<Vec<TokenId>> {
        let mut tokens = vec![self.delimiters.0];
        let mut word = String::new();
        let mut rest = &text[..text.floor_char_boundary(MAX_TEXT_BYTES)];
        while let Some(c) = rest.chars().next().filter(|_| tokens.len() < max_tokens) {
            if let Some(added) =
                self.added_tokens.iter().find(|added| rest.starts_with(added.content.as_str()))
            {
                self.flush(&mut word, &mut tokens)?;
                tokens.push(added.id);
                rest = &rest[added.content.len()..];
                continue;
            }
            rest = &rest[c.len_utf8()..];
            if self.cleans_text && is_invisible(c) {
                continue;
            }
            if c.is_whitespace() {
                self.flush(&mut word, &mut tokens)?;
            } else if self.separates_ideographs && is_ideograph(c) {
                self.flush(&mut word, &mut tokens)?;
                word.push(c);
                self.flush(&mut word, &mut tokens)?;
            } else {
                word.push(c);
            }
        }
        self.flush(&mut word, &mut tokens)?;
        tokens.truncate(max_tokens - 1);
        tokens.push(self.delimiters.1);
        Ok(tokens)
    }

    /// Appends the tokens of `word`, which may contain punctuation, and empties it.
    fn flush(&self, word: &mut String, tokens: &mut Vec<TokenId>) -> Result<()> {
        let (normalized, _) = self.normalizer.normalize(word).map_err(model_error)?;
        for part in pre_tokenizers::Bert::new().pre_tokenize(&normalized).map_err(model_error)? {
            let pieces = self.pieces.encode(part).map_err(model_error)?;
            if pieces.contains(&self.unknown) {
                tokens.push(self.unknown);
            } else {
                tokens.extend(pieces);
            }
        }
        word.clear();
        Ok(())
    }
}

/// Whether the reference drops `c`: a control, format, private-use or replacement character.
fn is_invisible(c: char) -> bool {
    c.is_control() && !matches!(c, '\t' | '\n' | '\r')
        || matches!(
            u32::from(c),
            0xAD | 0x600..=0x605 | 0x61C | 0x6DD | 0x70F | 0x180E | 0x200B..=0x200F | 0x202A..=0x202E
                | 0x2060..=0x2064 | 0x2066..=0x206F | 0xE000..=0xF8FF | 0xFEFF | 0xFFF9..=0xFFFB | 0xFFFD | 0x110BD
                | 0x1BCA0..=0x1BCA3 | 0x1D173..=0x1D17A | 0xE0001 | 0xE0020..=0xE007F | 0xF0000..=0xFFFFD
                | 0x100000..=0x10FFFD
        )
}

/// Whether the reference makes `c` a word of its own.
fn is_ideograph(c: char) -> bool {
    matches!(
        u32::from(c),
        0x3400..=0x4DBF | 0x4E00..=0x9FFF | 0xF900..=0xFAFF | 0x20000..=0x2A6DF | 0x2A700..=0x2B81F
            | 0x2B920..=0x2CEAF | 0x2F800..=0x2FA1F
    )
}
