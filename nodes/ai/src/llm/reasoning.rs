//! Separates the reasoning of a model from its answer, in a whole text or piece by piece.

use serde::de::IgnoredAny;

use super::{GenerationResult, TextListener};

/// The tags that models put around their reasoning. They count only at the start, so an answer may quote them.
const TAGS: [(&str, &str); 5] = [
    ("<think>", "</think>"),
    ("<thinking>", "</thinking>"),
    ("<thought>", "</thought>"),
    ("[THINK]", "[/THINK]"),
    ("<|channel|>analysis<|message|>", "<|end|><|start|>assistant<|channel|>final<|message|>"),
];

#[derive(Clone, Copy, Default)]
enum TextSection {
    /// White space, or what may become an opening tag.
    #[default]
    Undecided,
    Reasoning {
        closing_tag: &'static str,
    },
    Answer,
}

/// Collects what a model generates.
#[derive(Default)]
pub(super) struct ReasoningSplitter {
    text: String,
    reasoning: String,
    section: TextSection,
    /// Where `section` starts in `text`.
    start: usize,
}

impl ReasoningSplitter {
    /// Adds reasoning that the server has separated itself.
    pub(super) fn push_reasoning(&mut self, piece: &str) {
        self.reasoning.push_str(piece);
    }

    /// Adds text, and passes what belongs to the answer to `on_text`.
    pub(super) fn push(&mut self, piece: &str, on_text: TextListener<'_>) {
        if piece.is_empty() {
            return;
        }
        let earlier = self.text.len();
        self.text.push_str(piece);
        let is_blank = piece.trim_start().is_empty();
        loop {
            match self.section {
                TextSection::Answer => return on_text(piece),
                _ if is_blank => return,
                TextSection::Reasoning { closing_tag } => {
                    // The tag may have started in an earlier piece.
                    let from = self.text.floor_char_boundary(earlier.saturating_sub(closing_tag.len()));
                    let from = from.max(self.start);
                    let Some(offset) = self.text[from..].find(closing_tag) else { return };
                    self.reasoning.push_str(&self.text[self.start..from + offset]);
                    self.start = from + offset + closing_tag.len();
                    self.section = TextSection::Undecided;
                }
                TextSection::Undecided => {
                    let rest = self.text[self.start..].trim_start();
                    let Some((tag, closing_tag)) = TAGS.into_iter().find(|(tag, _)| rest.starts_with(*tag))
                    else {
                        if !TAGS.iter().any(|(tag, _)| tag.starts_with(rest)) {
                            self.start_answer(on_text);
                        }
                        return;
                    };
                    self.start = self.text.len() - rest.len() + tag.len();
                    self.section = TextSection::Reasoning { closing_tag };
                }
            }
        }
    }

    fn start_answer(&mut self, on_text: TextListener<'_>) {
        // White space after reasoning only separates. Without reasoning, it may continue the prompt.
        if self.start > 0 || !self.reasoning.is_empty() {
            self.start = self.text.len() - self.text[self.start..].trim_start().len();
        }
        self.section = TextSection::Answer;
        if self.start < self.text.len() {
            on_text(&self.text[self.start..]);
        }
    }

    /// Returns `result` with its text and its reasoning.
    pub(super) fn finish(mut self, result: GenerationResult, on_text: TextListener<'_>) -> GenerationResult {
        if matches!(self.section, TextSection::Undecided) {
            self.start_answer(on_text);
        }
        let rest = &self.text[self.start..];
        let (reasoning, answer) = match self.section {
            TextSection::Reasoning { .. } => (rest, ""),
            _ => split_at_lone_tag(rest).unwrap_or(("", rest)),
        };
        self.reasoning.push_str(reasoning);
        GenerationResult { text: answer.to_owned(), reasoning: self.reasoning.trim().to_owned(), ..result }
    }
}

/// Some chat templates end the prompt with the opening tag, so that the model writes only the closing one.
fn split_at_lone_tag(text: &str) -> Option<(&str, &str)> {
    TAGS.into_iter().find_map(|(tag, closing_tag)| {
        let (before, after) = text.split_once(closing_tag)?;
        let follows_word = before.strip_suffix(' ').is_some_and(|rest| rest.ends_with(char::is_alphanumeric));
        let is_in_sentence =
            (follows_word || before.ends_with(['`', '"', '\''])) && !after.starts_with(['\r', '\n']);
        let is_quoted =
            is_in_sentence || before.contains(tag) || serde_json::from_str::<IgnoredAny>(text).is_ok();
        (!is_quoted).then_some((before, after.trim_start()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result for `text` in pieces of `size` characters, and what the listener received.
    fn split(text: &str, size: usize) -> (GenerationResult, String) {
        let mut splitter = ReasoningSplitter::default();
        let mut streamed = String::new();
        let characters: Vec<char> = text.chars().collect();
        for piece in characters.chunks(size) {
            splitter.push(&String::from_iter(piece), &mut |piece| streamed.push_str(piece));
        }
        let result = splitter.finish(GenerationResult::default(), &mut |piece| streamed.push_str(piece));
        (result, streamed)
    }

    #[test]
    fn reasoning_is_separate_whatever_the_size_of_the_pieces() {
        for (text, reasoning, answer) in [
            ("\n<think>\nGröße ✓?\n</think>\n\nnot urgent", "Größe ✓?", "not urgent"),
            ("<think></think> <think>a</think>b", "a", "b"),
            ("[THINK]a[/THINK][1]", "a", "[1]"),
            ("<think>The oven is", "The oven is", ""),
            (" <table>", "", " <table>"),
            ("<", "", "<"),
        ] {
            for size in 1..=text.len() {
                let (result, streamed) = split(text, size);
                assert_eq!([result.reasoning, result.text, streamed], [reasoning, answer, answer], "{size}");
            }
        }
    }

    #[test]
    fn lone_closing_tag_ends_the_reasoning_unless_it_is_quoted() {
        for text in ["Routine? No.\n</think>\n\nurgent", "Hot. </think> urgent", "</think>urgent"] {
            assert_eq!(split(text, 3).0.text, "urgent", "{text}");
        }
        for text in
            ["Remove `</think>`.", "The tag </think> ends it.", "Use <think>a</think>.", r#"["a</think>"]"#]
        {
            assert_eq!(split(text, 3).0.text, text);
        }
    }
}
