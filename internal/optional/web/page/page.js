// The status page polls the node, follows its events, and renders both. All data from a node is inserted as text,
// never as markup.
"use strict";

const $ = (id) => document.getElementById(id);
const state = { overview: null, history: [], events: [], colors: new Map(), asked: 0, asking: false, again: false, failed: "", allDatabases: false };

// make creates an element with the given text or children and attributes.
function make(tag, content, attributes) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) if (value !== undefined) e.setAttribute(name, value);
  if (Array.isArray(content)) e.append(...content);
  else if (content !== undefined) e.textContent = content;
  return e;
}

// cell creates a table cell with a label, which is shown if the screen is too narrow for column headers.
const cell = (label, content, attributes) => make("td", content, { "data-label": label, ...attributes });

// set updates an element's text only if it differs, so that screen readers do not announce it twice. The optional
// mark argument becomes the element's data-state attribute.
function set(e, text, mark) {
  if (e.textContent !== text) e.textContent = text;
  if (mark !== undefined) e.dataset.state = mark;
}

const clock = (t) => new Date(t).toLocaleTimeString([], { hour12: false });
const stamp = (t) => new Date(t).toLocaleString([], { dateStyle: "short", timeStyle: "medium", hour12: false });
const number = (hex) => hex ? BigInt("0x" + hex).toLocaleString() : "–";
const plural = (n, one) => `${n.toLocaleString()} ${one}${n === 1 ? "" : "s"}`;

function size(bytes) {
  if (bytes < 1000) return bytes + " B";
  for (const [unit, of] of [["kB", 1e3], ["MB", 1e6], ["GB", 1e9]]) {
    if (bytes < of * 1000) return (bytes / of).toFixed(bytes < of * 10 ? 1 : 0) + " " + unit;
  }
  return (bytes / 1e12).toFixed(1) + " TB";
}

// refresh reloads the page's data. Calls during a refresh are coalesced into one more refresh.
async function refresh() {
  if (state.asking) { state.again = true; return; }
  state.asking = true;
  try {
    [state.overview, state.history] = await Promise.all([get("/v1/overview"), get("/v1/history").then((h) => h.failovers)]);
    state.failed = "";
  } catch (e) {
    state.failed = e.message;
    if (e instanceof Refused) {
      state.failed = "a token is required";
      askToken(access.token ? "The node rejected this token." : "");
    }
  }
  state.asked = Date.now();
  show();
  state.asking = false;
  if (state.again) {
    state.again = false;
    setTimeout(refresh, 500);
  }
}

function show() {
  summarise();
  $("main").classList.toggle("stale", Boolean(state.failed));
  if (!state.overview) return;
  const st = state.overview.status;
  set($("here"), st.node);
  set($("cluster"), "of cluster " + st.cluster.slice(0, 8));
  document.title = `${st.primary ? st.primary + " is primary" : "no primary"} – lsnode`;
  showNodes(st);
  showLag(st);
  showTraffic(st);
  showDatabases(st);
  showFailovers();
  showTargets(st);
  showNames(st);
}

// summarise states the cluster's condition in a headline, and lists the node's problems and notices below it.
function summarise() {
  const st = state.overview && state.overview.status;
  $("findings").hidden = Boolean(access.wanted || state.failed);
  if (access.wanted) { set($("summary"), "This node requires a token.", "warn"); return; }
  if (state.failed) { set($("summary"), `This node does not respond: ${state.failed}`, "bad"); return; }
  if (!st) return;
  const problems = st.problems || [], notices = st.notices || [], stopped = writesStopped(st);
  const down = problems.filter((p) => p.kind === "node" && st.nodes.some((n) => n.name === p.node && !n.alive)).map((p) => p.node);
  const alive = st.nodes.filter((n) => n.alive).length;
  const parts = [stopped ? "Writes are stopped." : st.primary ? `${st.primary} is primary.` : `${st.node} does not follow the primary.`];
  if (down.length) parts.push(`${new Intl.ListFormat("en").format(down)} ${down.length === 1 ? "is" : "are"} down.`);
  else if (alive < st.nodes.length) parts.push(`${alive} of ${st.nodes.length} nodes are alive.`);
  else parts.push(alive === 1 ? "It is the only node." : `All ${alive} nodes are alive.`);
  parts.push(...deploySummary(st));
  if (problems.length && !down.length) parts.push(`${plural(problems.length, "problem")} ${problems.length === 1 ? "needs" : "need"} attention.`);
  const bad = stopped || !st.primary || st.disks.some((d) => d.error) || st.nodes.some((n) => n.name === st.primary && n.application === "failing");
  set($("summary"), parts.join(" "), bad ? "bad" : problems.length + notices.length ? "warn" : "ok");
  const items = [...findingItems(problems, "Problem", "bad"), ...findingItems(notices, "Notice", "warn")];
  // Replacing equal items would clear the selection while the operator copies a command.
  if (items.map((e) => e.textContent).join("") !== $("findings").textContent) $("findings").replaceChildren(...items);
}

