//! Parses the source of a step input: a saga input, an action output or the failure.

use kailash_core::{Path, Text, nearest, validate::Issue};

/// The first segment of an input of the saga.
pub(super) const INPUTS: &str = "inputs";
/// The first segment of an output of a compensation's own action.
pub(super) const ACTION: &str = "action";
/// The first segment of a reference to the failure, in a compensation.
pub(super) const FAILURE: &str = "failure";

/// The source of a value and a dot path into it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InputOrigin {
    pub(super) root: OriginRoot,
    pub(super) path: Vec<Text>,
}

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OriginRoot {
    /// An input of the saga.
    Input(Text),
    /// An output of the action of a step, or all its outputs as a map if `output` is `None`.
    Output { step: Text, output: Option<Text> },
    /// The failed step and its error.
    Failure,
}

impl InputOrigin {
    /// Parses `inputs.NAME`, `STEP.OUTPUT`, `action.OUTPUT` or `failure`, each with an optional dot path. `before`
    /// lists the steps whose actions have completed. `own_step` is the step of a compensation.
    pub(super) fn parse(text: &str, before: &[&str], own_step: Option<&str>) -> Result<Self, Issue> {
        let path = Path::parse(text);
        let mut segments = path.segments().cloned();
        let head = segments.next().unwrap_or_default();
        let mut rest: Vec<Text> = segments.collect();
        if rest.iter().chain([&head]).any(|segment| segment.is_empty()) {
            let issue = Issue::error("saga.origin", format!("`{text}` is not a valid source"));
            return Err(issue.hint("`inputs.NAME` or `STEP.OUTPUT`, with an optional dot path"));
        }
        let root = match (head.as_str(), own_step) {
            (INPUTS, _) if rest.is_empty() => {
                let issue = Issue::error("saga.origin", "`inputs` names no input of the saga");
                return Err(issue.hint("`inputs.NAME`"));
            }
            (INPUTS, _) => OriginRoot::Input(rest.remove(0)),
            (FAILURE, Some(_)) => OriginRoot::Failure,
            (ACTION, Some(own_step)) => output(own_step.into(), &mut rest),
            (step, _) if before.contains(&step) || own_step == Some(step) => output(head, &mut rest),
            (other, _) => {
                let message = format!("`{other}` is neither `inputs` nor an earlier step");
                let reserved: &[&str] =
                    if own_step.is_some() { &[INPUTS, ACTION, FAILURE] } else { &[INPUTS] };
                let candidates = || before.iter().chain(reserved).copied();
                let issue = Issue::error("saga.origin", message);
                return Err(match nearest(other, candidates()) {
                    Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
                    None => issue.hint(format!("there are: {}", candidates().collect::<Vec<_>>().join(", "))),
                });
            }
        };
        Ok(Self { root, path: rest })
    }
}

fn output(step: Text, rest: &mut Vec<Text>) -> OriginRoot {
    OriginRoot::Output { step, output: (!rest.is_empty()).then(|| rest.remove(0)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<InputOrigin, Issue> {
        InputOrigin::parse(text, &["car", "hotel"], Some("flight"))
    }

    #[test]
    fn an_origin_is_an_input_an_output_or_the_failure() {
        let root = |text| parse(text).unwrap().root;
        assert_eq!(root("inputs.order.id"), OriginRoot::Input("order".into()));
        let car = OriginRoot::Output { step: "car".into(), output: Some("response".into()) };
        assert_eq!(root("car.response.id"), car);
        assert_eq!(parse("car.response.id").unwrap().path, ["id"]);
        assert_eq!(root("action"), OriginRoot::Output { step: "flight".into(), output: None });
        assert_eq!(root("flight"), root("action"));
        assert_eq!(parse("failure.error.code").unwrap().path, ["error", "code"]);
    }

    #[test]
    fn invalid_origin_is_rejected_with_a_suggestion() {
        for text in ["", "car.", ".x", "inputs", "a..b"] {
            assert_eq!(parse(text).unwrap_err().code, "saga.origin", "{text}");
        }
        assert_eq!(parse("hotl.response").unwrap_err().hint.as_deref(), Some("did you mean `hotel`?"));
        let action = InputOrigin::parse("failure.error", &["car"], None).unwrap_err();
        assert_eq!(action.hint.as_deref(), Some("there are: car, inputs"));
    }
}
