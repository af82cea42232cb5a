// A browser opens only six connections to one host, so a tab in the background gives up its streams.

const HIDDEN_MS = 3000;

/** Returns a signal that aborts with `signal`, or when the tab has been hidden for a moment. */
export function whileShown(signal) {
  const stop = new AbortController();
  let timer;
  const restartTimer = () => {
    clearTimeout(timer);
    if (document.hidden) timer = setTimeout(() => stop.abort(), HIDDEN_MS);
  };
  document.addEventListener("visibilitychange", restartTimer, { signal: stop.signal });
  signal.addEventListener("abort", () => stop.abort(), { signal: stop.signal });
  restartTimer();
  return stop.signal;
}

export async function untilShown() {
  while (document.hidden) {
    await new Promise((changed) => document.addEventListener("visibilitychange", changed, { once: true }));
  }
}
