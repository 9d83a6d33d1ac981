// The page's two diagrams: the cluster topology and the followers' lag. Each draws its data into an SVG element and
// keeps no state.
"use strict";

const SVG = "http://www.w3.org/2000/svg";

// draw appends an SVG element with the given attributes and optional text to parent, and returns the element.
function draw(parent, tag, attributes, text) {
  const e = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  if (text !== undefined) e.textContent = text;
  parent.append(e);
  return e;
}

// clip truncates text to length characters, ending it with an ellipsis if it was longer.
function clip(text, length) {
  return text.length > length ? text.slice(0, length - 1) + "…" : text;
}

// duration formats milliseconds for display.
function duration(ms) {
  if (ms < 0) return "–";
  if (ms < 9.95) return ms.toFixed(1) + " ms";
  if (ms < 1000) return Math.round(ms) + " ms";
  if (ms < 60000) return (ms / 1000).toFixed(1) + " s";
  if (ms < 3600000) return Math.floor(ms / 60000) + " min " + Math.round(ms % 60000 / 1000) + " s";
  if (ms < 86400000) return Math.floor(ms / 3600000) + " h " + Math.round(ms % 3600000 / 60000) + " min";
  return Math.floor(ms / 86400000) + " d " + Math.round(ms % 86400000 / 3600000) + " h";
}

// drawNodes draws the primary at the top, the other nodes below it, and a line to each live follower. Each element
// of nodes is {name, role, alive, voter, note, state}, and optionally a caption that replaces the role.
function drawNodes(svg, nodes, primary) {
  svg.replaceChildren();
  const width = Math.max(280, svg.clientWidth || 480);
  const others = nodes.filter((n) => n.name !== primary);
  const top = nodes.find((n) => n.name === primary);
  const columns = Math.max(1, Math.min(others.length, Math.floor(width / 132)));
  const rows = Math.ceil(others.length / columns);
  const w = Math.min(164, width / columns - 14), h = 60, gap = 74;
  const y0 = 4, y1 = top ? y0 + h + gap : y0;
  const height = others.length ? y1 + rows * h + (rows - 1) * 22 + 4 : y0 + h + 4;
  svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
  svg.style.height = height + "px";
  const place = others.map((n, i) => {
    const row = Math.floor(i / columns), inRow = Math.min(columns, others.length - row * columns);
    return { n, x: width * (i % columns + 0.5) / inRow, y: y1 + row * (h + 22) };
  });
  if (top) {
    for (const { n, x, y } of place) if (n.alive && n.role === "follower") link(svg, width / 2, y0 + h, x, y, n);
    box(svg, top, width / 2, y0, Math.min(180, width - 20), h, true);
  }
  for (const { n, x, y } of place) box(svg, n, x, y, w, h, false);
  if (top) {
    for (const { n, x, y } of place) {
      if (n.alive && n.role === "follower" && n.note) {
        draw(svg, "text", { class: "soft label", x: x + 9, y: y - 15 }, n.note);
      }
    }
  }
}

function link(svg, x1, y1, x2, y2, n) {
  const kind = n.state === "ok" ? "" : " warn";
  const end = y2 - 8, middle = (y1 + end) / 2;
  draw(svg, "path", { class: "link" + kind, d: `M${x1},${y1} C${x1},${middle} ${x2},${middle - 14} ${x2},${end - 22} L${x2},${end}` });
  draw(svg, "path", { class: "tip" + kind, d: `M${x2 - 6},${end - 2} L${x2 + 6},${end - 2} L${x2},${y2 - 1} Z` });
}

