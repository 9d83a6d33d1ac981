// Requests from the page to the node. The token that the user enters is held in memory only and never appears in a
// URL.
"use strict";

const access = { token: "", wanted: false, change: null };

const headers = (more) => access.token ? { Authorization: "Bearer " + access.token, ...more } : { ...more };

// Refused means that the node requires a token or has rejected the current one.
class Refused extends Error {}

// fetchWithToken sends a GET request with the current token. If the node rejects a token that the user has replaced
// meanwhile, it repeats the request, because that rejection says nothing about the new token.
async function fetchWithToken(path, options, moreHeaders) {
  for (;;) {
    const token = access.token;
    const answer = await fetch(path, { ...options, headers: headers(moreHeaders) });
    if (answer.status !== 401 || token === access.token) return answer;
  }
}

async function get(path) {
  const answer = await fetchWithToken(path, { signal: AbortSignal.timeout(8000) });
  const body = await answer.json();
  if (answer.status === 401) throw new Refused(body.error);
  if (!answer.ok) throw new Error(body.error || answer.statusText);
  return body;
}

// listen reads a stream of server-sent events until it ends. It uses fetch because EventSource cannot send a token.
// The node sends a heartbeat every ten seconds, so listen aborts after 30 seconds of silence.
async function listen(path, last, opened, each) {
  const abort = new AbortController();
  let quiet = null;
  const heard = () => { clearTimeout(quiet); quiet = setTimeout(() => abort.abort(), 30000); };
  heard();
  try {
    const answer = await fetchWithToken(path, { signal: abort.signal, cache: "no-store" }, last ? { "Last-Event-ID": last } : {});
    if (answer.status === 401) throw new Refused("");
    if (!answer.ok) throw new Error(answer.statusText);
    opened();
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return;
      heard();
      text += value;
      const blocks = text.split("\n\n");
      text = blocks.pop();
      for (const block of blocks) {
        const field = {};
        for (const line of block.split("\n")) {
          const at = line.indexOf(":");
          if (at > 0) field[line.slice(0, at)] = line.slice(at + 1).trimStart();
        }
        if (field.data) each(field.event || "message", field.id || "", field.data);
      }
    }
  } finally {
    clearTimeout(quiet);
    abort.abort();
  }
}
