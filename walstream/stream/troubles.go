package stream

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
)

// Troubles are what is wrong just now between this node and a NATS server of somebody
// else. The log has each once when it begins and once when it is over. They are safe
// for concurrent use.
type Troubles struct {
	server string // without a password
	log    *slog.Logger

	mu  sync.Mutex
	all map[string]trouble // by what was tried; guarded by mu
}

type trouble struct {
	why    error
	remedy string
}

// The troubles by what was tried; that of publishing is one for all databases.
const (
	toConnect   = "connect"
	toPublish   = "publish"
	toSubscribe = "subscribe"
	toSendLarge = "publish large transactions"
)

// meanwhile is what troubles do to a cluster.
const meanwhile = "no commit is lost: followers pull them over the node-to-node port until then, up to a second later"

// NewTroubles returns none yet, with the server of a URL.
func NewTroubles(url string, log *slog.Logger) *Troubles {
	return &Troubles{server: PublicURL(url), log: log, all: map[string]trouble{}}
}

// String says what was tried, on which server, why it failed and what to do. It is
// empty if nothing is wrong.
func (t *Troubles) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var texts []string
	for _, tried := range slices.Sorted(maps.Keys(t.all)) {
		now := t.all[tried]
		texts = append(texts, fmt.Sprintf("%s on %s: %v: %s", tried, t.server, now.why, now.remedy))
	}
	if len(texts) == 0 {
		return ""
	}
	return strings.Join(append(texts, meanwhile), "; ")
}

// Silent tells whether no live message, or none of some database, gets through. Nil
// troubles are none.
func (t *Troubles) Silent() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for tried := range t.all {
		if tried != toSendLarge { // those are announced
			return true
		}
	}
	return false
}

// tell takes a trouble. An attempt that fails again is told anew only if something else
// is to be done about it: its words may have a port that differs each time.
func (t *Troubles) tell(tried string, why error, remedy string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, known := t.all[tried]
	t.all[tried] = trouble{why, remedy}
	if !known || before.remedy != remedy {
		t.log.Warn("the NATS server does not serve this node; "+meanwhile, "tried", tried, "server", t.server, "error", why,
			"remedy", remedy)
	}
}

// over ends a trouble, if there is one.
func (t *Troubles) over(tried string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.all[tried]; ok {
		delete(t.all, tried)
		t.log.Info("the NATS server serves this node again", "tried", tried, "server", t.server)
	}
}

// remedyFor says what to do about a connection that can't be made or is lost.
func remedyFor(err error) string {
	var authority x509.UnknownAuthorityError
	var file *fileError
	text := strings.ToLower(err.Error()) // the client passes on what the server says
	switch {
	case errors.As(err, &file) || strings.Contains(text, "signing nonce"):
		return "put a file there that can be used; it is read again all the time"
	case strings.Contains(text, "authorization") || strings.Contains(text, "authentication"):
		return "correct the password, the credentials or the nkey of this node, or the user on the server; they are tried again all the time"
	case errors.As(err, &authority):
		return "name the authority of the server's certificate with --nats-ca"
	case errors.Is(err, nats.ErrSecureConnWanted):
		return "have the server offer TLS, or ask for none: by a URL with nats:// and without --nats-ca"
	case errors.Is(err, nats.ErrNkeysNotSupported):
		return "give the server users with nkeys, or this node what the server's users have"
	}
	return "see whether the server runs and can be reached there"
}
