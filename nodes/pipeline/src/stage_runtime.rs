//! What all nodes of a pipeline do around their work: skipping, resolving templates and reporting failures.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value, nearest,
    node::{BuildContext, Context, Inputs},
    secrets,
    validate::Issue,
};
use kailash_nodes_kit::policy::NodePolicy;
use url::Url;

use crate::{
    Environment, INPUT,
    deadline::Deadline,
    halt::{Halt, StageFailure},
    ports::{self, InputFamily, InputLayout},
    secrets::{SECRET_VARIABLES, StageSecrets, is_url_variable, secrets_of},
    template::{Grammar, Scope, Template},
};

/// The setting with the destination of a request.
const URL: &str = "url";

/// The settings of a stage, with their templates parsed.
#[derive(Default)]
pub(crate) struct StageSettings {
    pub(crate) literal: Map,
    pub(crate) templates: Vec<(Text, Template)>,
    /// Whether the stage has a URL, and a secret is written in its settings.
    pub(crate) sends_literal_secret: bool,
}

impl StageSettings {
    /// Parses the settings that `known` lists, and warns about the others.
    pub(crate) fn parse(written: &Map, known: &[&str], issues: &mut Vec<Issue>) -> Result<Self> {
        let sends_literal_secret = known.contains(&URL) && !secrets::find("settings", written).is_empty();
        let mut settings = Self { sends_literal_secret, ..Self::default() };
        for (name, value) in written {
            if !known.contains(&name.as_str()) {
                let issue =
                    Issue::warning("pipeline.ignored", format!("the unknown setting `{name}` is ignored"));
                let hint = match nearest(name, known.iter().copied()) {
                    Some(similar) => format!("did you mean `{similar}`?"),
                    None => format!("the component reads: {}", known.join(", ")),
                };
                issues.push(issue.hint(hint).at(format!("config.settings.{name}")));
                continue;
            }
            let template = Template::parse(value).map_err(|error| error.at(format!("settings.{name}")))?;
            let grammar = Grammar::of(name, known);
            if matches!(grammar, Grammar::Condition | Grammar::JmesPath) && template.is_all_data() {
                let message = format!("the data of a run supplies the whole expression `{name}`");
                let issue =
                    Issue::warning("pipeline.expression", message).at(format!("config.settings.{name}"));
                issues.push(issue.hint("write the expression in the pipeline, and insert only values"));
            }
            match template.as_literal().cloned() {
                Some(literal) => drop(settings.literal.insert(name.clone(), literal)),
                None => settings.templates.push((name.clone(), template.with_grammar(grammar))),
            }
        }
        Ok(settings)
    }

    fn secret_variables(&self) -> Vec<Text> {
        self.templates.iter().flat_map(|(name, template)| template.secret_variables(name)).collect()
    }

    /// Returns a warning if the stage reads a secret that its translation, with this `context`, does not track.
    pub(crate) fn untracked_secret(&self, context: &Map) -> Option<Issue> {
        let name = self.secret_variables().pop().filter(|_| !context.contains_key(SECRET_VARIABLES))?;
        let message =
            format!("an earlier release translated the pipeline, so the stage fails if it copies `{name}`");
        Some(Issue::warning("pipeline.untracked", message).hint("convert or register the pipeline again"))
    }
}

/// The parts of a node that its body needs in each call.
pub(crate) struct StageRuntime {
    pub(crate) layout: InputLayout,
    /// The id of the stage in its pipeline.
    pub(crate) stage: Text,
    pub(crate) node: Text,
    settings: Arc<StageSettings>,
    context: Map,
    /// The variables with secrets that this stage or an earlier one reads.
    secret_variables: BTreeSet<Text>,
    /// Whether all later stages know these variables, and so can open their seals.
    seals: bool,
    guarded: bool,
    environment: Environment,
    policy: NodePolicy,
}

