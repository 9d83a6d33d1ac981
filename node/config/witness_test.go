package config

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/proxy"
)

// A witness rejects each unsupported setting with an error that names the flag.
func TestWitnessTakesNoDatabases(t *testing.T) {
	plain := Config{Name: "w", DataDir: "/data/w", Peers: []string{"n1:7400"}, Witness: true}
	if err := plain.Validate(); err != nil {
		t.Error(err)
	}
	for flag, change := range map[string]func(*Config){
		"--db":               func(c *Config) { c.Databases = valid().Databases },
		"--db-dir":           func(c *Config) { c.DBDir = "/srv" },
		"--proxy":            func(c *Config) { c.Proxies = []proxy.Route{{Listen: "127.0.0.1:1", Target: "127.0.0.1:2"}} },
		"--exec":             func(c *Config) { c.Exec = "true" },
		"--exec-primary":     func(c *Config) { c.ExecPrimary = "true" },
		"--nonvoter":         func(c *Config) { c.Nonvoter = true },
		"--bootstrap-expect": func(c *Config) { c.Expect, c.Token = 3, "t" },
	} {
		c := plain
		change(&c)
		if err := c.Validate(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "a witness ") || !strings.Contains(err.Error(), "remove "+flag) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

// A witness can be given the same archive settings as the other hosts.
func TestWitnessIgnoresArchive(t *testing.T) {
	c, err := Config{Name: "w", DataDir: t.TempDir(), Peers: []string{"n1:7400"}, Witness: true,
		Archive: "file:///archive", ArchiveVotes: new(true), Logger: slog.New(slog.DiscardHandler)}.SettleWitness()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}
