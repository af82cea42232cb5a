//! The components that ask for a JSON object: `critic`, `improver`, `selector` and `combiner`.
//!
//! An answer must have the field that the component exists for. The other fields have defaults.

use kailash_core::{Map, Result, Text, Value, value};

use super::{
    ModelQuestion, PromptSections,
    answer::{answer_object, fill, unreadable},
    asking, model_component,
};
use crate::{
    component::{ComponentCall, ComponentType},
    components::{Fields, invalid_setting},
};

pub(crate) const CRITIC: ComponentType =
    model_component(&["critic"], &["content", "criteria", "context", "rubric", "strict_mode"], 60, |setup| {
        asking(setup, critic)
    });

pub(crate) const IMPROVER: ComponentType = model_component(
    &["improver"],
    &["content", "feedback", "improvements", "preserve_aspects", "improvement_focus", "max_iterations"],
    120,
    |setup| asking(setup, improver),
);

pub(crate) const SELECTOR: ComponentType = model_component(
    &["selector"],
    &["candidates", "criteria", "context", "selection_mode", "top_n", "explain_choice"],
    60,
    |setup| asking(setup, selector),
);

/// FlowMason called it `synthesizer` up to release 1.0.11.
pub(crate) const COMBINER: ComponentType = model_component(
    &["combiner", "synthesizer"],
    &["inputs", "synthesis_strategy", "context", "output_format", "preserve_sources", "max_length"],
    120,
    |setup| asking(setup, combiner),
);

/// Writes the instructions for `task`, whose answer has the `keys`.
fn instructions(task: &str, keys: &str) -> String {
    format!("{task}\nReply with one JSON object and nothing else. Its keys:\n{keys}")
}

fn texts(fields: Fields<'_>, name: &str) -> Result<Vec<Text>> {
    Ok(fields.optional(name)?.unwrap_or_default())
}

/// Reads the texts that a stage chooses from or combines, and gives each a section.
fn numbered(
    fields: Fields<'_>,
    name: &str,
    heading: &str,
    first: usize,
) -> Result<(Vec<Text>, PromptSections)> {
    let items: Vec<Text> = fields.required(name)?;
    if items.len() < 2 {
        return Err(invalid_setting(name, &format!("needs at least 2 texts, not {}", items.len())));
    }
    let sections = (first..).zip(&items).fold(PromptSections::default(), |sections, (number, text)| {
        sections.text(&format!("{heading} {number}"), text)
    });
    Ok((items, sections))
}

fn critic(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let rubric: Vec<(Text, Text)> = fields.optional("rubric")?.unwrap_or_default();
    let describe = |criterion: Text| match rubric.iter().find(|(name, _)| *name == criterion) {
        Some((_, meaning)) => format!("{criterion} ({meaning})").into(),
        None => criterion,
    };
    let prompt = PromptSections::default()
        .text("Text to judge", &fields.required::<Text>("content")?)
        .list("Criteria", &texts(fields, "criteria")?.into_iter().map(describe).collect::<Vec<_>>())
        .setting("Background", fields, "context")?;
    let task = if fields.or("strict_mode", false)? {
        "Judge the quality of the user's text. Count every flaw, however small."
    } else {
        "Judge the quality of the user's text."
    };
    let keys = "overall_rating: one of excellent, good, acceptable, needs_improvement, poor\n\
                score: a number from 0 to 1\n\
                feedback: your reasons, as a string\n\
                strengths: a list of strings\n\
                improvements: a list of strings, each one change to make\n\
                criterion_scores: an object with a number from 0 to 1 for each criterion\n\
                passes_threshold: true if the text is usable as it is, else false";
    Ok(ModelQuestion::new(&instructions(task, keys), prompt.finish(), (0.3, 2048), |answer| {
        let object = answer_object(&answer, &["passes_threshold", "overall_rating"])?;
        let defaults = value!({
            "overall_rating": "acceptable",
            "score": 0.5,
            "feedback": "",
            "strengths": [],
            "improvements": [],
            "criterion_scores": (Map::new()),
            "passes_threshold": false,
        });
        let mut record = fill(defaults, &object)?;
        if object.get("passes_threshold").is_none_or(Value::is_null) {
            record.insert("passes_threshold", rating_passes(&object)?);
        }
        // A score of 2 out of 10 would pass every threshold of a later stage.
        match record.get("score").and_then(Value::as_f64) {
            Some(score) if !(0.0..=1.0).contains(&score) => {
                Err(unreadable(&format!("has the `score` {score}, which is not from 0 to 1")))
            }
            _ => Ok(record.into()),
        }
    }))
}

