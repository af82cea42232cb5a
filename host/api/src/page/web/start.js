// Loads the panel, and tries again if the host goes away meanwhile. A wall screen has no keyboard for a reload.

const RETRY_MS = 3000;

async function reloadWhenReachable() {
  document.getElementById("warning").textContent = "No connection. Trying again…";
  for (;;) {
    await new Promise((done) => setTimeout(done, RETRY_MS));
    const response = await fetch(location.href, { cache: "no-store" }).catch(() => null);
    if (response?.ok) return location.reload();
  }
}

import("./panel.js").catch(reloadWhenReachable);