impl StageRuntime {
    pub(crate) fn new(
        cx: &BuildContext<'_>,
        stage: Option<&Text>,
        settings: &Arc<StageSettings>,
        context: &Map,
        guarded: bool,
    ) -> Self {
        let mut context = context.clone();
        let tracked = context.remove(SECRET_VARIABLES).unwrap_or_default();
        let names = tracked.as_list().unwrap_or_default().iter().filter_map(Value::as_str).map(Text::from);
        let references = settings.templates.iter().flat_map(|(_, template)| template.references());
        let urls =
            references.filter_map(|reference| reference.variable().filter(|name| is_url_variable(name)));
        let secret_variables = names.chain(settings.secret_variables()).chain(urls.cloned()).collect();
        Self {
            layout: InputLayout::new(cx.inputs),
            stage: stage.unwrap_or(cx.node).clone(),
            node: cx.node.clone(),
            settings: Arc::clone(settings),
            context,
            secret_variables,
            seals: !tracked.is_null(),
            guarded,
            environment: cx.services.get::<Environment>().cloned().unwrap_or_default(),
            policy: NodePolicy::of(cx.services),
        }
    }

    /// Returns the `control` of a stage that must not run: the halt before it, or null if a branch skips it.
    pub(crate) fn reason_to_skip(&self, inputs: &Inputs) -> Option<Value> {
        if let Some(halt) = self.layout.halt(inputs) {
            return Some(halt.clone());
        }
        let mut skipped = self.layout.family(InputFamily::Skip, inputs).filter_map(Value::as_list).flatten();
        skipped.any(|id| id.as_str() == Some(self.stage.as_str())).then_some(Value::Null)
    }

    /// Returns the deadline of the enclosing block.
    pub(crate) fn deadline(&self, inputs: &Inputs) -> Option<Deadline> {
        self.layout.get(ports::DEADLINE, inputs).and_then(Deadline::parse)
    }

    /// Returns the settings with their templates resolved.
    pub(crate) fn resolve(&self, inputs: &Inputs, secrets: &StageSecrets, cx: &Context) -> Result<Map> {
        let mut settings = self.settings.literal.clone();
        let scope = StageScope { runtime: self, inputs, secrets, cx };
        for (name, template) in &self.settings.templates {
            settings.insert(name.clone(), template.resolve(&scope)?);
        }
        self.check_origin(&settings, &scope)?;
        Ok(settings)
    }

    /// Refuses resolved `settings` that send a secret to an origin that the data of the run has chosen.
    fn check_origin(&self, settings: &Map, scope: &StageScope<'_>) -> Result<()> {
        let Some((_, url)) = self.settings.templates.iter().find(|(name, _)| *name == URL) else {
            return Ok(());
        };
        let origin = |url: &Value| Some(Url::parse(url.as_str()?.trim()).ok()?.origin());
        if settings.get(URL).and_then(origin) == origin(&url.fixed_start(scope)?) {
            return Ok(());
        }
        if self.settings.sends_literal_secret
            || !self.settings.secret_variables().is_empty()
            || settings.values().any(|value| scope.secrets.occur_in(value))
        {
            let message = "the request contains a secret, and its origin depends on the data of the run";
            return Err(Error::new(ErrorKind::Denied, "http.auth.origin", message)
                .with_hint("write the scheme, host and port in `url`, or read them from `{{env.NAME}}`"));
        }
        Ok(())
    }

    /// Returns the secrets that a call can meet.
    pub(crate) fn secrets(&self, cx: &Context) -> StageSecrets {
        let values =
            self.secret_variables.iter().filter_map(|name| Some(secrets_of(name, self.env(name, cx).ok()?)));
        let secrets = StageSecrets::new(values.flatten());
        if self.seals { secrets.sealing(cx.unit().run) } else { secrets }
    }

    fn env(&self, name: &str, cx: &Context) -> Result<Value> {
        self.environment.read_in(cx.unit().run, name, &self.policy)
    }