function box(svg, n, x, y, w, h, primary) {
  const g = draw(svg, "g", {});
  draw(g, "title", {}, `${n.name}: ${n.role}${n.alive ? "" : ", down"}`);
  const state = primary ? " primary" : n.alive ? (n.state === "ok" ? "" : " warn") : " dead";
  draw(g, "rect", { class: "node" + state, x: x - w / 2, y, width: w, height: h, rx: 9 });
  draw(g, "text", { class: "name", x, y: y + 25, "text-anchor": "middle" }, clip(n.name, Math.floor(w / 9)));
  const role = n.caption || (n.alive ? n.role + (n.voter ? "" : ", non-voter") : "down");
  draw(g, "text", { class: "soft", x, y: y + 44, "text-anchor": "middle" }, clip(role, Math.floor(w / 6.5)));
}

// nice rounds n up to 1, 2 or 5 times a power of ten.
function nice(n) {
  const power = Math.pow(10, Math.floor(Math.log10(n)));
  for (const step of [1, 2, 5, 10]) if (n <= step * power) return step * power;
  return 10 * power;
}

// drawLag plots the last five minutes of replication lag, with one line per element of series. Each element is {name,
// color, step, values}, where step is the milliseconds between values. The newest value is last, and a negative value
// means no sample. Each element of marks is a change of primary, oldest first: {ago, text}, with ago in seconds.
function drawLag(svg, series, marks) {
  svg.replaceChildren();
  const span = 300;
  const recent = marks.filter((m) => m.ago <= span);
  // The labels are above the chart, clear of its lines. Each has its own row, because changes can be seconds apart.
  const labeled = recent.slice(-5), rowHeight = 16;
  const top = 14 + rowHeight * labeled.length;
  const width = Math.max(280, svg.clientWidth || 480), height = top + 236;
  svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
  svg.style.height = height + "px";
  const left = 58, right = width - 8, bottom = height - 26;
  let most = 0;
  for (const s of series) for (const v of s.values) most = Math.max(most, v);
  const max = nice(Math.max(most, 20));
  const x = (ago) => right - (right - left) * ago / span;
  const y = (v) => bottom - (bottom - top) * v / max;
  for (let i = 0; i <= 5; i++) {
    const v = max * i / 5;
    draw(svg, "line", { class: "grid", x1: left, x2: right, y1: y(v), y2: y(v) });
    draw(svg, "text", { class: "soft", x: left - 8, y: y(v) + 4, "text-anchor": "end" }, i === 0 ? "0" : v < 1000 ? v + " ms" : v / 1000 + " s");
  }
  for (let m = 0; m <= 5; m += width < 420 ? 2 : 1) {
    const anchor = m === 0 ? "end" : m === 5 ? "start" : "middle";
    draw(svg, "text", { class: "soft", x: x(m * 60), y: height - 8, "text-anchor": anchor }, m === 0 ? "now" : `−${m} min`);
  }
  for (const { ago, text } of recent) {
    const at = x(Math.max(0, ago));
    draw(draw(svg, "line", { class: "mark", x1: at, x2: at, y1: top, y2: bottom }), "title", {}, text);
  }
  labeled.reverse().forEach(({ ago, text }, row) => {
    const at = x(Math.max(0, ago)), onLeft = at > (left + right) / 2, baseline = rowHeight * (row + 1);
    draw(svg, "path", { class: "tip warn", d: `M${at - 4},${baseline - 7} h8 l-4,7 Z` });
    draw(svg, "text", { class: "soft label", x: at + (onLeft ? -8 : 8), y: baseline, "text-anchor": onLeft ? "end" : "start" }, text);
  });
  for (const s of series) {
    let d = "", pen = "M";
    s.values.forEach((v, i) => {
      const ago = (s.values.length - 1 - i) * s.step / 1000;
      if (v < 0 || ago > span) { pen = "M"; return; }
      d += `${pen}${x(ago).toFixed(1)},${y(v).toFixed(1)}`;
      pen = "L";
    });
    const path = draw(svg, "path", { class: "series " + s.color, d });
    draw(path, "title", {}, s.name);
  }
  if (!series.some((s) => s.values.some((v) => v >= 0))) {
    draw(svg, "text", { class: "soft", x: (left + right) / 2, y: (top + bottom) / 2, "text-anchor": "middle" }, "no data from followers");
  }
}
