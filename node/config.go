package node

import (
	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/archiving"
)

// Config is all that a node is told. [Run] takes it as it is, fills in the defaults and
// validates it once.
type Config = config.Config

// Database is one SQLite file to replicate.
type Database = config.Database

// ArchivePolicy says how often what is archived, and how long it is kept.
type ArchivePolicy = policy.Policy

// Hooks are shell commands that are run when this node's role changes.
type Hooks = config.Hooks

// LivingError says that the cluster which an archive belongs to is alive, so that it must not
// be begun anew from it.
type LivingError = archiving.ClusterAliveError

// What a configuration's texts may say.
const (
	ExecAlways     = config.ExecAlways
	ExecPrimary    = config.ExecPrimary
	RestartNever   = config.RestartNever
	RestartPromote = config.RestartPromote
	HookIgnore     = config.HookIgnore
	HookStepDown   = config.HookStepDown
)

// ErrConfig is wrapped by everything that [Config.Validate] returns: the configuration
// can't work on any machine at any time.
var ErrConfig = config.ErrConfig

// DatabaseName is the name that a database has by default: its file name without extension.
func DatabaseName(path string) string { return config.DatabaseName(path) }

// ParseDatabase reads "[NAME=]PATH". What stands before the first "=" is a name only if it
// can be one, so that a path may contain the sign.
func ParseDatabase(s string) (Database, error) { return config.ParseDatabase(s) }

// NewToken returns the text of a new cluster token.
func NewToken() string { return config.NewToken() }

// EnsureToken writes a new cluster token to a file, unless there is one: see [config.EnsureToken].
func EnsureToken(path string) (made bool, err error) { return config.EnsureToken(path) }

// NewHTTPToken returns the text of a new token for a node's endpoints.
func NewHTTPToken() string { return config.NewHTTPToken() }

// EnsureHTTPToken writes such a token to a file as [EnsureToken] does a cluster's.
func EnsureHTTPToken(path string) (made bool, err error) { return config.EnsureHTTPToken(path) }

// ClusterOf returns the ID of the cluster that a data dir belongs to, or "" for one that is fresh or
// not there. Nothing is changed.
func ClusterOf(dataDir string) (string, error) { return identity.ClusterOf(dataDir) }
