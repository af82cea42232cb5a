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
pub(super) static FILES: [StaticFile; 21] = files! {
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
    SCRIPT "live.js"
    SCRIPT "problem.js"
    SCRIPT "run.js"
    SCRIPT "runs.js"
    SCRIPT "timeline.js"
    SCRIPT "tree.js"
    SCRIPT "workflow.js"
    SCRIPT "workflows.js"
};

/// The files that only the view of flows loads. They are served under `/page/`, too.
pub(super) static ON_DEMAND_FILES: [StaticFile; 2] = files! {
    SCRIPT "flows.js"
    STYLE "flows.css"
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
    fn files_on_demand_total_less_than_12_kb() {
        let bytes: usize = ON_DEMAND_FILES.iter().map(|file| file.text.len()).sum();
        assert!(bytes < 12_000, "{bytes} bytes");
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

    /// A static import of a file on demand fails this test, because every visitor would load it.
    #[test]
    fn every_imported_module_is_served() {
        let names: Vec<&str> = FILES.iter().map(|file| file.name).collect();
        for file in FILES.iter().chain(&ON_DEMAND_FILES).filter(|file| file.media_type == SCRIPT) {
            for import in file.text.lines().filter(|line| line.starts_with("import ")) {
                let name = import.split("\"./").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
                assert!(names.contains(&name), "{} imports {name}", file.name);
            }
        }
    }
}
