// The SQL console shows a database's tables or the rows of one query. Its requests are read-only even if the token
// allows writes.
"use strict";

const shownRows = 100;

async function query(sql) {
  const answer = await fetch(`/db/${encodeURIComponent($("rows-db").value)}/v3/pipeline`, {
    method: "POST", headers: { Authorization: "Bearer " + $("rows-token").value.trim(), "Lsnode-Read-Only": "1" },
    body: JSON.stringify({ requests: [{ type: "execute", stmt: { sql } }, { type: "close" }] }), signal: AbortSignal.timeout(45000),
  });
  const body = await answer.json();
  if (!answer.ok) throw new Error(body.error);
  if (body.results[0].error) throw new Error(body.results[0].error.message);
  return body.results[0].response.result;
}

// valueText formats an SQL value for display. Text is not quoted, and a blob is shown as its size.
function valueText(v) {
  if (v.type === "null") return "NULL";
  return v.type === "blob" ? `blob, ${plural(Math.floor(v.base64.length * 3 / 4), "byte")}` : String(v.value);
}

// showRows runs a query and shows its first rows. If sql is empty, it lists the database's tables and views.
async function showRows(sql) {
  set($("rows-outcome"), "Reading …", "wait");
  try {
    const result = await query(sql || "SELECT name, type FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT LIKE 'sqlite!_%' ESCAPE '!' ORDER BY name");
    const rows = result.rows.slice(0, shownRows);
    $("rows-head").replaceChildren(...result.cols.map((c) => make("th", c.name, { scope: "col" })));
    $("rows-body").replaceChildren(...rows.map((row) => make("tr", row.map((v, i) => {
      if (sql || i > 0) return make("td", valueText(v));
      const open = make("button", valueText(v), { type: "button" });
      open.addEventListener("click", () => {
        $("rows-sql").value = `SELECT * FROM "${v.value.replaceAll('"', '""')}" LIMIT ${shownRows}`;
        showRows($("rows-sql").value);
      });
      return make("td", [open]);
    }))));
    $("rows-region").hidden = false;
    set($("rows-outcome"), rows.length < result.rows.length ? `The first ${shownRows} of ${plural(result.rows.length, "row")}` : plural(rows.length, sql ? "row" : "table"), "ok");
  } catch (e) {
    set($("rows-outcome"), e.message, "bad");
  }
}

// showNames fills the console's database selector with the node's databases.
function showNames(st) {
  const names = (st.databases || []).map((d) => d.name);
  if (names.join("\n") === [...$("rows-db").options].map((o) => o.value).join("\n")) return;
  const chosen = $("rows-db").value;
  $("rows-db").replaceChildren(...names.map((name) => make("option", name, { value: name })));
  if (names.includes(chosen)) $("rows-db").value = chosen;
}

$("rows").addEventListener("submit", (e) => {
  e.preventDefault();
  showRows($("rows-sql").value.trim());
});
