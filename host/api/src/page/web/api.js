// HTTP client of the host's API.

import { key, promptKeyUnlessDeclined } from "./key.js";

/** An error response: status and problem details (RFC 9457). */
export class Problem extends Error {
  constructor(status, body) {
    super(body.detail);
    this.status = status;
    this.body = body;
  }
}

/** Sends a request; on 401, prompts for a key and retries. */
export async function request(path, options = {}) {
  for (;;) {
    const used = key();
    const headers = new Headers(options.headers);
    if (used) headers.set("authorization", `Bearer ${used}`);
    let response;
    try {
      response = await fetch(path, { ...options, headers, cache: "no-cache", credentials: "omit" });
    } catch (error) {
      if (options.signal?.aborted) throw error;
      throw new Problem(0, { detail: "the host cannot be reached" });
    }
    if (response.status !== 401) return response;
    const problem = await problemOf(response);
    if (used !== key()) continue;
    if (!(await promptKeyUnlessDeclined())) throw problem;
  }
}

/** Returns the JSON response, or throws a `Problem`. */
export async function api(path, options) {
  const response = await request(path, options);
  if (!response.ok) throw await problemOf(response);
  const text = await response.text();
  return text ? parseJson(text) : null;
}

/** Sends JSON text. */
export const send = (path, body, method = "POST") =>
  api(path, { method, body, headers: { "content-type": "application/json" } });

export const sendYaml = (path, body, options) =>
  api(path, { method: "POST", body, headers: { "content-type": "application/yaml" }, ...options });

export const post = (path) => api(path, { method: "POST" });

export const pathOf = (...segments) => `/${segments.map(encodeURIComponent).join("/")}`;

export async function problemOf(response) {
  const { status } = response;
  const body = response.text().then(parseJson);
  return new Problem(status, await body.catch(() => ({ detail: `the host returned status ${status}` })));
}

// Browsers that expose a number's source also have `rawJSON`.
BigInt.prototype.toJSON = function () {
  return JSON.rawJSON(String(this));
};

/** Parses JSON; integers that would be rounded become BigInts. */
export function parseJson(text) {
  return JSON.parse(text, (_, value, context) => {
    const source = context?.source;
    const rounded = typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(source ?? "");
    return rounded ? BigInt(source) : value;
  });
}