// deploySummary returns a sentence on the deploys in progress, if there are any. A node knows only the step of its own.
function deploySummary(st) {
  const own = (st.application || st.job_worker || {}).deploy;
  const others = st.nodes.filter((n) => n.name !== st.node && [n.application, n.job_worker].includes("restarting")).map((n) => n.name);
  return [
    ...(own ? [`A deploy is running on ${st.node}: ${own.step}${own.writes_held ? ", while writes wait" : ""}.`] : []),
    ...(others.length ? [`A deploy is running on ${new Intl.ListFormat("en").format(others)}.`] : []),
  ];
}

// writesStopped reports whether the voters have no primary, or this node can find none.
const writesStopped = (st) => (st.problems || []).some((p) => p.kind === "primary" && !p.node) ||
  !st.primary && !state.overview.nodes.some((n) => n.role === "primary");

// findingItems returns a list item for each finding. Consecutive findings with the same remedy show it once.
function findingItems(all, label, mark) {
  return all.map((f, i) => make("li", [
    make("span", `${label}: ${f.message}`, { class: "state", "data-state": mark }),
    ...(f.remedy && f.remedy !== (all[i + 1] || {}).remedy ? [make("span", f.remedy[0].toUpperCase() + f.remedy.slice(1) + ".", { class: "note" })] : []),
  ]));
}

// problemOf returns the reason why a live node is not known to serve all its databases, or "" if it serves them.
function problemOf(n) {
  const o = state.overview;
  const seen = n.name === o.status.node ? o.status : o.nodes.find((s) => s.name === n.name);
  if (n.problem === "unreachable") return "accepts no connections from the primary";
  if (!seen) return "does not respond";
  if (n.disk_full && n.name !== o.status.node) return "has a full disk";
  const databases = seen.databases.filter((d) => d.state !== "unmade");
  if (databases.some((d) => d.damaged_pages)) return "has damaged pages";
  const served = (d) => (d.state === "primary" || d.state === "streaming") && !d.error;
  if (!databases.every(served)) return "does not serve all its databases";
  return n.problem === "lagging" ? "is lagging" : n.problem ? "is not ready" : "";
}

// hasApplications reports whether any node is known to run an application or a job worker.
const hasApplications = (st) => st.nodes.some((n) => [n.application, n.job_worker].some((s) => s && s !== "unknown"));

// applicationOf returns the state of a node's application or job worker. Gossip takes seconds to notice that a node is
// gone, so the state is unknown if the node did not respond to this request.
function applicationOf(n, field) {
  const o = state.overview, responded = n.name === o.status.node || o.nodes.some((s) => s.name === n.name);
  return n[field] && (responded || n[field] === "failing" ? n[field] : "unknown");
}

// applicationCells returns a node's cell in the Application column, or no cells if the column is hidden.
function applicationCells(n) {
  if (!hasApplications(state.overview.status)) return [];
  const application = applicationOf(n, "application"), worker = applicationOf(n, "job_worker");
  const marks = { running: "ok", failing: "bad", stopped: "gone" };
  const what = [application ? make("span", application, { class: "state", "data-state": marks[application] || "warn" }) : "–"];
  if (worker && worker !== "stopped" && !(worker === "unknown" && application === "unknown")) what.push(make("span", `job worker ${worker}`, { class: worker === "failing" ? "why" : "note" }));
  return [cell("Application", [make("span", what)])];
}

