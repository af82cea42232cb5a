//! The names of the parts of a split GGUF model, such as `NAME-00001-of-00002.gguf`.

/// The name of one part, with or without its extension.
#[derive(Clone, Copy)]
pub(in crate::llm) struct SplitName<'a> {
    pub(in crate::llm) model: &'a str,
    pub(in crate::llm) number: usize,
    pub(in crate::llm) count: usize,
}

impl<'a> SplitName<'a> {
    pub(in crate::llm) fn parse(name: &'a str) -> Option<Self> {
        let parse_digits = |digits: &str| digits.parse::<usize>().ok().filter(|_| digits.len() == 5);
        let (rest, count) = name.trim_end_matches(".gguf").rsplit_once("-of-")?;
        let (model, number) = rest.rsplit_once('-')?;
        let split = Self { model, number: parse_digits(number)?, count: parse_digits(count)? };
        (1..=split.count).contains(&split.number).then_some(split)
    }

    /// Returns the name of the part `number` without an extension.
    pub(super) fn stem(self, number: usize) -> String {
        format!("{}-{number:05}-of-{:05}", self.model, self.count)
    }

    /// Returns the file names of all parts, in order.
    pub(in crate::llm) fn files(self) -> impl Iterator<Item = String> {
        (1..=self.count).map(move |number| self.stem(number) + ".gguf")
    }
}

/// Returns the name that the parts of a split model share, or else `name`.
pub(in crate::llm) fn whole_name(name: &str) -> &str {
    SplitName::parse(name).map_or(name, |split| split.model)
}
