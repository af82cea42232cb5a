// The editor: the text of a document beside its graph, with its errors while typing.

import { api, pathOf, sendYaml } from "./api.js";
import { catalogView } from "./catalog.js";
import { deployView } from "./deploy.js";
import { add, fill, h, rich } from "./dom.js";
import { mark } from "./format.js";
import { graphView } from "./graph.js";
import { attempt, hintOf } from "./problem.js";
import { trialView } from "./trial.js";

const TYPING_PAUSE_MS = 300;
const NEW_DOCUMENT = `format: "2.0"
name: new-workflow
nodes:
  greet:
    type: Template
    config:
      template: Hello
`;

/** The texts that were not deployed, by the name in the route. They outlive a visit to another view. */
const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

let loading;

async function loadCodeMirror() {
  const styled = new Promise((done) => {
    // First, so that the page's own styles win.
    document.head.prepend(h("link", { rel: "stylesheet", href: "/page/codemirror.css", onload: done, onerror: done }));
  });
  await import("./codemirror.js");
  await Promise.all([import("./yaml.js"), styled]);
  return globalThis.CodeMirror;
}

export async function page(main, { parts: [, name = ""] }, signal) {
  loading ??= loadCodeMirror();
  const stored = name ? api(pathOf("workflows", name, "source"), { signal }) : { text: NEW_DOCUMENT, original: true };
  const [CodeMirror, source] = await Promise.all([loading, stored]);
  if (signal.aborted) return;

  const text = h("div.source");
  const issues = h("div.stack#issues", { "aria-live": "polite" });
  /** What the other parts know: the text, and the host's last verdict on it. */
  const draft = { name, source, text: () => editor.getValue(), verdict: null, check, saved: () => drafts.delete(name) };
  const graph = graphView(null, signal, (node) => trial.details(node));
  const trial = trialView(draft, graph, signal);
  const catalog = h("div.stack");
  add(
    main,
    !source.original &&
      h(
        "div.notice",
        "The host does not have the text of this version, and has generated this one. Its secrets are masked.",
      ),
    h(
      "div.workbench",
      h("div.stack", h("section.sheet", text, issues), catalog),
      h("div.stack", graph.element, trial.element),
    ),
    deployView(draft, signal),
  );
  const editor = CodeMirror(text, {
    value: drafts.get(name) ?? source.text,
    mode: "yaml",
    lineNumbers: true,
    lineWrapping: true,
    screenReaderLabel: "Document",
    // Tab moves the focus, as everywhere else. Ctrl-] and Ctrl-[ indent.
    extraKeys: { Tab: false, "Shift-Tab": false },
  });
  editor.getInputField().id = "document";
  add(catalog, catalogView(editor, signal));

  let marked = [];
  function showIssues({ valid, issues: found, lines }) {
    for (const line of marked) editor.removeLineClass(line, "wrap");
    const located = found.map((issue, at) => ({ ...issue, line: lines[at] }));
    marked = located
      .filter(({ line }) => line && line <= editor.lineCount())
      .map(({ line, severity }) =>
        editor.addLineClass(line - 1, "wrap", severity === "error" ? "has-error" : "has-warning"),
      );
    fill(issues, valid && h("p", mark("good", "valid")), located.map(issueItem));
  }

  function issueItem({ severity, line, node, message, hint }) {
    const jump = () => {
      editor.setCursor(line - 1);
      editor.focus();
    };
    const place = line && h("button.plain", { onclick: jump }, `line ${line}`);
    const heading = h(
      "p.actions",
      mark(severity === "error" ? "bad" : "wait", severity),
      place,
      node && h("code", node),
    );
    return h("div.issue", heading, h("p", rich(message)), hintOf(hint));
  }

  async function check() {
    const checked = draft.text();
    const verdict = await sendYaml(`/validate?${new URLSearchParams({ editor: true, name })}`, checked, { signal });
    // A later text has a request of its own.
    if (checked !== draft.text()) return verdict;
    draft.verdict = verdict;
    showIssues(verdict);
    if (verdict.layout) graph.draw(verdict.layout);
    const failing = verdict.issues.filter(({ severity, node }) => severity === "error" && node);
    graph.showStates(new Map(failing.map(({ node }) => [node, { style: "bad", text: "has an error" }])));
    return verdict;
  }

  let timer;
  editor.on("change", () => {
    if (draft.text() === source.text) drafts.delete(name);
    else drafts.set(name, draft.text());
    trial.forget();
    clearTimeout(timer);
    timer = setTimeout(() => attempt(issues, signal, check), TYPING_PAUSE_MS);
  });
  await attempt(issues, signal, check);
}