// wrappingCell returns a cell for an address or a version. It wraps after a colon, a plus sign or a part of a host name,
// but not inside an IPv4 address or a number.
function wrappingCell(label, text) {
  const parts = text.replace(/[:+]|\.(?=[a-z])|[a-z]{16}/gi, "$& ").split(" ");
  return cell(label, [make("span", parts.flatMap((part) => [part, make("wbr", "")]))]);
}

// maxListedReplicas is the number of read replicas up to which the page shows them all, as in "lsnode status".
const maxListedReplicas = 3;

// groupNodes divides the members into hosts (voters first), read replicas that have a problem, and the other read
// replicas. If there are many read replicas, the last group is unlisted, apart from this node. An ephemeral replica
// that is down is no problem, because the cluster removes it. A broken release can reach all read replicas, so only the
// first few with a failing application are listed.
function groupNodes(st) {
  const replicas = st.nodes.filter((n) => n.read_replica && !n.voter), many = replicas.length > maxListedReplicas;
  const hosts = st.nodes.filter((n) => !replicas.includes(n)).sort((a, b) => b.voter - a.voter);
  const troubled = replicas.filter((n) => n.alive ? st.primary && problemOf(n) : !n.ephemeral);
  const others = replicas.filter((n) => !troubled.includes(n));
  const failing = others.filter((n) => n.application === "failing").slice(0, maxListedReplicas);
  const unlisted = others.filter((n) => many && n.name !== st.node && !failing.includes(n));
  return { hosts, replicas, many, troubled, unlisted, listed: [...hosts, ...troubled, ...others.filter((n) => !unlisted.includes(n))] };
}

// lagOf returns a node's worst replication lag in milliseconds. It returns -1 if the node is the primary, has not
// responded, has no databases, or does not know its lag.
function lagOf(name) {
  const n = state.overview.nodes.find((n) => n.name === name);
  if (!n || n.role === "primary" || !n.databases.length) return -1;
  if (n.databases.some((d) => d.lag_unknown && d.state !== "unmade")) return -1;
  return Math.max(...n.databases.map((d) => d.lag_ms));
}

function stateOf(n) {
  if (!n.alive) return n.ephemeral ? "gone" : "bad";
  return ["primary", "follower", "witness"].includes(n.role) && !problemOf(n) && ![n.application, n.job_worker].includes("failing") ? "ok" : "warn";
}

// worstLag formats the largest known lag among the live nodes, or returns "" if there is none.
function worstLag(nodes) {
  const lag = Math.max(-1, ...nodes.filter((n) => n.alive).map((n) => lagOf(n.name)));
  return lag < 0 ? "" : lag === 0 ? "current" : (nodes.length > 1 ? "≤ " : "") + duration(lag);
}

// replicasBox returns the diagram's single box for many read replicas.
function replicasBox({ replicas, troubled }) {
  const up = replicas.filter((n) => n.alive).length;
  return { name: `${replicas.length} replicas`, role: "follower", alive: up > 0, state: troubled.length || replicas.some((n) => n.application === "failing") ? "warn" : "ok", note: worstLag(replicas),
    caption: troubled.length ? plural(troubled.length, "problem") : `${up} alive` };
}

// unlistedRow returns a row that counts the unlisted read replicas, or no rows if there are none.
function unlistedRow(unlisted) {
  const up = unlisted.filter((n) => n.alive), down = unlisted.length - up.length, parts = [];
  const lag = worstLag(up);
  if (up.length) parts.push(`${up.length} alive` + (lag === "current" ? ", current" : lag && `, lag ${lag}`));
  const applications = hasApplications(state.overview.status), states = up.map((n) => applicationOf(n, "application") || "none");
  if (up.length && applications) parts.push("applications: " + [...new Set(states)].sort().map((s) => `${states.filter((t) => t === s).length} ${s}`).join(", "));
  if (down) parts.push(`${down} ephemeral and down, to be removed`);
  return parts.length ? [make("tr", [make("td", `Other read replicas: ${parts.join("; ")}.`, { colspan: applications ? "8" : "7", class: "muted rest" })])] : [];
}

