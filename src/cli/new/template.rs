//! The files of each template.

/// The template of a new workflow.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum ProjectTemplate {
    /// Read a CSV file, filter it, aggregate it, write JSON
    Pipeline,
    /// Take one of two branches by a condition, then merge them
    Branch,
    /// Repeat until the result has converged
    Cycle,
}

const SENSORS: (&str, &str) = ("sensors.csv", include_str!("pipeline/sensors.csv"));
const README: (&str, &str) = ("README.md", include_str!("README.md"));

impl ProjectTemplate {
    /// Returns the name and content of each file. `{{name}}` and `{{folder}}` are placeholders for the folder's name
    /// and path.
    pub(super) fn files(self) -> Vec<(&'static str, &'static str)> {
        match self {
            Self::Pipeline => {
                vec![("workflow.yaml", include_str!("pipeline/workflow.yaml")), SENSORS, README]
            }
            Self::Branch => vec![("workflow.yaml", include_str!("branch/workflow.yaml")), SENSORS, README],
            Self::Cycle => vec![("workflow.yaml", include_str!("cycle/workflow.yaml")), README],
        }
    }
}
