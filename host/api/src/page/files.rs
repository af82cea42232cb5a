//! The static files of the web UI, embedded from `web`.

/// A static file of the web UI.
pub(super) struct StaticFile {
    /// The file name in the URL.
    pub(super) name: &'static str,
    pub(super) media_type: &'static str,
    pub(super) text: &'static str,
}

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

macro_rules! files {
    ($($media:ident $name:literal)*) => {
        [$(StaticFile { name: $name, media_type: $media, text: include_str!(concat!("web/", $name)) },)*]
    };
}

/// The files that every visitor loads. All but the first are served under `/page/`.
pub(super) static FILES: [StaticFile; 20] = files! {
    HTML "index.html"
    SVG "icon.svg"
    STYLE "base.css"
    STYLE "parts.css"
    SCRIPT "main.js"
    SCRIPT "api.js"
    SCRIPT "dom.js"
    SCRIPT "events.js"
    SCRIPT "fields.js"
    SCRIPT "form.js"
    SCRIPT "format.js"
    SCRIPT "host.js"
    SCRIPT "key.js"
    SCRIPT "problem.js"
    SCRIPT "run.js"
    SCRIPT "runs.js"
    SCRIPT "timeline.js"
    SCRIPT "tree.js"
    SCRIPT "workflow.js"
    SCRIPT "workflows.js"
};

/// The files that only some views load. They are served under `/page/`, too.
pub(super) static ON_DEMAND_FILES: [StaticFile; 13] = files! {
    SCRIPT "view.js"
    SCRIPT "live.js"
    SCRIPT "devices.js"
    STYLE "devices.css"
    SCRIPT "data.js"
    STYLE "data.css"
    SCRIPT "flows.js"
    STYLE "flows.css"
    SCRIPT "functions.js"
    SCRIPT "rollouts.js"
    SCRIPT "schedules.js"
    SCRIPT "fleet.js"
    STYLE "fleet.css"
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_total_less_than_60_kb() {
        let bytes: usize = FILES.iter().map(|file| file.text.len()).sum();
        assert!(bytes < 60_000, "{bytes} bytes");
    }

    #[test]
    fn each_view_on_demand_loads_less_than_12_kb() {
        for view in
            ["flows", "data", "devices", "live", "functions fleet", "rollouts fleet", "schedules fleet"]
        {
            let is_loaded = |name: &str| view.split(' ').chain(["view"]).any(|stem| name.starts_with(stem));
            let files = ON_DEMAND_FILES.iter().filter(|file| is_loaded(file.name));
            let bytes: usize = files.map(|file| file.text.len()).sum();
            assert!(bytes < 12_000, "{view}: {bytes} bytes");
        }
    }

    #[test]
    fn files_use_no_markup_injection_inline_styles_or_external_urls() {
        for file in FILES.iter().chain(&ON_DEMAND_FILES) {
            for forbidden in
                ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "style=\""]
            {
                assert!(!file.text.contains(forbidden), "{} contains {forbidden}", file.name);
            }
            let text = file.text.replace("http://www.w3.org/2000/svg", "");
            assert!(!text.contains("http://") && !text.contains("https://"), "{}", file.name);
        }
    }

    /// A file that every visitor loads must not import a file on demand statically.
    #[test]
    fn every_imported_module_is_served() {
        let has = |files: &[StaticFile], name: &str| files.iter().any(|file| file.name == name);
        for file in FILES.iter().chain(&ON_DEMAND_FILES).filter(|file| file.media_type == SCRIPT) {
            for import in file.text.lines().filter(|line| line.starts_with("import ")) {
                let name = import.split("\"./").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
                let is_on_demand = has(&ON_DEMAND_FILES, file.name) && has(&ON_DEMAND_FILES, name);
                assert!(has(&FILES, name) || is_on_demand, "{} imports {name}", file.name);
            }
        }
    }
}