function showNodes(st) {
  const groups = groupNodes(st), describe = (n) => ({ ...n, state: stateOf(n), note: worstLag([n]) });
  const nodes = groups.listed.map(describe);
  drawNodes($("picture"), groups.many ? [...groups.hosts.map(describe), replicasBox(groups)] : nodes, st.primary);
  const why = (n) => n.alive && st.primary && problemOf(n) ? [make("span", problemOf(n), { class: "why" })] : [];
  const rows = nodes.map((n) => make("tr", [
    make("th", [make("span", n.name, { class: "state", "data-state": n.state }), ...why(n)], { scope: "row" }),
    cell("Role", n.alive ? n.role : "–"), cell("Voter", n.voter ? "yes" : "no"), cell("Alive", n.alive ? "yes" : "no"),
    cell("Lag", n.note || "–", { class: "num" }), ...applicationCells(n),
    wrappingCell("Version", n.version || "–"), wrappingCell("Address", n.address),
  ]));
  $("application-column").hidden = !hasApplications(st);
  rows.splice(groups.hosts.length, 0, ...voteRow(st.archive));
  $("nodes").replaceChildren(...rows, ...unlistedRow(groups.unlisted));
  set($("vote"), voteText(st.archive.vote), noneMayFail(st.archive.vote) ? "bad" : "ok");
  $("vote").hidden = !st.archive.vote;
  set($("timing"), timingText(st.timing));
}

// timingText describes the cluster's timing level (a preset of failover timeouts) and why it is in effect.
function timingText(t) {
  if (!t) return "";
  const level = `Timing ${t.level} (${t.fixed ? "fixed" : "auto"}), lease ${duration(t.lease_ms)}`;
  return level + (t.since ? `, since ${stamp(t.since)}` : "") + (t.reason ? `: ${t.reason}` : "") + ".";
}

// votes holds the page's text for each state of the archive's vote. In a cluster of two hosts, the archive can act as
// the third voter.
const votes = {
  possible: "could be the third voter, so that one of the two hosts may fail: start a node with --archive-votes",
  waiting: "is not yet the third voter",
  unneeded: "has no vote, because enough hosts are voters",
  ready: "is the third voter, on standby",
  needed: "is needed now: writes continue with one host and the archive",
  unreachable: "is the third voter, but is unreachable",
};

const noneMayFail = (vote) => Boolean(vote) && vote.state !== "possible" && !vote.may_fail;

function voteText(vote) {
  if (!vote) return "";
  const may = vote.state === "ready" && vote.may_fail ? ": one host may fail" : "";
  return `The archive ${votes[vote.state] || vote.state}${may}.` + (noneMayFail(vote) ? " No host may fail now." : "") + (vote.error ? ` Voting error: ${vote.error}` : "");
}

// voteRow returns a row for the archive in the table of nodes, or no rows if the archive is not a voter.
function voteRow(archive) {
  const vote = archive.vote, marks = { ready: "ok", needed: "warn", unreachable: "bad" };
  if (!vote || !marks[vote.state]) return [];
  return [make("tr", [
    make("th", [make("span", "archive", { class: "state", "data-state": marks[vote.state] })], { scope: "row" }),
    cell("Role", vote.state === "needed" ? "needed now" : "third voter"), cell("Voter", "yes"), cell("Alive", vote.state === "unreachable" ? "no" : "yes"),
    cell("Lag", "–", { class: "num" }), ...applicationCells({}),
    cell("Version", "–", { class: "break" }), cell("Address", (archive.places || [archive])[0].url, { class: "break" }),
  ])];
}

// colorOf returns a node's color class, which it assigns on first use.
function colorOf(name) {
  if (!state.colors.has(name)) state.colors.set(name, "s" + (state.colors.size % 6 + 1));
  return state.colors.get(name);
}

// worstSeries merges the lag of read replicas into one series of maxima. All series end at the present.
function worstSeries(all) {
  if (!all.length) return [];
  const length = Math.max(...all.map((s) => s.values.length));
  const values = Array.from({ length }, (_, i) => Math.max(...all.map((s) => s.values.at(i - length) ?? -1)));
  return [{ name: "slowest read replica", step: all[0].step, values }];
}

