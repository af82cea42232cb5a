// The live video of a flow's outputs. Frames are drawn on a canvas, because an image cannot send the key.

import { problemOf, request } from "./api.js";
import { fill, h, rich, throttle } from "./dom.js";
import { readEvents } from "./events.js";
import { perSecond, span } from "./format.js";
import { whileShown } from "./visibility.js";

/** Figures that change with every frame could not be read. */
const CAPTION_MS = 250;
/** The host sends the state of each video five times a second. */
export const STALLED_MS = 900;

/** Returns the videos' element, and a function that follows the polled state of the flow. */
export function videoView(path, signal) {
  const element = h("section.videos#videos", { hidden: true, "aria-label": "Video" });
  const screens = new Map();
  let version = null;
  let connection = null;
  let isRefused = false;
  const sayOnAll = (text) => {
    for (const screen of screens.values()) screen.say(text);
  };

  async function follow(current) {
    const shown = whileShown(AbortSignal.any([signal, current.stop.signal]));
    let stalled;
    const alive = () => {
      clearTimeout(stalled);
      stalled = setTimeout(() => sayOnAll("The host sends nothing"), STALLED_MS);
    };
    try {
      const response = await request(path, { signal: shown });
      if (!response.ok) throw await problemOf(response);
      await readEvents(response.body, (_, event) => screens.get(event.from)?.show(event), alive);
      for (const screen of screens.values()) screen.sayUnlessTroubled("The host has ended the video");
    } catch ({ body, status }) {
      isRefused = status === 403;
      if (!shown.aborted) sayOnAll(body ? `Not available: ${body.detail}` : "The host cannot be reached");
    }
    clearTimeout(stalled);
    current.stop.abort();
  }

  function show({ videos = [], status, note, since, ...flow }) {
    // A node that has not emitted since a restart keeps its picture, so that it can say why.
    if (version !== flow.version) screens.clear();
    const isChanged = version !== flow.version || videos.some((name) => !screens.has(name));
    version = flow.version;
    for (const name of videos) if (!screens.has(name)) screens.set(name, screenOf(name, signal));
    if (isChanged) {
      element.hidden = screens.size === 0;
      element.replaceChildren(...[...screens.values()].map((screen) => screen.element));
    }
    if (status !== "running") {
      connection?.stop.abort();
      return sayOnAll(status === "failed" ? `The flow has ${note ?? status}` : `The flow has ${status}`);
    }
    for (const [name, screen] of screens) if (!videos.includes(name)) screen.say(flow.failure ?? "No signal");
    const wanted = `${since} ${videos}`;
    if (isRefused || (connection?.wanted === wanted && !connection.stop.signal.aborted)) return;
    connection?.stop.abort();
    connection = { wanted, stop: new AbortController() };
    if (videos.length > 0) follow(connection);
  }
  return { element, show };
}

/** Returns the picture of one video. `say` covers it with a text. */
export function screenOf(name, signal) {
  const canvas = h("canvas", { width: 320, height: 180, role: "img", "aria-label": `Video of ${name}` });
  const notice = h("p.signal", { hidden: true });
  const figures = h("span.quiet.figures");
  const details = h("code.quiet");
  const caption = h("figcaption", h("p", h("strong", name), figures), details);
  const element = h("figure.sheet.video", { "data-video": name }, h("div.screen", canvas, notice), caption);
  let latest = null;
  let latestFrame = null;
  let undrawn = null;
  let isDrawing = false;
  let isBroken = false;
  let said = null;

  function say(text) {
    if (text === said) return;
    said = text;
    notice.hidden = !text;
    fill(notice, text && h("span", rich(text)));
  }

  const showCaption = throttle(
    () => {
      const { per_second, age_ms } = latest;
      figures.textContent = age_ms === null ? "" : `${perSecond(per_second)} · ${span(age_ms)} old`;
      const parts = [latestFrame?.meta, latestFrame?.value].filter(Boolean);
      details.textContent = parts.map((part) => JSON.stringify(part)).join("\n");
    },
    CAPTION_MS,
    signal,
  );

  /** Decodes one frame at a time, so a slow device skips frames. */
  async function draw() {
    isDrawing = true;
    while (undrawn) {
      const file = new Blob([bytesOf(undrawn)]);
      undrawn = null;
      const bitmap = await createImageBitmap(file).catch(() => null);
      isBroken = !bitmap;
      if (!bitmap) continue;
      if (canvas.width !== bitmap.width) canvas.width = bitmap.width;
      if (canvas.height !== bitmap.height) canvas.height = bitmap.height;
      canvas.getContext("2d").drawImage(bitmap, 0, 0);
      bitmap.close();
    }
    isDrawing = false;
  }

  function show(event) {
    latest = event;
    if (event.frame) {
      latestFrame = event.frame;
      undrawn = event.frame.image;
      if (!isDrawing) draw();
    }
    say(event.problem ?? (isBroken ? "This frame cannot be decoded" : null));
    showCaption();
  }
  return { element, show, say, sayUnlessTroubled: (text) => say(said ?? text) };
}

function bytesOf(base64) {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at += 1) bytes[at] = text.charCodeAt(at);
  return bytes;
}
