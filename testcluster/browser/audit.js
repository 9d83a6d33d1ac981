// Audits the page for keyboard, screen reader and low-vision accessibility.
// Evaluates to an array of strings, one for each problem found.
(() => {
  const wrong = [];
  const name = (e) => e.tagName.toLowerCase() + (e.id ? "#" + e.id : "") + (e.className && typeof e.className === "string" ? "." + e.className : "");
  const rgb = (s) => (s.match(/[\d.]+/g) || []).map(Number);
  const light = (c) => {
    const [r, g, b] = c.slice(0, 3).map((v) => { v /= 255; return v <= 0.03928 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4; });
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const behind = (e) => {
    for (let at = e; at; at = at.parentElement) {
      const c = rgb(getComputedStyle(at).backgroundColor);
      if (c.length && (c.length < 4 || c[3] > 0.99)) return c;
    }
    return [255, 255, 255];
  };
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const seen = new Set();
  while (walker.nextNode()) {
    const e = walker.currentNode.parentElement;
    if (!walker.currentNode.data.trim() || seen.has(e) || !e.getClientRects().length || e.closest("script, noscript, title, .hidden, option, :disabled")) continue;
    seen.add(e);
    const style = getComputedStyle(e);
    const text = rgb(e.closest("svg") ? style.fill : style.color);
    let back = behind(e);
    const box = e.closest("g") && e.closest("g").querySelector("rect");
    if (box) back = rgb(getComputedStyle(box).fill);
    const [a, b] = [light(text), light(back)].sort((x, y) => y - x);
    const contrast = (a + 0.05) / (b + 0.05);
    if (contrast < 4.5) wrong.push(`contrast ${contrast.toFixed(2)} of ${name(e)} "${walker.currentNode.data.trim().slice(0, 30)}"`);
  }
  for (const tag of ["header", "main", "footer", "h1"]) if (document.querySelectorAll(tag).length !== 1) wrong.push(`not one ${tag}`);
  if (!document.documentElement.lang) wrong.push("no language");
  for (const s of document.querySelectorAll("section")) {
    const label = document.getElementById(s.getAttribute("aria-labelledby"));
    if (!label || !label.textContent.trim()) wrong.push(`${name(s)} has no label`);
  }
  for (const f of document.querySelectorAll("input, select")) if (!f.labels.length) wrong.push(`${name(f)} has no label`);
  for (const t of document.querySelectorAll("table")) {
    if (!t.caption || !t.querySelector("thead th[scope=col]")) wrong.push(`${name(t)} has no caption or no heads`);
  }
  for (const s of document.querySelectorAll("svg:not([aria-hidden])")) if (s.getAttribute("role") !== "img" || !s.getAttribute("aria-label")) wrong.push(`${name(s)} says nothing`);
  for (const l of document.querySelectorAll("[aria-live]")) if (l.getAttribute("aria-live") !== "polite") wrong.push(`${name(l)} interrupts`);
  if (document.documentElement.scrollWidth > innerWidth) {
    wrong.push(`it is ${document.documentElement.scrollWidth} wide in a window of ${innerWidth}`);
    for (const e of document.querySelectorAll("main *")) if (!e.closest(".scroll") && e.getBoundingClientRect().right > innerWidth + 1) wrong.push("  " + name(e));
  }
  return wrong;
})()
