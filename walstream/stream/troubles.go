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

// Troubles tracks the current problems between this node and an external NATS server. It logs a problem
// when it starts, when the advice for fixing it changes, and when it clears. It is safe for concurrent use.
type Troubles struct {
	server string // the server's URL without credentials
	log    *slog.Logger

	mu  sync.Mutex
	all map[string]trouble // current problems by operation name; guarded by mu
}

type trouble struct {
	cause  error
	remedy string
}

// These constants name the NATS operations for which a [Troubles] value records problems. It stores at most one
// problem per operation, even if the operation fails for several databases.
const (
	opConnect      = "connect"
	opPublish      = "publish"
	opSend         = "send" // any other error on the publisher's connection
	opSubscribe    = "subscribe"
	opPublishLarge = "publish large transactions"
)

// impactNote explains to the operator how a problem with the external NATS server affects the cluster.
const impactNote = "no commit is lost: meanwhile followers pull commits over the node-to-node port, up to a second later"

// NewTroubles returns an empty Troubles for the server at url.
func NewTroubles(url string, log *slog.Logger) *Troubles {
	return &Troubles{server: PublicURL(url), log: log, all: map[string]trouble{}}
}

// String describes each problem: the operation, the server, the cause and the remedy. It returns "" if
// there are none.
func (t *Troubles) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var texts []string
	for _, op := range slices.Sorted(maps.Keys(t.all)) {
		now := t.all[op]
		texts = append(texts, fmt.Sprintf("%s on %s: %v; %s", op, t.server, now.cause, now.remedy))
	}
	if len(texts) == 0 {
		return ""
	}
	return strings.Join(append(texts, impactNote), "; ")
}

// Silent reports whether delivery through the external NATS server is currently failing for at least one
// database. It returns false if t is nil.
func (t *Troubles) Silent() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for op := range t.all {
		// Ignore opPublishLarge, which means that the NATS server's max_payload is too small. Delivery still
		// works: for an oversized transaction, the primary sends a short notice, and followers pull the
		// transaction.
		if op != opPublishLarge {
			return true
		}
	}
	return false
}

// report records a problem with an operation; remedy is advice for the operator. A repeated failure is
// logged again only if the advice differs. The error text is not compared, because it may contain a port
// number that changes with each attempt.
func (t *Troubles) report(op string, cause error, remedy string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, known := t.all[op]
	t.all[op] = trouble{cause, remedy}
	if !known || before.remedy != remedy {
		t.log.Warn("this node cannot use the NATS server; "+impactNote, "tried", op, "server", t.server, "error", cause,
			"remedy", remedy)
	}
}

// resolve clears the problem with an operation, if there is one.
func (t *Troubles) resolve(op string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.all[op]; ok {
		delete(t.all, op)
		t.log.Info("this node can use the NATS server again", "tried", op, "server", t.server)
	}
}

// connected clears the problems that a successful login disproves. The NATS client reports the failed logins of its own
// reconnects like any other error on the connection.
func (t *Troubles) connected() {
	t.resolve(opConnect)
	t.resolve(opSend)
}

// slowLoginRemedy is the advice for an error that satisfies [isLoginTimeout].
const slowLoginRemedy = "the login took too long, and is retried automatically; if this persists, check the network and the load " +
	"on both hosts, or raise the timeout in the server's authorization block"

// isLoginTimeout reports whether the server has stopped waiting for a login, and thus has not checked the credentials.
func isLoginTimeout(err error) bool {
	return err != nil && strings.Contains(strings.ToLower(err.Error()), "authentication timeout")
}

// remedyFor returns advice for the operator about a connection error.
func remedyFor(err error) string {
	var authority x509.UnknownAuthorityError
	var file *fileError
	text := strings.ToLower(err.Error()) // server errors are only available as text
	switch {
	case errors.As(err, &file) || strings.Contains(text, "signing nonce"):
		return "provide a valid file at that path; it is reread automatically"
	case isLoginTimeout(err):
		return slowLoginRemedy
	case strings.Contains(text, "authorization") || strings.Contains(text, "authentication"):
		return "correct the password, the credentials or the nkey of this node, or the user on the server; " +
			"the login is retried automatically"
	case errors.Is(err, nats.ErrMaxSubscriptionsExceeded):
		return "raise max_subscriptions of the server, the account or the user; a read replica needs one for each database"
	case errors.As(err, &authority):
		return "specify the server's certificate authority with --nats-ca"
	case errors.Is(err, nats.ErrSecureConnWanted):
		return "enable TLS on the server, or connect without TLS by using a nats:// URL and omitting --nats-ca"
	case errors.Is(err, nats.ErrNkeysNotSupported):
		return "configure nkey users on the server, or configure this node for the server's authentication method"
	}
	return "check that the server is running and reachable at that address"
}