function showLag(st) {
  const { hosts, replicas, many } = groupNodes(st);
  for (const n of many ? hosts : st.nodes) colorOf(n.name); // assign colors in a stable order
  const all = state.overview.nodes.filter((n) => n.lag.ms.some((v) => v >= 0))
    .map((n) => ({ name: n.name, step: n.lag.step_ms, values: n.lag.ms }));
  const merged = all.filter((s) => many && replicas.some((n) => n.name === s.name));
  const series = [...all.filter((s) => !merged.includes(s)), ...worstSeries(merged)].map((s) => ({ ...s, color: colorOf(s.name) }));
  const marks = state.history.map((f) => ({ ago: (Date.now() - new Date(f.at)) / 1000, text: `${clip(f.primary, 12)} promoted` }));
  drawLag($("plot"), series, marks);
  $("legend").replaceChildren(...series.map((s) => {
    const key = document.createElementNS(SVG, "svg");
    key.setAttribute("viewBox", "0 0 30 10");
    key.setAttribute("aria-hidden", "true");
    draw(key, "line", { class: s.color, x1: 0, x2: 30, y1: 5, y2: 5 });
    const newest = s.values[s.values.length - 1];
    return make("li", [key, `${s.name} ${newest < 0 ? (s.name === st.primary ? "(primary now)" : "") : duration(newest)}`]);
  }));
  const head = [make("th", "Seconds ago", { scope: "col" }), ...series.map((s) => make("th", s.name, { scope: "col", class: "num" }))];
  const body = [];
  for (let ago = 0; ago < 300; ago += 30) {
    const cells = series.map((s) => {
      const per = 1000 / s.step, end = s.values.length - ago * per;
      const values = s.values.slice(Math.max(0, end - 30 * per), Math.max(0, end)).filter((v) => v >= 0);
      return make("td", values.length ? duration(Math.max(...values)) : "–", { class: "num" });
    });
    body.push(make("tr", [make("th", `${ago} to ${ago + 30}`, { scope: "row" }), ...cells]));
  }
  $("lag-head").replaceChildren(...head);
  $("lag-body").replaceChildren(...body);
}

// trafficColumns maps each of a proxy's counts to its label.
const trafficColumns = { succeeded: "Succeeded", server_errors: "5xx", held: "Held", failed: "Failed" };

// showTraffic lists each proxy's recent requests. If there are many read replicas, one row has the sum of the other ones.
function showTraffic(st) {
  const all = st.proxies || [], { replicas, many } = groupNodes(st);
  const summed = all.filter((p) => many && p.node !== st.node && replicas.some((n) => n.name === p.node));
  const row = (node, listen, proxies) => make("tr", [
    make("th", node, { scope: "row" }), wrappingCell("Proxy", listen),
    ...Object.entries(trafficColumns).map(([field, label]) => cell(label, proxies.reduce((sum, p) => sum + p[field], 0).toLocaleString(), { class: "num" })),
  ]);
  const rows = all.filter((p) => !summed.includes(p)).map((p) => row(p.node, p.listen, [p]));
  if (summed.length) rows.push(row("Other read replicas", "–", summed));
  $("traffic").replaceChildren(...rows);
  $("traffic-card").hidden = !all.length;
}

// maxListedDatabases is the number of databases that the page shows until the user requests all.
const maxListedDatabases = 10;

// urgency returns 2 for a database with a problem, 1 for one that is not served yet, and otherwise 0. The arguments are
// its local state, its archive's state and its restore window.
function urgency(d, a, r) {
  const failing = [d, a, r, d.changes, ...d.changes?.receivers || []].some((part) => part?.error);
  if (failing || d.state === "refused" || d.warning || d.quarantined || d.damaged_pages) return 2;
  return ["primary", "streaming", "unmade"].includes(d.state) ? 0 : 1;
}

// listedDatabases returns the databases to show, those with problems first, and updates the button for the rest.
function listedDatabases(st) {
  const archives = new Map(st.archive.databases.map((a) => [a.name, a]));
  const windows = new Map(state.overview.restorable.map((r) => [r.database, r]));
  const all = st.databases.map((d) => [d, archives.get(d.name), windows.get(d.name)]).sort((x, y) => urgency(...y) - urgency(...x));
  const troubled = all.filter((x) => urgency(...x) === 2).length, button = $("all-databases");
  button.parentElement.hidden = all.length <= maxListedDatabases;
  button.setAttribute("aria-expanded", state.allDatabases);
  set(button, state.allDatabases ? `Show the first ${maxListedDatabases}` : `Show all ${plural(all.length, "database")}`);
  set($("troubled-databases"), troubled ? `${troubled.toLocaleString()} with a problem, listed first.` : "");
  return state.allDatabases ? all : all.slice(0, maxListedDatabases);
}

