package main

import (
	"context"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// application serves the notes page on one node.
type application struct {
	notes notes
	node  string            // base URL of the local node's HTTP API
	peers map[string]string // application URLs by node name
}

// status is the subset of the node's status that the application needs.
type status struct {
	Node    string `json:"node"`
	Role    string `json:"role"`
	Primary string `json:"primary"`
}

// notesResponse is the response to GET /notes.
type notesResponse struct {
	status
	Count int64  `json:"count"`
	Notes []note `json:"notes"` // the most recent notes, newest first
}

// requestTimeout limits requests to the node and to other application instances.
const requestTimeout = 5 * time.Second

// client sends HTTP requests to the lsnode node and to other instances of this application. It does not follow
// redirects: an instance responds to a successful POST with a redirect, and the caller checks for that status.
var client = &http.Client{Timeout: requestTimeout, CheckRedirect: func(*http.Request, []*http.Request) error {
	return http.ErrUseLastResponse
}}

// get fetches url and, if result is not nil, decodes the JSON response into it.
func get(ctx context.Context, url string, result any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s: %s: %.200s %w", url, resp.Status, body, err)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(body, result)
}

func (a *application) status(ctx context.Context) (st status, err error) {
	err = get(ctx, a.node+"/v1/status", &st)
	return st, err
}

func (a *application) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", a.page)
	mux.HandleFunc("GET /notes", a.list)
	mux.HandleFunc("POST /notes", a.add)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) {
		if _, _, err := a.notes.read(r.Context(), 1, ""); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux
}

// readNotes returns the node's status and the latest notes from the local database. It can read the notes
// even while the node is down.
func (a *application) readNotes(ctx context.Context, text string) (notesResponse, error) {
	st, err := a.status(ctx)
	if err != nil {
		st = status{Node: "?", Role: "unknown: the local node does not respond"}
	}
	out := notesResponse{status: st}
	out.Count, out.Notes, err = a.notes.read(ctx, 10, text)
	return out, err
}

// list handles GET /notes. The optional text parameter restricts the result to notes with that text.
func (a *application) list(w http.ResponseWriter, r *http.Request) {
	out, err := a.readNotes(r.Context(), r.FormValue("text"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out) // fails only if the client has disconnected
}

// add handles POST /notes. If this node is primary, add writes the note. Otherwise it forwards the note to
// the application on the primary; a note is forwarded at most once. If the note cannot be stored, for example
// because there is no primary, add responds with 503.
func (a *application) add(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	text := strings.TrimSpace(r.FormValue("text"))
	if text == "" {
		http.Error(w, "the note is empty", http.StatusBadRequest)
		return
	}
	st, err := a.status(r.Context())
	switch {
	case err != nil:
	case st.Role == "primary":
		err = a.notes.add(r.Context(), st.Node, text)
	case r.FormValue("forwarded") != "":
		err = fmt.Errorf("%s is no longer the primary", st.Node)
	case a.peers[st.Primary] == "":
		err = fmt.Errorf("no primary is available (%q)", st.Primary)
	default:
		err = forward(r.Context(), a.peers[st.Primary], text)
	}
	if err != nil {
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// forward posts a note to the application instance with the given base URL.
func forward(ctx context.Context, to, text string) error {
	form := url.Values{"text": {text}, "forwarded": {"yes"}}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, to+"/notes", strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusSeeOther {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // best effort, for the error message
		return fmt.Errorf("add note through %s: %s: %s", to, resp.Status, body)
	}
	return nil
}

func (a *application) page(w http.ResponseWriter, r *http.Request) {
	out, err := a.readNotes(r.Context(), "")
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_ = pageTemplate.Execute(w, out) // the client may have disconnected
}

var pageTemplate = template.Must(template.New("page").Parse(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Notes on {{.Node}}</title>
<style>:root{color-scheme:light dark}body{font:16px/1.5 system-ui,sans-serif;max-width:40rem;margin:2rem auto;padding:0 1rem}td{padding-right:1rem;vertical-align:top}</style>
<h1 id="heading">Notes on {{.Node}}</h1>
<p id="state">This node: {{.Role}}. Primary: {{.Primary}}. {{.Count}} notes in this node's replica.</p>
<form method="post" action="/notes"><label>New note <input name="text" required></label> <button>Add</button></form>
<table id="notes">{{range .Notes}}<tr><td>{{.ID}}<td>{{.Node}}<td>{{.At}}<td>{{.Text}}{{end}}</table>
<script type="module">
// Reloading the page would discard the note that the visitor is typing, so only the other parts are replaced.
async function refresh() {
  try {
    const response = await fetch("/");
    if (!response.ok) throw new Error(await response.text());
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    document.title = page.title;
    for (const id of ["heading", "state", "notes"]) document.getElementById(id).replaceWith(page.getElementById(id));
  } catch (error) {
    document.getElementById("state").textContent = "Cannot update the notes: " + error.message;
  }
  setTimeout(refresh, 1000);
}
setTimeout(refresh, 1000);
</script>
</html>
`))
