package s3

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/lsnode/lsnode/archive/store"
)

// agent issues keys for an hour, named after the number of the request. The SDK's own cache is in front of it.
type agent struct {
	t           *testing.T
	early       bool // the SDK renews the keys before they expire, as for a role but not for a credential_process
	hang, fail  atomic.Bool
	requests    atomic.Int32
	log         strings.Builder
	credentials *keySource
}

// newAgent returns an agent that has issued its first keys.
func newAgent(t *testing.T, early bool) *agent {
	a := &agent{t: t, early: early}
	a.credentials = &keySource{
		load: func(context.Context) (aws.Config, error) {
			return aws.Config{Credentials: aws.NewCredentialsCache(a)}, nil
		},
		logger:   slog.New(slog.NewTextHandler(&a.log, nil)),
		provider: aws.NewCredentialsCache(a),
	}
	a.wantKey("key1", 0)
	return a
}

func (a *agent) UsesRefreshLifecycle() bool { return a.early }

func (a *agent) Retrieve(context.Context) (aws.Credentials, error) {
	id := fmt.Sprint("key", a.requests.Add(1))
	if a.hang.Swap(false) {
		<-a.t.Context().Done()
	}
	if a.fail.Load() {
		return aws.Credentials{}, errors.New("the role is gone")
	}
	return aws.Credentials{AccessKeyID: id, SecretAccessKey: "s", CanExpire: true, Expires: time.Now().Add(time.Hour)}, nil
}

// wantKey checks which key a request gets, and after how much virtual time.
func (a *agent) wantKey(id string, wait time.Duration) {
	a.t.Helper()
	began := time.Now()
	keys, err := a.credentials.Retrieve(a.t.Context())
	if keys.AccessKeyID != id || time.Since(began) != wait {
		a.t.Fatalf("Retrieve() = %q, %v after %s, want %q after %s", keys.AccessKeyID, err, time.Since(began), id, wait)
	}
}

func (a *agent) wantOneWarning(cause string) {
	a.t.Helper()
	synctest.Wait()
	if strings.Count(a.log.String(), cause) != 1 {
		a.t.Errorf("the log is %q, want one warning with %q", a.log.String(), cause)
	}
}

func TestValidKeysAreUsedWhileARenewalHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t, true)
		time.Sleep(50 * time.Minute)
		a.hang.Store(true)
		a.wantKey("key1", 5*time.Second)
		a.wantKey("key1", 0)
		time.Sleep(55*time.Second + renewalPause)
		a.wantOneWarning("did not respond")

		a.fail.Store(true) // The reloaded provider has no old keys to return.
		a.wantKey("key1", 0)
		a.fail.Store(false)
		a.wantKey("key1", 0)
		time.Sleep(renewalPause)
		a.wantKey("key4", 0)
	})
}

func TestHungRenewalOfExpiredKeysIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t, false)
		time.Sleep(2 * time.Hour)
		a.hang.Store(true)
		began := time.Now()
		impatient, cancel := context.WithTimeout(t.Context(), 40*time.Second)
		defer cancel()
		if _, err := a.credentials.Retrieve(impatient); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Retrieve() with a deadline = %v, want %v", err, context.DeadlineExceeded)
		}
		if _, err := a.credentials.Retrieve(t.Context()); !errors.Is(err, store.ErrDenied) || time.Since(began) != time.Minute {
			t.Fatalf("Retrieve() = %v, %s after the renewal began, want %v after a minute", err, time.Since(began), store.ErrDenied)
		}
		a.wantKey("key3", 0)
	})
}

func TestRefusedRenewalIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t, true)
		time.Sleep(50 * time.Minute)
		a.fail.Store(true)
		a.wantKey("key1", 0)
		a.wantOneWarning("the role is gone")
		a.credentials.reload(t.Context())
		a.wantOneWarning("the role is gone")
	})
}

func TestHungReloadIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t, false)
		a.hang.Store(true)
		if a.credentials.reload(t.Context()) {
			t.Fatal("reload() reports new keys although the agent hangs")
		}
		a.credentials.reload(t.Context())
		a.wantKey("key3", 0)
	})
}

func TestAbandonedRenewalDoesNotAffectReloadedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t, true)
		time.Sleep(50 * time.Minute)
		a.hang.Store(true)
		a.wantKey("key1", renewalWait)
		a.credentials.reload(t.Context())
		time.Sleep(2 * renewalLimit)
		a.wantKey("key3", 0)
	})
}
