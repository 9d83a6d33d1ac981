package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The README's commands for one server back up a database as the application's user, restore it, and recover it on
// a new server.
func TestReadmeOneServer(t *testing.T) {
	long(t)
	readme, err := os.ReadFile(filepath.Join("..", "..", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(readme), "\n## Back up and restore one server\n")
	section, _, _ = strings.Cut(section, "\n## ")
	own := strings.NewReplacer("APPUSER", "app",
		"s3://BUCKET/PREFIX", `"s3://archive/notes?endpoint=http://own:7070&path-style=true"`)
	var commands []string
	for line := range strings.Lines(section) {
		if command, _, _ := strings.Cut(own.Replace(line), "#"); strings.HasPrefix(command, "lsnode ") {
			commands = append(commands, strings.TrimSpace(command))
		}
	}
	if len(commands) != 5 {
		t.Fatalf("the section has the commands %q, want a setup, a check, a restore, an export and a recovery", commands)
	}
	script := fmt.Sprintf("setup='%s' health='%s' restore='%s' export='%s' recover='%s'\n",
		commands[0], commands[1], commands[2], commands[3], commands[4])
	checks, err := os.ReadFile(filepath.Join("testdata", "oneserver.sh"))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, append([]byte(script), checks...), 0o600); err != nil {
		t.Fatal(err)
	}
	buildS3Server(t)
	t.Log(runOnHosts(t, path))
}
