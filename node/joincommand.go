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

// joinCommandLine builds the command with which another host can join this node's cluster, including the
// settings that must match on all nodes.
type joinCommandLine struct {
	Address   string // this node's node-to-node address
	HTTP      string // this node's HTTP address
	Databases []config.Database
	Config    *config.Config            // this node's configuration
	Free      func(address string) bool // reports whether an address is free to listen on
}

// String returns the "lsnode join" command, quoted for a shell. If this node's address is a loopback address,
// the new node must run on the same host. The command then gives the new node its own data directory and ports.
func (j joinCommandLine) String() string {
	name, dataDir := "n2", j.Config.DataDir
	if j.Config.Name == name {
		name = "n3"
	}
	words := []string{"lsnode", "join", "--name", name}
	host, _, _ := net.SplitHostPort(j.Address)
	if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
		listen := j.nextFreeAddress(j.Address, "")
		words = append(words, "--data-dir", dataDir+"-"+name, "--token-file", filepath.Join(dataDir, secure.TokenFile),
			"--peers", j.Address,
			"--listen", listen, "--http", j.nextFreeAddress(j.HTTP, listen))
	} else {
		words = append(words, "--data-dir", dataDir, "--token-file", secure.TokenFile, "--peers", j.Address)
		words = append(words, j.hostFlags()...)
	}
	words = append(words, j.clusterFlags()...)
	for i, word := range words {
		words[i] = shellQuote(word)
	}
	return strings.Join(words, " ")
}

// hostFlags returns the database and proxy flags for a node that runs on another host.
func (j joinCommandLine) hostFlags() (words []string) {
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

// clusterFlags returns the archive, timing and NATS flags that give the new node the same settings as this
// node.
func (j joinCommandLine) clusterFlags() (words []string) {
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
		{"--timing", timing}, {"--nats", stream.PublicURL(c.NATS)}, // the command is logged, so omit the password
		{"--nats-credentials", c.NATSCredentials}, {"--nats-nkey", c.NATSNkey}, {"--nats-ca", c.NATSCA},
	} {
		if f.value != "" {
			words = append(words, f.flag, f.value)
		}
	}
	return words
}

// maxShownDatabases limits the number of --db flags in the suggested "lsnode join" command. The joining node
// stores the remaining databases at their default paths.
const maxShownDatabases = 8

// nextFreeAddress tries the 100 ports after the port of address, and returns the first address that is free
// and differs from reserved. If there is none, it returns the host with port 0.
func (j joinCommandLine) nextFreeAddress(address, reserved string) string {
	host, port, _ := net.SplitHostPort(address)
	first, err := strconv.Atoi(port)
	for n := first + 1; err == nil && n <= min(first+100, 65535); n++ {
		if next := net.JoinHostPort(host, strconv.Itoa(n)); next != reserved && j.Free(next) {
			return next
		}
	}
	return net.JoinHostPort(host, "0")
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// shellQuote quotes s for a shell, unless s consists only of characters that are known to be safe.
func shellQuote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
