//! The files of each template.

/// The template of a new workflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ProjectTemplate {
    /// Read a CSV file, filter it, aggregate it, write JSON
    Pipeline,
    /// Take one of two branches by a condition, then merge them
    Branch,
    /// Repeat until the result has converged
    Cycle,
    /// A Cargo project: this command line with a node type of your own
    Node,
}

const SENSORS: (&str, &str) = ("sensors.csv", include_str!("pipeline/sensors.csv"));
const README: (&str, &str) = ("README.md", include_str!("README.md"));
const CONFIG: (&str, &str) = ("kailash.toml", include_str!("kailash.toml"));

impl ProjectTemplate {
    /// Returns the name and content of each file but `Cargo.toml`. `{{name}}` and `{{folder}}` are placeholders for the
    /// folder's name and path.
    pub(super) fn files(self) -> Vec<(&'static str, &'static str)> {
        match self {
            Self::Pipeline => {
                vec![
                    ("workflow.yaml", include_str!("pipeline/workflow.yaml")),
                    ("workflow.test.yaml", include_str!("pipeline/workflow.test.yaml")),
                    SENSORS,
                    CONFIG,
                    README,
                ]
            }
            Self::Branch => {
                vec![("workflow.yaml", include_str!("branch/workflow.yaml")), SENSORS, CONFIG, README]
            }
            Self::Cycle => vec![("workflow.yaml", include_str!("cycle/workflow.yaml")), CONFIG, README],
            Self::Node => vec![
                // An example, so that every build of the tests compiles the template.
                ("src/main.rs", include_str!("../../../../examples/own_tool.rs")),
                ("workflow.yaml", include_str!("node/workflow.yaml")),
                CONFIG,
                ("README.md", include_str!("node/README.md")),
                (".gitignore", include_str!("node/gitignore")),
            ],
        }
    }
}