function showDatabases(st) {
  const marks = { primary: "ok", streaming: "ok", refused: "bad", fenced: "bad" };
  const idle = !st.primary || writesStopped(st), stalled = st.nodes.some((n) => n.name === st.node && n.problem);
  const rows = listedDatabases(st).map(([d, a, r]) => {
    const mark = marks[d.state] === "ok" && (d.error || d.damaged_pages || idle || stalled && d.lag_ms) ? "warn" : marks[d.state] || "warn";
    const what = [make("span", d.state === "unmade" ? "not created yet" : d.state, { class: "state", "data-state": mark })];
    if (idle && d.state === "streaming") what.push(make("span", "no primary: read-only", { class: "why" }));
    if (d.progress) what.push(make("span", progress(d.progress), { class: "why" }));
    if (d.error) what.push(make("span", d.error, { class: "why" }));
    if (d.warning) what.push(make("span", d.warning, { class: "why" }));
    if (d.quarantined) what.push(make("span", `${plural(d.quarantined, "commit")} in quarantine`, { class: "why" }));
    if (d.damaged_pages) what.push(make("span", `${plural(d.damaged_pages, "damaged page")}`, { class: "why" }));
    return make("tr", [
      make("th", d.name, { scope: "row" }), cell("Local state", [make("span", what)]),
      cell("Commit", number(d.txid), { class: "num", title: `epoch ${d.epoch}` }), cell("On a majority", number(d.synced_txid), { class: "num" }),
      cell("Size", size(d.size_bytes), { class: "num" }), cell("WAL", size(d.wal_bytes), { class: "num" }),
      cell("Archive", archived(st.archive, a)), cell("Restore window", [restorable(st.archive, a, r), ...proofs(a)]),
    ]);
  });
  if (!rows.length) rows.push(make("tr", [make("td", "No database yet.", { colspan: "8" })]));
  $("databases").replaceChildren(...rows);
  const places = st.archive.places || [st.archive];
  set($("archive"), st.archive.state === "off" ? "No archive is configured on this node." : places.map((p) => `Archive ${p.url}: ${p.state}${p.reason ? ` (${p.reason})` : ""}.${expiryNotes(p)}`).join(" "));
}

// expiryNotes returns the reasons why an archive destination retains objects for longer than a node asks for.
function expiryNotes(place) {
  const notes = [(place.retention || {}).note, ...place.databases.map((a) => a.warning && `${a.name}: ${a.warning}`)];
  return notes.filter(Boolean).slice(0, 3).map((note) => ` Retention: ${note}.`).join("");
}

// progress describes how much of a replica has been copied or repaired. It counts pages if the source is another
// node, and bytes if the source is the archive.
function progress(p) {
  const percent = Math.floor(100 * Math.min(Math.max(p.done, 0), p.total) / p.total);
  const of = p.unit === "bytes" ? `${size(p.done)} of ${size(p.total)} from the archive` : `${p.done.toLocaleString()} of ${plural(p.total, "page")}`;
  return `${percent}%: ${of}`;
}

function archived(archive, a) {
  if (archive.state === "off") return "off";
  if (a && a.error) return [make("span", a.error, { class: "why" })];
  if (!a || !a.txid) return "nothing yet";
  return a.backlog ? `up to ${number(a.txid)}, ${plural(a.backlog, "commit")} pending` : `up to ${number(a.txid)}`;
}

// restorable describes a database's restore window. If the archive has every commit, the window lasts until now, however
// old the last commit is.
function restorable(archive, a, r) {
  if (archive.state === "off") return "–";
  if (!r) return "unknown, not listed yet";
  if (r.error || !r.from) return r.error || "nothing yet";
  const current = archive.state === "ok" && a && !a.backlog && Date.parse(r.to) >= Date.parse(a.at);
  return `${stamp(r.from)} to ${current ? "now" : stamp(r.to)}`;
}

// proofs returns notes that show when a database's archive was last checked for completeness, and when it was last
// restored as a test.
function proofs(a) {
  const of = (what, txid, at) => at ? [make("span", `${what} ${stamp(at)}, up to ${number(txid)}`, { class: "note" })] : [];
  return a ? [...of("checked", a.proven_txid, a.proven_at), ...of("test restore", a.tested_txid, a.tested_at)] : [];
}

