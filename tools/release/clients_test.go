package main

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
)

// password is that of the account "alice" in every application.
const password = "correct-horse-battery"

// appClient uses an application through its own pages or API. A note is a wiki page, a message or a DNS record.
type appClient interface {
	logIn(v *visitor) error
	// write returns nil only if the application has confirmed the note. It fails if the visitor is not logged in.
	write(v *visitor, note, text string) error
	// path returns the page that shows a note's text.
	path(note string) string
}

var basicAuthorization = "Basic " + base64.StdEncoding.EncodeToString([]byte("alice:"+password))

type fossilClient struct{}

func (fossilClient) logIn(v *visitor) error {
	_, err := v.post("/login", url.Values{"u": {"alice"}, "p": {password}}, "Logout")
	return err
}

// write uses the chat, because concurrent wiki edits fail with "database is locked" even without lsnode.
func (fossilClient) write(v *visitor, _, text string) error {
	_, err := v.post("/chat-send", url.Values{"msg": {text}}, `^$`)
	return err
}

func (fossilClient) path(note string) string { return "/chat-query?q=" + noteText(note) }

type ntfyClient struct{}

func (ntfyClient) logIn(v *visitor) error {
	v.header.Set("Authorization", basicAuthorization)
	token, err := v.post("/v1/account/token", nil, `"token":"(\w+)"`)
	v.header.Set("Authorization", "Bearer "+token)
	return err
}

func (ntfyClient) write(v *visitor, note, text string) error {
	_, err := v.send(http.MethodPost, "/"+note, "text/plain", text)
	return err
}

func (ntfyClient) path(note string) string { return "/" + note + "/json?poll=1" }

type tracClient struct{}

func (tracClient) logIn(v *visitor) (err error) {
	v.header.Set("Authorization", basicAuthorization)
	if _, err := v.find("/login", "logged in as"); err != nil {
		return err
	}
	v.header.Del("Authorization") // later requests depend on the session
	v.token, err = v.find("/prefs", `name="__FORM_TOKEN"\s+value="(\w+)"`)
	return err
}

func (tracClient) write(v *visitor, note, text string) error {
	form := url.Values{"__FORM_TOKEN": {v.token}, "action": {"edit"}, "version": {"0"}, "text": {text}, "save": {"1"}}
	_, err := v.post("/wiki/"+note, form, "Last modified")
	return err
}

func (tracClient) path(note string) string { return "/wiki/" + note }

type powerDNSClient struct{}

const zonePath = "/api/v1/servers/localhost/zones/example.com."

// logIn only tests the API key, because PowerDNS has no sessions.
func (powerDNSClient) logIn(v *visitor) error {
	v.header.Set("X-API-Key", password)
	_, err := v.get("/api/v1/servers")
	return err
}

func (powerDNSClient) write(v *visitor, note, text string) error {
	_, err := v.send(http.MethodPatch, zonePath, "application/json", fmt.Sprintf(`{"rrsets": [{"name": "%s.example.com.",
		"type": "TXT", "ttl": 60, "changetype": "REPLACE", "records": [{"content": "\"%s\""}]}]}`, note, text))
	return err
}

func (powerDNSClient) path(note string) string {
	return zonePath + "?rrset_name=" + note + ".example.com."
}

type mediaWikiClient struct{}

const (
	wikiAPI      = "/api.php?format=json&action="
	wikiTokenEnd = `+\` // ends every token
)

func (mediaWikiClient) logIn(v *visitor) error {
	token, err := v.find(wikiAPI+"query&meta=tokens&type=login", `"logintoken":"(\w+)`)
	if err != nil {
		return err
	}
	form := url.Values{"username": {"alice"}, "password": {password}, "logintoken": {token + wikiTokenEnd}, "loginreturnurl": {siteURL}}
	if _, err := v.post(wikiAPI+"clientlogin", form, `"status":"PASS"`); err != nil {
		return err
	}
	v.token, err = v.find(wikiAPI+"query&meta=tokens", `"csrftoken":"(\w+)`)
	return err
}

func (mediaWikiClient) write(v *visitor, note, text string) error {
	form := url.Values{"title": {note}, "text": {text}, "assert": {"user"}, "token": {v.token + wikiTokenEnd}}
	_, err := v.post(wikiAPI+"edit", form, `"result":"Success"`)
	return err
}

func (mediaWikiClient) path(note string) string { return "/index.php?title=" + note }
