// The difference of two texts, by lines.

import { h } from "./dom.js";

const CONTEXT = 2;
/** Beyond this many pairs of lines, the changed part is shown as replaced as a whole. */
const MAX_PAIRS = 4_000_000;

/** Returns `[sign, line]` for each line, by the longest common subsequence. */
function compare(before, after) {
  if (before.length * after.length > MAX_PAIRS) {
    return [...before.map((line) => ["-", line]), ...after.map((line) => ["+", line])];
  }
  const common = Array.from({ length: before.length + 1 }, () => new Uint16Array(after.length + 1));
  for (let old = before.length - 1; old >= 0; old -= 1) {
    for (let now = after.length - 1; now >= 0; now -= 1) {
      const isSame = before[old] === after[now];
      common[old][now] = isSame ? common[old + 1][now + 1] + 1 : Math.max(common[old + 1][now], common[old][now + 1]);
    }
  }
  const lines = [];
  for (let old = 0, now = 0; old < before.length || now < after.length; ) {
    if (old < before.length && before[old] === after[now]) {
      lines.push([" ", before[old++]]);
      now += 1;
    } else if (now === after.length || (old < before.length && common[old + 1][now] >= common[old][now + 1])) {
      lines.push(["-", before[old++]]);
    } else lines.push(["+", after[now++]]);
  }
  return lines;
}

export function differenceView(before, after) {
  const split = (text) => (text === "" ? [] : text.replace(/\r?\n$/, "").split(/\r?\n/));
  const lines = compare(split(before), split(after));
  const isShown = (at) => lines.slice(Math.max(at - CONTEXT, 0), at + CONTEXT + 1).some(([sign]) => sign !== " ");
  if (lines.every(([sign]) => sign === " ")) return h("p.quiet", "The text is unchanged.");
  const element = ([sign, line], at) => {
    if (!isShown(at)) return at > 0 && isShown(at - 1) && h("span.quiet", "…");
    return h({ "+": "ins", "-": "del" }[sign] ?? "span", `${sign} ${line}`);
  };
  return h("pre.difference", lines.map(element));
}
