package cli

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// receiverDriver is Python code that runs the manual's webhook receiver in an HTTP server. It checks that a
// forged signature is rejected and prints the server's URL. Then it prints one line for each accepted event,
// with the event type and the new row.
const receiverDriver = `
import sys, urllib.error, urllib.request
from threading import Thread

secret = sys.argv[1]
def take(events):
    for e in events:
        print(e["event"], json.dumps(e["data"].get("after")), flush=True)

server = HTTPServer(("127.0.0.1", 0), Changes)
Thread(target=server.serve_forever, daemon=True).start()
url = "http://127.0.0.1:%d/changes" % server.server_port
def forged(at):
    sign = {"webhook-id": "x", "webhook-timestamp": str(int(at)), "webhook-signature": "v1,AAAA"}
    try:
        urllib.request.urlopen(urllib.request.Request(url, b"{}", sign))
    except urllib.error.HTTPError as e:
        return e.code
assert forged(time.time()) == 401
print(url, flush=True)
sys.stdin.read()
`

// The manual's webhook receiver accepts lsnode's deliveries and rejects a forged signature.
func TestPageOfWebhooks(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		testenv.Missing(t, testenv.Tools, "needs python3")
	}
	var script strings.Builder
	for _, p := range pages(t) {
		for _, b := range p.blocks {
			if text := strings.Join(b.lines, "\n"); b.lang == "python" && strings.Contains(text, "webhook-signature") {
				script.WriteString(text + "\n")
			}
		}
	}
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	receiver := exec.CommandContext(t.Context(), python, "-c", script.String()+receiverDriver, secret)
	receiver.Stderr = t.Output()
	in, err := receiver.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := receiver.StdoutPipe()
	if err == nil {
		err = receiver.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close() // the receiver exits at end of input
		_ = receiver.Wait()
	})
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		t.Fatal("the receiver does not start")
	}
	dir := t.TempDir()
	db, file := filepath.Join(dir, "app.db"), filepath.Join(dir, "crm.secret")
	if out, err := sqlite(t, db, "CREATE TABLE orders(id INTEGER PRIMARY KEY, status); INSERT INTO orders VALUES(7,'open')"); err != nil {
		t.Fatal(out, err)
	}
	// Also sign with a second secret that the receiver does not know, as during a secret rotation.
	other := "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	if err := os.WriteFile(file, []byte(other+"\n"+secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	startProgram(t, "run", "--name", "n1", "--data-dir", filepath.Join(dir, "data"), "--db", "app="+db, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0",
		"--changes", "app", "--changes-to", "crm="+lines.Text()+"#from=start&secret="+file)
	for _, want := range []string{"begin null", "schema null", `change {"id": 7, "status": "open"}`, "complete null"} {
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("got %q, want %q", lines.Text(), want)
		}
	}
	if out, err := sqlite(t, db, "UPDATE orders SET status='paid'"); err != nil {
		t.Fatal(out, err)
	}
	for _, want := range []string{`change {"id": 7, "status": "paid"}`, "transaction null"} {
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("got %q, want %q", lines.Text(), want)
		}
	}
}