const causes = {
  start: "the first primary", restart: "restart of the same node", switchover: "switchover",
  guard: "lsnode exited, hung or could not renew its lease over the network; its guard fenced the databases", fenced: "the old primary lost its lease or was stopped",
  lost: "the old primary stopped responding", archive: "switchover, because the old primary could not write to the archive",
};

// showFailovers updates the list of recent failovers, preserving which entries are expanded.
function showFailovers() {
  const list = $("failovers");
  const newest = state.history.slice(-12).reverse();
  if (!newest.length) return;
  const have = new Map([...list.querySelectorAll("details")].map((d) => [d.dataset.key, d]));
  const items = newest.map((f, i) => {
    const key = String(f.epoch), content = JSON.stringify(f);
    let d = have.get(key);
    if (!d) {
      d = make("details", [make("summary"), make("div")], { class: "failover", "data-key": key });
      d.open = i === 0 && f.cause !== "start";
    }
    if (d.content !== content) {
      d.content = content;
      d.querySelector("summary").replaceChildren(make("span", [make("b", f.primary), f.was && f.was !== f.primary ? ` after ${f.was}` : ""]),
        make("span", f.application === "awaited" ? "application not confirmed" : f.outage_ms ? "outage: " + duration(f.application_outage_ms || f.outage_ms) : "", { class: "num" }));
      d.querySelector("div").replaceChildren(...failover(f));
    }
    return d;
  });
  if (items.some((d, i) => list.children[i] !== d) || list.children.length !== items.length) list.replaceChildren(...items);
}

// since formats the time from the start of a failover to one of its steps, in milliseconds if below ten seconds.
const since = (ms) => ms < 10000 ? Math.round(ms) + " ms" : duration(ms);

function failover(f) {
  const first = f.timeline.length ? new Date(f.timeline[0].at) : null;
  const parts = [make("p", `${stamp(f.at)}, epoch ${f.epoch}: ${causes[f.cause] || f.cause}.`, { class: "muted small" })];
  parts.push(make("ol", f.timeline.map((s) => make("li", [
    make("span", "+" + since(Math.max(0, new Date(s.at) - first)), { class: "num" }), make("i", "", { "aria-hidden": "true" }), make("span", s.text),
  ])), { class: "steps" }));
  // A file has no position until a primary adopts it, so the first elections have nothing to compare.
  const compared = f.candidates.some((c) => Object.keys(c.positions).length) ? f.candidates : [];
  for (const c of compared) {
    const at = Object.entries(c.positions).sort().map(([db, p]) => `${db} at ${number(p.split("/")[1])}`);
    parts.push(make("p", `${c.node} had ${at.join(", ") || "no replicated commits"}${c.more ? `, and ${c.more} more` : ""}.`, { class: "muted small" }));
  }
  for (const q of f.quarantined) {
    parts.push(make("p", `${q.exact ? "" : "At least "}${plural(q.commits, "commit")} of ${q.database} in quarantine on ${q.node}.`, { class: "why" }));
  }
  return parts;
}

function showTargets(st) {
  const names = st.nodes.filter((n) => n.voter && n.role !== "witness" && n.name !== st.primary).map((n) => n.name);
  const select = $("to"), key = names.join("\n");
  if (select.key === key) return;
  select.key = key;
  const chosen = select.value;
  select.replaceChildren(make("option", "automatic", { value: "" }), ...names.map((n) => make("option", n, { value: n })));
  if (names.includes(chosen)) select.value = chosen;
}

