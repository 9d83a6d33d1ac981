// The application of servers_test.go, for Node.js.
const crypto = require("node:crypto");
const fs = require("node:fs");
const http = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");

async function events(response, name) {
  response.setHeader("Content-Type", "text/event-stream");
  response.write("data: first\n\n");
  for (let i = 0; i < 3000 && !fs.existsSync(name); i++) await sleep(10);
  response.end(fs.existsSync(name) ? "data: received\n\n" : "");
}

http.createServer(async (request, response) => {
  const { pathname: path, searchParams: query } = new URL(request.url, "http://localhost");
  if (path === "/events") return events(response, query.get("id"));
  let text = query.get("text").repeat(Number(query.get("repeat")));
  if (path === "/reject") response.statusCode = 401;
  if (path === "/write") {
    const hash = crypto.createHash("sha256");
    for await (const chunk of request) hash.update(chunk);
    text += hash.digest("hex");
    fs.appendFileSync("journal", query.get("id") + "\n");
  }
  await sleep(Number(query.get("ms")));
  response.end(text);
}).listen(3000, "127.0.0.1");
