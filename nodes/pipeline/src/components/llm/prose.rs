//! The components that work on one text: `summarizer`, `translator`, `rewriter`, `analyzer` and `chat`.

use kailash_core::{Map, Result, Text, Value, value};

use super::{ModelQuestion, PromptSections, answer::answer_object, asking, model_component};
use crate::{
    component::{ComponentCall, ComponentType},
    components::{Fields, embedded_json::extract_json},
};

pub(crate) const SUMMARIZER: ComponentType =
    model_component(&["summarizer"], &["text", "style", "max_length", "focus"], 90, |setup| {
        asking(setup, summarizer)
    });

pub(crate) const TRANSLATOR: ComponentType = model_component(
    &["translator"],
    &["text", "source_language", "target_language", "preserve_formatting", "preserve_tone", "context"],
    90,
    |setup| asking(setup, translator),
);

pub(crate) const REWRITER: ComponentType = model_component(
    &["rewriter"],
    &["text", "style", "tone", "target_audience", "preserve_key_points"],
    90,
    |setup| asking(setup, rewriter),
);

pub(crate) const ANALYZER: ComponentType =
    model_component(&["analyzer"], &["text", "analysis_type", "prompt"], 60, |setup| asking(setup, analyzer));

pub(crate) const CHAT: ComponentType = model_component(
    &["chat"],
    &["message", "history", "system_prompt", "persona", "max_history"],
    90,
    |setup| asking(setup, chat),
);

/// Reads the setting `text`, and starts a prompt with it.
fn subject(fields: Fields<'_>) -> Result<(Text, PromptSections)> {
    let text: Text = fields.required("text")?;
    let sections = PromptSections::default().text("Text", &text);
    Ok((text, sections))
}

/// Returns `sentence` if the setting `name`, which defaults to true, is set.
fn sentence_if(fields: Fields<'_>, name: &str, sentence: &'static str) -> Result<&'static str> {
    Ok(if fields.or(name, true)? { sentence } else { "" })
}

fn summarizer(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let (text, sections) = subject(fields)?;
    let prompt = sections.setting("Concentrate on", fields, "focus")?.word_limit(fields)?;
    let style = fields.or("style", Text::from("brief"))?;
    let form = match style.as_str() {
        "brief" => " in at most two sentences",
        "detailed" => " without leaving out any main point",
        "bullet" => " as a bulleted list",
        "executive" => " for a manager: what was decided, and what is to be done",
        _ => "",
    };
    let task = format!("Summarize the user's text{form}. Reply with the summary alone.");
    Ok(ModelQuestion::new(&task, prompt.finish(), (0.3, 2048), move |answer| {
        let words = answer.text.split_whitespace().count();
        Ok(value!({"summary": (answer.text.trim()), "style": style, "input": text, "word_count": words}))
    }))
}

fn translator(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let (text, sections) = subject(fields)?;
    let source = fields.filled("source_language")?;
    let target = fields.required::<Text>("target_language")?;
    let prompt = sections.setting("Its language", fields, "source_language")?.setting(
        "Background",
        fields,
        "context",
    )?;
    let task = format!(
        "Translate the user's text into {target}.{}{} Reply with the translation alone.",
        sentence_if(fields, "preserve_formatting", " Keep its layout and markup.")?,
        sentence_if(fields, "preserve_tone", " Keep its register.")?,
    );
    Ok(ModelQuestion::new(&task, prompt.finish(), (0.3, 4096), move |answer| {
        Ok(value!({
            "translated": (answer.text.trim()),
            "source_language": (source.as_deref().unwrap_or("auto-detected")),
            "target_language": target,
            "input": text,
        }))
    }))
}

fn rewriter(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let (text, sections) = subject(fields)?;
    let style = fields.or("style", Text::from("improve"))?;
    let tone = fields.optional::<Text>("tone")?;
    let prompt = sections.text("Goal", &style).setting("Tone", fields, "tone")?.setting(
        "Readers",
        fields,
        "target_audience",
    )?;
    let task = format!(
        "Rewrite the user's text towards the goal.{} Reply with the new text alone.",
        sentence_if(fields, "preserve_key_points", " Leave out none of its main points.")?,
    );
    Ok(ModelQuestion::new(&task, prompt.finish(), (0.7, 4096), move |answer| {
        Ok(value!({"rewritten": (answer.text.trim()), "style": style, "tone": tone, "input": text}))
    }))
}

fn analyzer(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let (text, sections) = subject(fields)?;
    let kind = fields.or("analysis_type", Text::from("sentiment"))?;
    let keys = match kind.as_str() {
        "sentiment" => Some("sentiment (positive, negative or neutral), confidence (0 to 1) and explanation"),
        "intent" => Some("intent (what the author wants), confidence (0 to 1) and entities (a list)"),
        "topics" => Some("topics (a list of strings), primaryTopic and summary"),
        "entities" => Some("entities (a list of objects with type, value and context)"),
        _ => None,
    };
    let (task, prompt) = match keys {
        Some(keys) => {
            (format!("Analyze the user's text. Reply with one JSON object that has {keys}."), sections)
        }
        None => ("Analyze the user's text.".to_owned(), sections.setting("Question", fields, "prompt")?),
    };
    Ok(ModelQuestion::new(&task, prompt.finish(), (0.3, 2048), move |answer| {
        let raw = answer.text.trim();
        let analysis = if keys.is_some() {
            Value::from(answer_object(&answer, &[kind.as_str()])?)
        } else {
            extract_json(raw)
                .ok()
                .flatten()
                .filter(|value| value.as_map().is_some())
                .unwrap_or_else(|| raw.into())
        };
        Ok(value!({"analysis": analysis, "type": kind, "input": text, "raw": raw}))
    }))
}

fn chat(call: &ComponentCall) -> Result<ModelQuestion> {
    let fields = Fields::new(&call.settings);
    let message: Text = fields.required("message")?;
    let turns = fields.within("max_history", 10_i64, 1..=100)?;
    let earlier: Vec<Map> = fields.optional("history")?.unwrap_or_default();
    let skipped = earlier.len().saturating_sub(2 * turns as usize);
    let mut history: Vec<_> = earlier.into_iter().skip(skipped).map(Value::from).collect();
    history.push(value!({"role": "user", "content": message}));
    let mut prompt = String::new();
    for entry in &history {
        let part = |name: &str| entry.get(name).and_then(Value::as_str).unwrap_or_default();
        let speaker = match part("role") {
            "user" => "User: ",
            "assistant" => "Assistant: ",
            _ => continue,
        };
        prompt.extend([speaker, part("content"), "\n\n"]);
    }
    let task = fields.filled("system_prompt")?.unwrap_or_else(|| "Answer the user's last message.".into());
    let persona =
        fields.filled("persona")?.map(|persona| format!("\nYour role: {persona}")).unwrap_or_default();
    Ok(ModelQuestion::new(&format!("{task}{persona}"), prompt + "Assistant:", (0.7, 2048), move |answer| {
        let response = answer.text.trim();
        history.push(value!({"role": "assistant", "content": response}));
        let turns = history.len() / 2;
        Ok(value!({"response": response, "history": history, "turn_count": turns}))
    }))
}