// describe returns an event's description and severity.
function describe(e) {
  const reason = e.reason ? ": " + e.reason : "";
  switch (e.type) {
    case "role": return [`${e.node} is ${e.role}${e.was === e.role ? "" : ", was " + e.was}${reason}`, e.role === "fenced" ? "warn" : ""];
    case "primary": return [`${e.primary} is primary${e.was && e.was !== e.primary ? ` after ${e.was}` : ""}, epoch ${e.epoch}`, "ok"];
    case "member": return [`${e.member}: ${e.change}`, e.change === "dead" ? "bad" : e.change === "alive" ? "ok" : ""];
    case "fence": return [`${e.database} is ${e.change === "opened" ? "writable" : "read-only"}`, ""];
    case "quarantine": return [`${plural(e.commits || 0, "commit")} of ${e.database} ${reason.slice(2) || "quarantined"}`, "bad"];
    case "timing": return [`the level is ${e.state}, was ${e.was}${reason}`, e.change === "stall" || e.change === "slow" ? "warn" : ""];
    case "deploy": return [`${e.change} on ${e.node}${reason}`, { failed: "bad", done: e.reason ? "warn" : "ok" }[e.change]];
    case "gap": return ["Earlier events are no longer retained", ""];
  }
  const mark = e.change === "failed" || e.change === "damaged" || e.change === "late" || e.change === "fenced" || e.state === "failing" ? "bad" : e.state === "refused" || e.change === "dead" ? "warn" : "";
  const words = [e.database, e.change === "state" ? "" : e.change, e.state, e.was ? `was ${e.was}` : "", e.pages ? plural(e.pages, "page") : ""];
  return [[words.filter(Boolean).join(", "), e.reason].filter(Boolean).join(": ") || e.type, mark];
}

const shownEvents = 120;

function addEvent(e) {
  const list = $("events");
  const [text, mark] = describe(e);
  list.prepend(make("li", [
    make("time", clock(e.time), { datetime: e.time, title: stamp(e.time) }), make("span", e.type, { class: "kind" }), make("span", text, { class: "what" }),
  ], { "data-state": mark || undefined }));
  while (list.children.length > shownEvents) list.lastChild.remove();
}

// follow streams the node's events. When the stream ends, it reconnects and resumes after the last event received.
async function follow() {
  let waiting = null, last = "";
  const soon = () => {
    if (waiting === null) waiting = setTimeout(() => { waiting = null; refresh(); }, Math.max(50, 500 - (Date.now() - state.asked)));
  };
  for (;;) {
    try {
      await listen("/v1/events?since=0", last, () => set($("live"), "live", "ok"), (type, id, data) => {
        if (id) last = id;
        if (type !== "commit") addEvent(JSON.parse(data));
        soon();
      });
    } catch (e) {
      if (e instanceof Refused) await askToken("");
    }
    set($("live"), "connecting", "warn");
    await new Promise((done) => setTimeout(done, 1000));
  }
}

// askToken shows the sign-in form and returns a promise that resolves when the user submits a token.
function askToken(why) {
  if (!access.wanted) {
    access.wanted = new Promise((done) => { access.change = done; });
    $("signin-card").hidden = false;
    $("reader").focus();
  }
  if (why) set($("signin-outcome"), why, "bad");
  return access.wanted;
}

$("all-databases").addEventListener("click", () => {
  state.allDatabases = !state.allDatabases;
  showDatabases(state.overview.status);
});

$("signin").addEventListener("submit", (e) => {
  e.preventDefault();
  access.token = $("reader").value.trim();
  $("reader").value = "";
  $("signin-card").hidden = true;
  set($("signin-outcome"), "");
  $("token").required = false;
  $("links").hidden = true; // hide the links, because the browser would follow them without the token
  access.wanted = null;
  access.change();
  refresh();
});

$("switchover").addEventListener("submit", async (e) => {
  e.preventDefault();
  const button = e.target.querySelector("button"), outcome = $("outcome");
  button.disabled = true;
  set(outcome, "Switching over …", "");
  try {
    const query = $("to").value ? "?to=" + encodeURIComponent($("to").value) : "";
    const token = $("token").value.trim() || access.token;
    const answer = await fetch("/v1/switchover" + query, { method: "POST", headers: { Authorization: "Bearer " + token } });
    const body = await answer.json();
    if (answer.status === 403) throw new Error("The token is read-only.");
    if (!answer.ok) throw new Error(answer.status === 401 ? "The token is not valid for this cluster." : body.error);
    set(outcome, `${body.primary} is primary.`, "ok");
  } catch (err) {
    set(outcome, err.message, "bad");
  }
  button.disabled = false;
  refresh();
});

addEventListener("resize", () => { if (state.overview) { showNodes(state.overview.status); showLag(state.overview.status); } });
setInterval(() => { if (document.visibilityState === "visible" && !access.wanted && Date.now() - state.asked > 1900) refresh(); }, 1000);
refresh();
follow();