/// Returns the verdict that the rating in `answer` implies.
fn rating_passes(answer: &Map) -> Result<bool> {
    let rating = answer.get("overall_rating").and_then(Value::as_str).unwrap_or_default();
    match rating.trim().to_lowercase().replace(' ', "_").as_str() {
        "excellent" | "good" | "acceptable" => Ok(true),
        "needs_improvement" | "poor" => Ok(false),
        _ => Err(unreadable("has no `passes_threshold`, and an unknown `overall_rating`")),
    }
}

fn improver(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    // FlowMason checks this setting, but always asks once.
    fields.within("max_iterations", 1_i64, 1..=5)?;
    let prompt = PromptSections::default()
        .text("Text to revise", &fields.required::<Text>("content")?)
        .text("Feedback", &fields.required::<Text>("feedback")?)
        .list("Changes to make", &texts(fields, "improvements")?)
        .list("Leave as it is", &texts(fields, "preserve_aspects")?)
        .setting("Most important", fields, "improvement_focus")?;
    let task = "Revise the user's text so that it answers the feedback. Keep its purpose and its style.";
    let keys = "improved_content: the whole revised text, as a string\n\
                changes_made: a list of strings\n\
                preserved_aspects: a list of strings, each something that you kept\n\
                improvement_summary: one sentence";
    Ok(ModelQuestion::new(&instructions(task, keys), prompt.finish(), (0.5, 4096), |answer| {
        let object = answer_object(&answer, &["improved_content"])?;
        let defaults = value!({
            "improved_content": "",
            "changes_made": [],
            "preserved_aspects": [],
            "improvement_summary": "",
        });
        fill(defaults, &object).map(Value::from)
    }))
}

fn selector(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let (candidates, sections) = numbered(fields, "candidates", "Candidate", 0)?;
    let prompt =
        sections.list("Criteria", &texts(fields, "criteria")?).setting("Background", fields, "context")?;
    let count = fields.within("top_n", 1_i64, 1..=10)?;
    let task = match fields.or("selection_mode", Text::from("best"))?.as_str() {
        "top_n" => format!("Choose the best of the user's candidates, and rank the {count} best."),
        "rank_all" => "Choose the best of the user's candidates, and rank all of them.".to_owned(),
        _ => "Choose the best of the user's candidates.".to_owned(),
    };
    let keys = "selected_index: the number of the best candidate\n\
                explanation: your reasons, as a string\n\
                rankings: a list of objects with index, score (0 to 1), strengths and weaknesses, the best first\n\
                confidence: a number from 0 to 1";
    Ok(ModelQuestion::new(&instructions(&task, keys), prompt.finish(), (0.2, 2048), move |answer| {
        let object = answer_object(&answer, &["selected_index"])?;
        let defaults = value!({
            "selected": "",
            "selected_index": 0,
            "explanation": "",
            "rankings": [],
            "confidence": 0.5,
        });
        let mut record = fill(defaults, &object)?;
        let index: i64 = Fields::new(&record).required("selected_index")?;
        let selected =
            usize::try_from(index).ok().and_then(|index| candidates.get(index)).ok_or_else(|| {
                unreadable(&format!(
                    "has the `selected_index` {index}, which is not from 0 to {}",
                    candidates.len() - 1
                ))
            })?;
        record.insert("selected", selected.clone());
        Ok(record.into())
    }))
}

fn combiner(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let (sources, sections) = numbered(fields, "inputs", "Source", 1)?;
    let prompt = sections
        .setting("Background", fields, "context")?
        .setting("Form of the result", fields, "output_format")?
        .word_limit(fields)?;
    let strategy = fields.or("synthesis_strategy", Text::from("integrate"))?;
    let method = match strategy.as_str() {
        "summarize" => "Keep only their main points.",
        "compare" => "Say where they agree and where they differ.",
        "consensus" => "Keep only what they agree on.",
        "best_of" => "Take the strongest part of each.",
        _ => "Keep every fact, and state each only once.",
    };
    let credit =
        if fields.or("preserve_sources", false)? { " Name the source of each statement." } else { "" };
    let task = format!("Make one text from the user's sources. {method}{credit}");
    let keys = "synthesized: the combined text, as a string\nkey_themes: a list of strings";
    let count = sources.len();
    Ok(ModelQuestion::new(&instructions(&task, keys), prompt.finish(), (0.5, 4096), move |answer| {
        let object = answer_object(&answer, &["synthesized"])?;
        let defaults =
            value!({"synthesized": "", "sources_used": 0, "strategy_applied": strategy, "key_themes": []});
        let mut record = fill(defaults, &object)?;
        record.insert("sources_used", count);
        Ok(record.into())
    }))
}
