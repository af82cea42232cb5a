//! The names of the ports of pipeline nodes, and their positions in the inputs of one node.

use kailash_core::{Text, Value, node::Inputs};

use crate::halt::Halt;

/// The output with a halt or null.
pub(crate) const CONTROL: &str = "control";
/// The output of a conditional or router that lists the stages to skip.
pub(crate) const SKIP: &str = "skip";
/// The port with what the first node of a block passes to the others.
pub(crate) const STATE: &str = "state";
/// The port with the deadline of the enclosing block.
pub(crate) const DEADLINE: &str = "deadline";
/// The output with the items of a loop, or the inputs of a subpipeline.
pub(crate) const DATA: &str = "data";
/// The input with the item of the innermost loop.
pub(crate) const ITEM: &str = "item";
/// The port that closes the cycle of a `trycatch`, with the number of retries so far.
pub(crate) const RETRY: &str = "retry";
/// The port with the results of a `ForEach`, or the output of a subpipeline.
pub(crate) const RESULTS: &str = "results";
/// The port with the failure of a `PipelineLoop`.
pub(crate) const ERROR: &str = "error";
/// The port with the halt that ended the try stages.
pub(crate) const TRIED: &str = "tried";
/// The input with the halt that ended the catch stages.
pub(crate) const CAUGHT: &str = "caught";
/// The output of a loop with the record of its stages outside the loop.
pub(crate) const SKIPPED: &str = "skipped";
/// The output of a loop with records by `STAGE_iter_N`.
pub(crate) const ITERATIONS: &str = "iterations";

/// A family of inputs, whose names are `PREFIX:SUFFIX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputFamily {
    /// The `control` of a preceding node.
    After,
    /// The `skip` of a conditional or router.
    Skip,
    /// The record of the stage that the suffix names.
    Upstream,
    /// The current item of the loop that the suffix names.
    Item,
    /// The `iterations` of a loop that contain the record that the suffix names.
    Iteration,
    /// The current item of an enclosing loop, for `context`. The suffix counts from the outermost loop.
    Loop,
}

impl InputFamily {
    const ALL: [Self; 6] = [Self::After, Self::Skip, Self::Upstream, Self::Item, Self::Iteration, Self::Loop];

    fn prefix(self) -> &'static str {
        match self {
            Self::After => "after",
            Self::Skip => "skip",
            Self::Upstream => "upstream",
            Self::Item => "item",
            Self::Iteration => "iteration",
            Self::Loop => "loop",
        }
    }

    pub(crate) fn input(self, suffix: impl std::fmt::Display) -> String {
        format!("{}:{suffix}", self.prefix())
    }
}

/// The inputs of one node. Connections create them, so their order varies.
pub(crate) struct InputLayout {
    /// The family, the suffix or the plain name, and the position. Numbered inputs are in the order of their numbers.
    inputs: Vec<(Option<InputFamily>, Text, usize)>,
}

impl InputLayout {
    pub(crate) fn new(names: &[Text]) -> Self {
        let parse = |(position, name): (usize, &Text)| {
            let member = name.split_once(':').and_then(|(prefix, suffix)| {
                let family = InputFamily::ALL.into_iter().find(|family| family.prefix() == prefix)?;
                Some((Some(family), Text::from(suffix), position))
            });
            member.unwrap_or_else(|| (None, name.clone(), position))
        };
        let mut inputs: Vec<_> = names.iter().enumerate().map(parse).collect();
        inputs.sort_by_cached_key(|(_, suffix, _)| suffix.parse::<usize>().ok());
        Self { inputs }
    }

    /// Returns the value of the input `name`, unless it is absent or null.
    pub(crate) fn get<'v>(&self, name: &str, values: &'v Inputs) -> Option<&'v Value> {
        let (.., position) =
            self.inputs.iter().find(|(family, known, _)| family.is_none() && *known == name)?;
        values.get(*position).filter(|value| !value.is_null())
    }

    /// Returns the inputs that belong to a family, each with its suffix.
    pub(crate) fn members<'v>(
        &'v self,
        values: &'v Inputs,
    ) -> impl Iterator<Item = (InputFamily, &'v Text, &'v Value)> {
        self.inputs
            .iter()
            .filter_map(|(family, suffix, position)| Some(((*family)?, suffix, values.get(*position)?)))
    }

    /// Returns the values of one family.
    pub(crate) fn family<'v>(
        &'v self,
        wanted: InputFamily,
        values: &'v Inputs,
    ) -> impl Iterator<Item = &'v Value> {
        self.members(values).filter(move |(family, ..)| *family == wanted).map(|(.., value)| value)
    }

    /// Returns the halt of a preceding node. An error takes precedence over a `return`.
    pub(crate) fn halt<'v>(&'v self, values: &'v Inputs) -> Option<&'v Value> {
        let halts = self.family(InputFamily::After, values).filter(|control| !control.is_null());
        halts.min_by_key(|halt| !Halt::is_error(halt))
    }
}
