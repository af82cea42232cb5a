//! `Panel`: a page for the people at a machine, whose presses are its items.

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Outputs, Progress, Role, Setup, Source,
        Spec, StageState,
    },
    ports, value,
};
use kailash_edge::plant::panels::{OpenPanel, PanelSpec, Panels, Press, Receipt, Widget};
use kailash_nodes_kit::{
    pull::within_pull,
    seconds::{SECOND, Seconds},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{warn_of_missing_host, widgets::WidgetConfig};

const MAX_WIDGETS: usize = 100;
const MAX_NAME_BYTES: usize = 100;
const DEFAULT_EXPIRE: Seconds = Seconds(5 * SECOND);

/// The start of the state entries with the number and the content of each recent press. Its id follows.
const PRESS_PREFIX: &str = "press/";
const COUNT_KEY: &str = "presses";

/// Shows the history and the alarms on a page of the host, and emits what people press there.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PanelNode {
    /// The name in its address, `/panel/NAME`. Defaults to the name of the flow.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    name: Option<Text>,
    /// The heading. Defaults to the name.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    title: Option<Text>,
    /// The widgets, in their order on the page.
    show: Vec<WidgetConfig>,
    /// The age at which a press is no longer written to a machine. Defaults to `5s`.
    #[serde(default)]
    expire: Option<Seconds>,
}

ports! {
    outputs Out {
        PRESSES: new(
            Kind::List,
            "Each press as a reading: `name`, `value` and `time`, with `key`, `by` (the API key) and `panel`.",
        ).streaming(),
    }
}

impl NodeType for PanelNode {
    fn spec() -> Spec {
        Spec::new(
            "Panel",
            "stream",
            "Shows values, charts and alarms on a page of the host, and emits its presses.",
        )
        .ports(Out)
        .host_local()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if let Some(name) = &self.name
            && (name.len() > MAX_NAME_BYTES
                || name.trim_matches('.').is_empty()
                || !name.bytes().all(is_allowed))
        {
            let message =
                format!("the name of a panel has 1 to {MAX_NAME_BYTES} letters, digits, `.`, `_` or `-`");
            return Err(Error::invalid("config.invalid", message).at("name"));
        }

        self.expire.unwrap_or(DEFAULT_EXPIRE).positive("expire")?;
        self.widgets().map(drop)
    }

    fn is_endless(&self) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let panels = cx.services.get::<Panels>().cloned();
        let config = self.clone();
        let node = cx.node.clone();

        Ok(Body::source(move |_: Inputs, cx: &Context| {
            if panels.is_none() {
                warn_of_missing_host("a page for panels", cx);
            }

            let flow = cx.flow_name().unwrap_or_default();
            let name = config.name.clone().unwrap_or_else(|| flow.clone());
            let spec = PanelSpec {
                title: config.title.clone().unwrap_or_else(|| name.clone()),
                name,
                flow,
                node: node.clone(),
                expire: config.expire.unwrap_or(DEFAULT_EXPIRE).duration(),
                widgets: config.widgets()?,
            };
            let state = StageState::default();
            Ok(
                Box::new(PanelSource {
                    panels: panels.clone(),
                    spec,
                    open: None,
                    receipts: Vec::new(),
                    state,
                }) as Box<dyn Source>,
            )
        }))
    }
}

impl PanelNode {
    fn widgets(&self) -> Result<Vec<Widget>> {
        if !(1..=MAX_WIDGETS).contains(&self.show.len()) {
            let message = format!("a panel shows 1 to {MAX_WIDGETS} widgets");
            return Err(Error::invalid("config.limit", message).at("show"));
        }

        let mut widgets = Vec::new();
        for (index, config) in self.show.iter().enumerate() {
            widgets.push(config.to_widget().map_err(|error| error.at(format!("show[{index}]")))?);
        }
        Ok(widgets)
    }
}

struct PanelSource {
    /// `None` outside a host.
    panels: Option<Panels>,
    spec: PanelSpec,
    /// The panel opens with the first pull, when the state has the ids of the earlier presses.
    open: Option<OpenPanel>,
    /// The requests of the last pull. Only the checkpoint after a pull stores the items together with their ids.
    receipts: Vec<Receipt>,
    state: StageState,
}

impl PanelSource {
    /// Returns the id and the content of each recent press, the oldest first.
    fn stored_presses(&self) -> Vec<(Text, Text)> {
        let mut presses = Vec::new();
        for (key, stored) in self.state.iter() {
            if let Some(id) = key.strip_prefix(PRESS_PREFIX) {
                presses.push((stored[0].as_u64(), id, stored[1].as_str().unwrap_or_default()));
            }
        }

        presses.sort_unstable();
        presses.into_iter().map(|(_, id, content)| (id.into(), content.into())).collect()
    }

    fn record(&mut self, press: Press, cx: &Context) -> Item {
        let number = self.state.get(COUNT_KEY).and_then(Value::as_u64).unwrap_or(0) + 1;
        self.state.set(COUNT_KEY, number);
        self.state.set(format!("{PRESS_PREFIX}{}", press.id), value!([number, (press.content())]));

        let Press { name, key, value, by, .. } = press;
        let time = cx.clock().now().to_string();
        let panel = self.spec.name.clone();
        let reading =
            value!({"name": name, "value": value, "time": time, "key": key, "by": by, "panel": panel});
        Item::from(reading).with_max_age(self.spec.expire)
    }
}

#[async_trait]
impl Source for PanelSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if !self.receipts.is_empty() {
            out.flush().await?;
            self.receipts.drain(..).for_each(Receipt::confirm);
        }

        if let (Some(panels), None) = (&self.panels, &self.open) {
            self.open = Some(panels.open(self.spec.clone(), self.stored_presses())?);
            return Ok(Progress::More);
        }
        let Some(open) = &self.open else {
            within_pull(out, std::future::pending::<()>()).await;
            return Ok(Progress::More);
        };
        if within_pull(out, open.wait_for_press()).await.is_none() {
            return Ok(Progress::More);
        }

        let taken = open.take_presses();
        let items = taken.new.into_iter().map(|press| self.record(press, cx)).collect();
        for id in taken.forgotten {
            self.state.remove(&format!("{PRESS_PREFIX}{id}"));
        }
        out.emit(Out::PRESSES, items).await?;
        self.receipts = taken.receipts;
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        self.open = None;
        Ok(Outputs::default())
    }

    /// A name that another flow has must fail the deployment.
    fn loads_in_first_pull(&self) -> bool {
        self.panels.is_some()
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}
