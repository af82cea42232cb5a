//! The graph of a document as positions and paths, from which the page draws it.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Map, Text, secrets::mask_json, subflow, workflow::Document};
use kailash_graph::{Line, Picture};
use kailash_host_base::keys::Scope::Read;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{VersionQuery, find_version, graph::render, selects_version};
use crate::{
    access::Visibility::ByWorkflow,
    flows::{DeployedFlow, flow_in_path},
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/workflows/{name}/layout", of_workflow).access(Read, ByWorkflow).describe(|api| {
            api.named("getLayout", "Get the positions of a workflow's nodes and connections")
                .with(selects_version)
                .query::<OpenQuery>()
                .returns::<GraphLayout>(200, "The layout.")
        }),
        Route::get("/flows/{name}/layout", of_flow).access(Read, ByWorkflow).describe(|api| {
            api.named("getFlowLayout", "Get the positions of a flow's nodes and links")
                .with(flow_in_path)
                .query::<OpenQuery>()
                .returns::<GraphLayout>(200, "The layout.")
        }),
    ]
}

/// The query parameter that opens sub-flows.
#[derive(Deserialize, JsonSchema)]
struct OpenQuery {
    /// The ids of the sub-flows and instances whose nodes are shown, separated by commas. Each other one is one node.
    #[serde(default)]
    open: String,
}

/// The query parameters for the layout of a workflow: those of [`VersionQuery`] and of [`OpenQuery`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WorkflowLayoutQuery {
    version: Option<u32>,
    #[serde(default)]
    open: String,
}

/// A diagram, in pixels.
#[derive(Serialize, JsonSchema)]
pub(super) struct GraphLayout {
    /// Its left, top, width and height.
    frame: [f64; 4],
    nodes: Vec<LaidOutNode>,
    lines: Vec<LaidOutLine>,
}

/// A node in a diagram.
#[derive(Serialize, JsonSchema)]
struct LaidOutNode {
    id: String,
    /// The name of its type.
    #[serde(rename = "type")]
    type_name: String,
    /// Its left, top, width and height.
    frame: [f64; 4],
    /// Its config, with secrets masked.
    #[schemars(with = "Map")]
    settings: Json,
    /// For a sub-flow or an instance that is not open, the ids of the nodes in it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    inside: Vec<Text>,
}

/// A connection in a diagram.
#[derive(Serialize, JsonSchema)]
struct LaidOutLine {
    /// The id of the node at its start.
    from: String,
    /// The id of the node at its end.
    to: String,
    /// The data of an SVG path.
    path: String,
    /// The coordinates of its start and its end.
    ends: [[f64; 2]; 2],
    /// The names of its output and its input, or empty where they say nothing.
    labels: [String; 2],
    /// Whether it closes a cycle.
    back: bool,
}

impl GraphLayout {
    pub(super) async fn of(app: &App, document: &Document) -> Result<Self, Problem> {
        let configs: Vec<Map> = document.nodes.iter().map(|node| node.config.clone()).collect();
        render(app, document, move |picture| Self::new(picture, &configs)).await
    }

    /// Like [`GraphLayout::of`], with one node for each sub-flow that is not in the list `open`.
    async fn folded(app: &App, document: &Document, open: &str) -> Result<Self, Problem> {
        let open: Vec<&str> = open.split(',').collect();
        let Some(mut folded) = subflow::fold(document, &open) else { return Self::of(app, document).await };

        let mut layout = Self::of(app, &folded.document).await?;
        for node in &mut layout.nodes {
            node.inside = folded.inside.remove(node.id.as_str()).unwrap_or_default();
        }
        Ok(layout)
    }

    fn new(picture: &Picture, configs: &[Map]) -> Self {
        let drawing = picture.drawing();
        let nodes = picture.nodes.iter().zip(drawing.boxes).zip(configs).map(|((node, frame), config)| {
            let mut settings = serde_json::to_value(config).unwrap_or_else(|_| json!({}));
            mask_json(&mut settings);
            LaidOutNode {
                id: node.id.clone(),
                type_name: node.kind.clone(),
                frame,
                settings,
                inside: Vec::new(),
            }
        });
        let lines = picture.lines.iter().zip(drawing.paths).map(|(line, (path, ends))| {
            let Line { from, to, output, input, named, back, .. } = line;
            let label = |name: &String, is_shown: bool| if is_shown { name.clone() } else { String::new() };
            LaidOutLine {
                from: picture.nodes[*from].id.clone(),
                to: picture.nodes[*to].id.clone(),
                path,
                ends,
                labels: [label(output, named[0]), label(input, named[1])],
                back: back.is_some(),
            }
        });
        Self { frame: drawing.frame, nodes: nodes.collect(), lines: lines.collect() }
    }
}

async fn of_workflow(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<WorkflowLayoutQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let WorkflowLayoutQuery { version, open } = parse_query(params)?;
    let workflow = find_version(&app, &name, VersionQuery { version })?.workflow;
    json_response(StatusCode::OK, &GraphLayout::folded(&app, workflow.document(), &open).await?)
}

async fn of_flow(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<OpenQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let OpenQuery { open } = parse_query(params)?;
    let document = DeployedFlow::named(&app.0.host, &name).document()?;
    json_response(StatusCode::OK, &GraphLayout::folded(&app, &document, &open).await?)
}
