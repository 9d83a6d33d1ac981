package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
)

// Config says which node this is and how others reach it.
type Config struct {
	// DataDir holds everything that the node keeps. It is made if it is not
	// there. No default.
	DataDir string
	// Name is a label for people, unique among the members. No default.
	Name string
	// Listen is the address for the other nodes, TCP and UDP; port 0 means a
	// free one. Default "0.0.0.0:7400".
	Listen string
	// Advertise is the address under which the others reach this node. Default:
	// what is listened on, or the host's name in place of an unspecified address.
	Advertise string
	// HTTPAddr is the address of the node's HTTP endpoint, for the others to
	// show. Default none.
	HTTPAddr string
	// Token is the cluster's secret. Default: the one in the data dir; a new
	// cluster makes one.
	Token secure.Token
	// Rekeyed is told of the tokens with which others may prove themselves, the one
	// that this node uses first, each time that they change: before the other nodes
	// are told that this one goes by them. Default none.
	Rekeyed func(tokens []secure.Token)
	// CloseIdle closes connections of [Cluster.Dial] that nobody waits for an answer
	// on, so that they are made anew. It is called, often, while the token is changed.
	// Default none.
	CloseIdle func()
	// Restartable are protocols of [Cluster.Dial] whose connections can be broken off at
	// any moment, since who has them begins again where they were. Default none.
	Restartable []string
	// Peers are addresses of nodes that may know where the others are now, asked
	// when a node resumes, in the forms of package discover. Default none.
	Peers []string
	// Resolver looks up names among peers. Default [net.DefaultResolver].
	Resolver discover.Resolver
	// Timing is fixed, or adapts if it is [TimingAuto], which is the default.
	Timing Timing
	// TimingQuiet is how long no renewal must be slow before automatic timing falls by one level. Default 30 minutes.
	TimingQuiet time.Duration
	// Nonvoter keeps the node a read replica. Default false.
	Nonvoter bool
	// Priority breaks ties in a promotion: the higher one first. Default 0.
	Priority int
	// NoPromote tells the others that the node abstains from being primary, as its
	// [Data] does. Default false.
	NoPromote bool
	// Witness makes a new member one that votes and keeps no databases: its [Data] has
	// none. A member stays what it was when it joined. Default false.
	Witness bool
	// Lease is told until when this node may write as primary of an epoch, on
	// CLOCK_BOOTTIME, each time that this changes, in order: the largest Duration
	// while it is the only voter, also when its term has ended, since nobody else
	// can be primary then. A change of voters goes on only once it has returned. It
	// is called with locks held and must not block. Default none.
	Lease func(epoch uint64, deadline time.Duration)
	// LeaseTiming is like Lease, and also receives the lease and margin that belong to the deadline. Default none.
	LeaseTiming func(epoch uint64, deadline time.Duration, timing lease.Timing)
	// Archive is what the node's archive does where it votes as the third of two hosts.
	// Default none: it can't.
	Archive Archive
	// ArchivedRecovery reads from the archive whether a recovery on another node has replaced
	// this cluster. It is called only within Run. Default none.
	ArchivedRecovery func(context.Context) (ArchivedRecovery, error)
	// Observe is told of each change of this node's role, in order, once it has
	// taken effect. It must not block. Default none.
	Observe func(RoleChange)
	// Version is the program's, for the others to show. Default none.
	Version string
	// Logger gets one line for every change of role, and what goes wrong.
	// Default none.
	Logger *slog.Logger
}

// Timing is all that decides how fast a cluster fails over, set together.
type Timing = member.Timing

// TimingAuto starts with the values of [TimingLAN] and adapts them, up to those of [TimingWAN].
func TimingAuto() Timing { return member.TimingAuto() }

// TimingLAN is for hosts a few milliseconds apart.
func TimingLAN() Timing { return member.TimingLAN() }

// TimingWAN is for hosts up to a few hundred milliseconds apart.
func TimingWAN() Timing { return member.TimingWAN() }

// ParseTiming returns the timing of a profile: "auto", "lan" (also "") or "wan".
func ParseTiming(profile string) (Timing, error) { return member.ParseTiming(profile) }

var namePattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

func (c Config) withDefaults() Config {
	c.Listen = cmp.Or(c.Listen, "0.0.0.0:7400")
	c.Timing = cmp.Or(c.Timing, TimingAuto())
	c.TimingQuiet = cmp.Or(c.TimingQuiet, 30*time.Minute)
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

func (c Config) validate() error {
	if c.DataDir == "" {
		return errors.New("open cluster: no data dir given")
	}
	if !namePattern.MatchString(c.Name) {
		return fmt.Errorf("open cluster: node name %q: it has 1 to 64 letters, digits, dots, underscores and hyphens", c.Name)
	}
	if _, _, err := net.SplitHostPort(c.Listen); err != nil {
		return fmt.Errorf("open cluster: listen address: %w", err)
	}
	if c.Advertise != "" {
		if _, _, err := net.SplitHostPort(c.Advertise); err != nil {
			return fmt.Errorf("open cluster: advertised address: %w", err)
		}
	}
	if err := c.Timing.Validate(); err != nil {
		return fmt.Errorf("open cluster: %w", err)
	}
	if c.Timing.Raft <= 0 {
		return fmt.Errorf("open cluster: Raft timeout %v must be above zero", c.Timing.Raft)
	}
	return nil
}

// Timing returns the timing that is in force on this node now.
func (c *Cluster) Timing() Timing { return c.Member.Timing() }
