// Package node makes the command by which another host joins a node's cluster.
package node

import (
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Command is the command by which the next host joins: with all that is to be the same there.
type joinCommandLine struct {
	Address   string // of this node, for the others
	HTTP      string // and of its endpoints
	Databases []config.Database
	Config    *config.Config            // of this node
	Free      func(address string) bool // tells whether a node could listen there
}

// String returns it as a shell takes it. Where this node listens for its own host only the next
// one can be there only, and needs places of its own.
func (j joinCommandLine) String() string {
	name, dataDir := "n2", j.Config.DataDir
	if j.Config.Name == name {
		name = "n3"
	}
	words := []string{"lsnode", "join", "--name", name}
	host, _, _ := net.SplitHostPort(j.Address)
	if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
		listen := j.beside(j.Address, "")
		words = append(words, "--data-dir", dataDir+"-"+name, "--token-file", filepath.Join(dataDir, secure.TokenFile),
			"--peers", j.Address,
			"--listen", listen, "--http", j.beside(j.HTTP, listen))
	} else {
		words = append(words, "--data-dir", dataDir, "--token-file", secure.TokenFile, "--peers", j.Address)
		words = append(words, j.places()...)
	}
	words = append(words, j.shared()...)
	for i, word := range words {
		words[i] = shellWord(word)
	}
	return strings.Join(words, " ")
}

// places are the flags that say where things are on a host of its own.
func (j joinCommandLine) places() (words []string) {
	for _, db := range j.Databases[:min(len(j.Databases), maxShownDatabases)] {
		words = append(words, "--db", db.Name+"="+db.Path)
	}
	if j.Config.DBDir != "" {
		words = append(words, "--db-dir", j.Config.DBDir)
	}
	if j.Config.DBDirNested {
		words = append(words, "--db-dir-nested")
	}
	for _, route := range j.Config.Proxies {
		words = append(words, "--proxy", route.Listen+"="+route.Target)
	}
	return words
}

// shared are the flags that all nodes have to have alike.
func (j joinCommandLine) shared() (words []string) {
	c := j.Config
	for _, url := range c.Archives() {
		words = append(words, "--archive", url)
	}
	for _, key := range c.ArchiveRecipients {
		words = append(words, "--archive-recipient", key)
	}
	for _, file := range c.ArchiveIdentities {
		words = append(words, "--archive-identity", file)
	}
	timing := c.Timing
	if timing == "auto" {
		timing = ""
	}
	for _, f := range []struct{ flag, value string }{
		{"--timing", timing}, {"--nats", stream.PublicURL(c.NATS)}, // a log is no place for a password
		{"--nats-credentials", c.NATSCredentials}, {"--nats-nkey", c.NATSNkey}, {"--nats-ca", c.NATSCA},
	} {
		if f.value != "" {
			words = append(words, f.flag, f.value)
		}
	}
	return words
}

// maxShownDatabases bounds how long the command gets. Copies of others go where copies go.
const maxShownDatabases = 8

// beside returns the next address after another that is free, and not given away.
func (j joinCommandLine) beside(address, given string) string {
	host, port, _ := net.SplitHostPort(address)
	first, err := strconv.Atoi(port)
	for n := first + 1; err == nil && n <= min(first+100, 65535); n++ {
		if next := net.JoinHostPort(host, strconv.Itoa(n)); next != given && j.Free(next) {
			return next
		}
	}
	return net.JoinHostPort(host, "0")
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// shellWord quotes what a shell would take apart.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
