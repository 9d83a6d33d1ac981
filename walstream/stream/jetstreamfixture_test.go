package stream

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// jetStreamServers starts one server, or a cluster of several. The options may set users.
func jetStreamServers(t *testing.T, n int, o server.Options) (all []*server.Server) {
	t.Helper()
	o.JetStream = true
	for i := range n {
		o.StoreDir, o.ServerName = t.TempDir(), fmt.Sprint("nats", i)
		if n > 1 {
			o.Cluster = server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: -1, NoAdvertise: true}
			// A clustered server needs a route. The first one's leads to a listener that never responds.
			address := silentAddress(t)
			if i > 0 {
				address = all[0].ClusterAddr().String()
			}
			o.Routes = []*url.URL{{Scheme: "nats", Host: address}}
		}
		all = append(all, natsWith(t, o))
	}
	if n > 1 {
		testenv.Eventually(t, "a cluster of all servers", func() bool {
			return slices.ContainsFunc(all, func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == n })
		})
	}
	return all
}

func silentAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// testStream is a stream on shop.>, with a client of its own.
type testStream struct {
	jetstream.Stream
	t  *testing.T
	js jetstream.JetStream
}

func newTestStream(t *testing.T, url string, config jetstream.StreamConfig) *testStream {
	t.Helper()
	nc, err := nats.Connect(url)
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	s := &testStream{t: t}
	s.js, err = jetstream.New(nc)
	testenv.Must(t, err)
	if config.Name == "" {
		config.Name, config.Subjects = "shop", []string{"shop.>"}
	}
	testenv.Succeeds(t, "a stream", func() (err error) {
		s.Stream, err = s.js.CreateStream(t.Context(), config)
		return err
	})
	return s
}

func (s *testStream) update(change func(*jetstream.StreamConfig)) {
	config := s.CachedInfo().Config
	change(&config)
	_, err := s.js.UpdateStream(s.t.Context(), config)
	testenv.Must(s.t, err)
}

// ids returns the IDs in the stream that start with prefix, in order.
func (s *testStream) ids(prefix string) (ids []string) {
	s.t.Helper()
	testenv.Succeeds(s.t, "the stream's messages", func() error {
		info, err := s.Info(s.t.Context())
		ids = nil
		for seq := uint64(1); err == nil && seq <= info.State.LastSeq; seq++ {
			var m *jetstream.RawStreamMsg
			if m, err = s.GetMsg(s.t.Context(), seq); err == nil && strings.HasPrefix(m.Header.Get(jetstream.MsgIDHeader), prefix) {
				ids = append(ids, m.Header.Get(jetstream.MsgIDHeader))
			}
		}
		return err
	})
	return ids
}

// expect checks that the stream holds exactly the given ones among the messages of a series, in order.
func (s *testStream) expect(series string, want []KeptMessage) {
	s.t.Helper()
	if got := s.ids(series); !slices.Equal(got, idsOf(want)) {
		s.t.Fatalf("the stream has %v, want the first %d in order", got, len(want))
	}
}

func idsOf(messages []KeptMessage) (ids []string) {
	for _, m := range messages {
		ids = append(ids, m.ID)
	}
	return ids
}

// messageSeries returns messages on three subjects, whose IDs start with name.
func messageSeries(name string, n int) (all []KeptMessage) {
	for i := range n {
		all = append(all, KeptMessage{Subject: fmt.Sprint("shop.", name, ".t", i%3), ID: fmt.Sprint(name, i), Data: []byte("{}")})
	}
	return all
}

// testSink publishes messages as a sink does.
type testSink struct {
	*JetStream
	t        *testing.T
	windowed int // number of messages that were acknowledged in windows
}

func newTestSink(t *testing.T, url string) *testSink {
	s := &testSink{JetStream: NewJetStream(t.Context(), url, Login{}), t: t}
	s.timeout = 300 * time.Millisecond
	return s
}

// step publishes at least one message, unless it fails, and returns the others.
func (s *testSink) step(messages []KeptMessage) ([]KeptMessage, error) {
	if len(messages) == 0 {
		s.t.Fatal("all messages were acknowledged")
	}
	if stored := s.KeepWindow(s.t.Context(), messages); stored > 0 {
		s.windowed += stored
		return messages[stored:], nil
	}
	m := messages[0]
	if err := s.Keep(s.t.Context(), m.Subject, m.ID, m.Header, m.Data); err != nil {
		return messages, err
	}
	return messages[1:], nil
}

// publishAll retries until all messages are acknowledged. It calls each, if it is set, after every step.
func (s *testSink) publishAll(messages []KeptMessage, each func()) {
	for progress := time.Now(); len(messages) > 0; {
		var err error
		if messages, err = s.step(messages); err == nil {
			progress = time.Now()
		} else if time.Since(progress) > testenv.Timeout {
			s.t.Errorf("no progress at %s: %v", messages[0].ID, err)
			return
		}
		if each != nil {
			each()
		}
	}
}

// warmUp resends a series' first messages until they all travel in one window.
func (s *testSink) warmUp(messages []KeptMessage) {
	s.t.Helper()
	testenv.Eventually(s.t, "a full window", func() bool {
		s.publishAll(messages, nil)
		return s.KeepWindow(s.t.Context(), messages) == len(messages)
	})
	if got := s.UsefulBacklog(); got != MaxWindow {
		s.t.Errorf("the sink collects only %d messages for a window", got)
	}
	s.windowed = 0
}

// lossyLink forwards NATS connections. It drops some messages and replies, as a broken route between servers does, and
// sometimes closes the connection instead.
type lossyLink struct {
	url string

	mu     sync.Mutex
	random *rand.Rand // guarded by mu
}

func newLossyLink(t *testing.T, to *server.Server, seed uint64) *lossyLink {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	l := &lossyLink{url: "nats://" + listener.Addr().String(), random: rand.New(rand.NewPCG(seed, 1))}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			upstream, err := net.Dial("tcp", to.Addr().String())
			if err != nil {
				client.Close()
				continue
			}
			go l.forward(client, upstream)
			go l.forward(upstream, client)
		}
	}()
	return l
}

// forward copies protocol frames until either connection closes.
func (l *lossyLink) forward(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	for in := bufio.NewReader(from); ; {
		frame, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		if words := strings.Fields(string(frame)); slices.Contains([]string{"HPUB", "PUB", "HMSG", "MSG"}, words[0]) {
			size, _ := strconv.Atoi(words[len(words)-1])
			payload := make([]byte, size+len("\r\n"))
			_, err := io.ReadFull(in, payload)
			frame = append(frame, payload...)
			l.mu.Lock()
			fate := l.random.IntN(600)
			l.mu.Unlock()
			if err != nil || fate == 0 {
				return
			}
			if fate < 4 && !strings.Contains(string(payload), "stream_info_response") {
				continue
			}
		}
		if _, err := to.Write(frame); err != nil {
			return
		}
	}
}