    /// Returns the inputs of the pipeline.
    pub(crate) fn input(&self, inputs: &Inputs) -> Value {
        let parameter = || inputs.extra().find(|(name, _)| **name == INPUT).map(|(_, value)| value);
        self.layout.get(INPUT, inputs).or_else(parameter).cloned().unwrap_or_else(|| Map::new().into())
    }

    /// Returns the record of stage `id`, if this node receives it.
    pub(crate) fn upstream(&self, id: &str, inputs: &Inputs) -> Option<Value> {
        self.records(inputs).find(|(name, _)| **name == id).map(|(_, record)| record.clone())
    }

    fn records<'v>(&'v self, inputs: &'v Inputs) -> impl Iterator<Item = (&'v Text, &'v Value)> {
        self.layout.members(inputs).filter_map(|(family, name, value)| match family {
            InputFamily::Upstream => Some((name, value)),
            InputFamily::Item => Some((name, value.get("record")?)),
            InputFamily::Iteration => Some((name, value.get(name)?)),
            InputFamily::After | InputFamily::Skip | InputFamily::Loop => None,
        })
    }

    /// Returns the variables of the enclosing loops. Those of an inner loop hide those of an outer one.
    pub(crate) fn loop_variables(&self, inputs: &Inputs) -> Map {
        let items = self.layout.family(InputFamily::Loop, inputs);
        let variables = items.filter_map(|item| item.get("record")?.as_map()).flatten();
        let rename = |name: &Text| match name.as_str() {
            "current_item" => Text::from("loop_item"),
            "current_index" => Text::from("loop_index"),
            _ => name.clone(),
        };
        let mut all = Map::new();
        for (name, value) in variables {
            all.insert(rename(name), value.clone());
        }
        all
    }

    /// Returns `error` as a halt if an enclosing stage handles it. Limits and cancellations always end the run.
    pub(crate) fn catch(&self, error: Error) -> Result<Value> {
        if !self.guarded || error.kind() == ErrorKind::Cancelled || error.code() == "pipeline.limit" {
            return Err(error);
        }
        Halt::Error(self.failure(&error)).to_control()
    }

    /// Describes `error` as a failure of this node.
    pub(crate) fn failure(&self, error: &Error) -> StageFailure {
        StageFailure::new(&self.node, error)
    }

    /// Passes on a halt that this stage does not handle. An error that no enclosing stage handles fails the run.
    pub(crate) fn pass_on(&self, halt: Halt) -> Result<Value> {
        match halt {
            Halt::Error(failure) if !self.guarded => Err(failure.into_error()),
            halt => halt.to_control(),
        }
    }
}

/// The values that the templates of one call read.
struct StageScope<'a> {
    runtime: &'a StageRuntime,
    inputs: &'a Inputs,
    secrets: &'a StageSecrets,
    cx: &'a Context,
}

impl Scope for StageScope<'_> {
    fn input(&self) -> Value {
        self.runtime.input(self.inputs)
    }

    fn upstream(&self) -> Value {
        let records = self.runtime.records(self.inputs);
        records.map(|(name, record)| (name.clone(), record.clone())).collect::<Map>().into()
    }

    fn stage(&self, id: &str) -> Option<Value> {
        self.runtime.upstream(id, self.inputs)
    }

    fn context(&self) -> Value {
        let run = Value::from(self.cx.unit().run.to_string());
        let mut context = self.runtime.context.clone();
        context.insert("run_id", run.clone());
        context.insert("trace_id", run);
        // FlowMason resolves templates before it sets the id of the stage.
        context.insert("stage_id", Value::Null);
        for (name, value) in self.runtime.loop_variables(self.inputs) {
            context.insert(name, value);
        }
        context.into()
    }

    fn env(&self, name: &str) -> Result<Value> {
        self.runtime.env(name, self.cx)
    }

    fn unseal(&self, value: Value) -> Result<Value> {
        self.secrets.unseal(value)
    }
}
