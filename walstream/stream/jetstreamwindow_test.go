package stream

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// forEachOrdering runs a test with servers and a stream configuration for chains, and again for batches.
func forEachOrdering(t *testing.T, test func(*testing.T, []*server.Server, jetstream.StreamConfig)) {
	t.Run("chained", func(t *testing.T) {
		test(t, jetStreamServers(t, 1, server.Options{}), jetstream.StreamConfig{AllowBatchPublish: true})
	})
	t.Run("batched", func(t *testing.T) {
		testenv.Extended(t, "is slow")
		test(t, jetStreamServers(t, 3, server.Options{}), jetstream.StreamConfig{Replicas: 3, AllowBatchPublish: true})
	})
}

func TestWindowEndsAtARejectedMessage(t *testing.T) {
	const warm = 30
	type config = jetstream.StreamConfig
	forEachOrdering(t, func(t *testing.T, servers []*server.Server, base config) {
		for name, tt := range map[string]struct {
			limit    func(*config)
			rejected int // index of the one large message, which has a subject of its own
		}{
			"message size":          {func(c *config) { c.MaxMsgSize = 5000 }, warm + 10},
			"size of the first":     {func(c *config) { c.MaxMsgSize = 5000 }, warm},
			"size of the last":      {func(c *config) { c.MaxMsgSize = 5000 }, 2*warm - 1},
			"full stream":           {func(c *config) { c.MaxBytes, c.Discard = 20000, jetstream.DiscardNew }, warm + 10},
			"no stream for subject": {func(c *config) { c.Subjects = []string{"shop.a.*"} }, warm + 10},
			"full subject": {func(c *config) {
				c.MaxMsgsPerSubject, c.Discard, c.DiscardNewPerSubject = warm-10, jetstream.DiscardNew, true
			}, warm + 10},
		} {
			t.Run(name, func(t *testing.T) {
				stream, sink := newTestStream(t, servers[0].ClientURL(), base), newTestSink(t, servers[0].ClientURL())
				defer func() { testenv.Must(t, stream.js.DeleteStream(t.Context(), "shop")) }()
				messages := messageSeries("a", 2*warm)
				for i := range warm - 10 {
					messages[i].Subject = "shop.large"
				}
				messages[tt.rejected].Subject, messages[tt.rejected].Data = "shop.large", make([]byte, 30000)
				sink.warmUp(messages[:warm])
				stream.update(tt.limit)

				rest := messages[warm:]
				testenv.Eventually(t, "an error for the large message", func() bool {
					var err error
					rest, err = sink.step(rest)
					return err != nil && len(rest) <= len(messages)-tt.rejected
				})
				stream.expect("a", messages[:tt.rejected])
				stream.update(func(c *config) { *c = base; c.Name, c.Subjects = "shop", []string{"shop.>"} })
				sink.publishAll(rest, nil)
				stream.expect("a", messages)
			})
		}
	})
}

func TestWindowEndsAtASubjectThatMovedToAnotherStream(t *testing.T) {
	forEachOrdering(t, func(t *testing.T, servers []*server.Server, config jetstream.StreamConfig) {
		stream, sink := newTestStream(t, servers[0].ClientURL(), config), newTestSink(t, servers[0].ClientURL())
		messages := messageSeries("a", 60)
		sink.warmUp(messages[:30])
		stream.update(func(c *jetstream.StreamConfig) { c.Subjects = []string{"shop.a.t0", "shop.a.t1"} })
		config.Name, config.Subjects = "other", []string{"shop.a.t2"}
		other := newTestStream(t, servers[0].ClientURL(), config)

		sink.KeepWindow(t.Context(), messages[30:])
		if got := stream.ids("a"); len(got) > 32 {
			t.Fatalf("the stream has %v, beyond the first message on the moved subject", got)
		}
		sink.publishAll(messages[30:], nil)
		moved := func(m KeptMessage) bool { return m.Subject == "shop.a.t2" }
		other.expect("a", slices.DeleteFunc(slices.Clone(messages[30:]), func(m KeptMessage) bool { return !moved(m) }))
		stream.expect("a", slices.Concat(messages[:30], slices.DeleteFunc(slices.Clone(messages[30:]), moved)))
	})
}

// A window can fill the socket's buffer, and the blocked write then suspends the client's pings.
func TestWindowClosesAConnectionThatStopsReading(t *testing.T) {
	s := jetStreamServers(t, 1, server.Options{})[0]
	newTestStream(t, s.ClientURL(), jetstream.StreamConfig{AllowBatchPublish: true})
	link := newLossyLink(t, s, testenv.Seed(t))
	sink, messages := newTestSink(t, link.url), messageSeries("a", 60)
	sink.warmUp(messages)
	large := make([]byte, 900<<10)
	for i := range messages {
		messages[i].Data = large
	}
	link.mu.Lock() // stops the forwarding
	defer link.mu.Unlock()
	done := make(chan int, 1)
	go func() { done <- sink.KeepWindow(t.Context(), messages) }()
	select {
	case <-done:
	case <-time.After(nats.DefaultFlusherTimeout / 2):
		t.Fatal("the write is still blocked")
	}
	if !sink.current().js.Conn().IsClosed() {
		t.Error("the connection is still open")
	}
}

func usersWith(p *server.Permissions) server.Options {
	return server.Options{Users: []*server.User{{Username: "sink", Password: "p", Permissions: p}, {Username: "admin", Password: "p"}}}
}

func TestWindowEndsAtADeniedSubject(t *testing.T) {
	s := jetStreamServers(t, 1, usersWith(nil))[0]
	stream := newTestStream(t, urlWithUser(s, "admin", "p"), jetstream.StreamConfig{AllowBatchPublish: true})
	sink, messages := newTestSink(t, urlWithUser(s, "sink", "p")), messageSeries("a", 60)
	sink.warmUp(messages[:30])
	denied := usersWith(&server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"shop.a.t2"}}})
	denied.JetStream, denied.StoreDir, denied.ServerName = true, s.JetStreamConfig().StoreDir, s.Name()
	denied.StoreDir = denied.StoreDir[:len(denied.StoreDir)-len("/jetstream")]
	reload(t, s, denied)

	rest := messages[30:]
	testenv.Eventually(t, "an error", func() bool {
		var err error
		rest, err = sink.step(rest)
		return err != nil && len(rest) <= 28
	})
	stream.expect("a", messages[:32])
}

func TestNarrowPermissionsSendOneAtATime(t *testing.T) {
	for name, p := range map[string]*server.Permissions{
		"no stream info": {Publish: &server.SubjectPermission{Allow: []string{"shop.>"}}},
		"short inboxes":  {Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX.*.*"}}},
	} {
		t.Run(name, func(t *testing.T) {
			s := jetStreamServers(t, 1, usersWith(p))[0]
			stream := newTestStream(t, urlWithUser(s, "admin", "p"), jetstream.StreamConfig{AllowBatchPublish: true})
			sink, messages := newTestSink(t, urlWithUser(s, "sink", "p")), messageSeries("a", 200)
			sink.timeout = jetStreamTimeout
			for rest := messages; len(rest) > 0; {
				var err error
				rest, err = sink.step(rest)
				testenv.Must(t, err)
			}
			stream.expect("a", messages)
		})
	}
}

// The header of a chain would make other streams reject the messages.
func TestDefaultStreamGetsNoConditions(t *testing.T) {
	url := jetStreamServers(t, 1, server.Options{})[0].ClientURL()
	stream, sink, messages := newTestStream(t, url, jetstream.StreamConfig{}), newTestSink(t, url), messageSeries("a", 200)
	sink.publishAll(messages, nil)
	stream.expect("a", messages)
	if sink.windowed > 0 {
		t.Errorf("%d messages were sent in windows", sink.windowed)
	}
	if got := sink.UsefulBacklog(); got != minBacklog {
		t.Errorf("the sink collects %d messages, although they go one at a time", got)
	}
}

func TestOrderingOf(t *testing.T) {
	type config = jetstream.StreamConfig
	for name, tt := range map[string]struct {
		config  config
		cluster string
		want    ordering
	}{
		"standalone":             {config{Replicas: 1}, "", oneAtATime},
		"standalone for batches": {config{Replicas: 1, AllowBatchPublish: true}, "", chained},
		"republished":            {config{Replicas: 1, AllowBatchPublish: true, RePublish: &jetstream.RePublish{}}, "", oneAtATime},
		"one replica in cluster": {config{Replicas: 1, AllowBatchPublish: true}, "c", oneAtATime},
		"replicated":             {config{Replicas: 3}, "c", oneAtATime},
		"replicated for batches": {config{Replicas: 3, AllowBatchPublish: true}, "c", batched},
	} {
		if got := orderingOf(&jetstream.StreamInfo{Config: tt.config, Cluster: &jetstream.ClusterInfo{Name: tt.cluster}}); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

// Two databases share a lossy connection, another publisher shares their stream, and a replicated stream changes its
// leader. Each database fails over once, so that another connection resends some messages.
func TestWindowsKeepOrderDespiteFaults(t *testing.T) {
	forEachOrdering(t, func(t *testing.T, servers []*server.Server, config jetstream.StreamConfig) {
		if config.Replicas > 1 {
			testenv.Extended(t, "it waits for lost replies and for elections")
		}
		link := newLossyLink(t, servers[0], testenv.Seed(t))
		stream := newTestStream(t, servers[0].ClientURL(), config)
		disturbing, stop := context.WithCancel(t.Context())
		var others, databases sync.WaitGroup
		others.Go(func() {
			for disturbing.Err() == nil {
				_ = stream.js.Conn().Publish("shop.other", nil)
				time.Sleep(5 * time.Millisecond)
			}
		})
		const count = 600
		first, second := newTestSink(t, link.url), newTestSink(t, link.url)
		windowed := make([]int, 2)
		for i := range windowed {
			databases.Go(func() {
				before, after, steps := *first, *second, 0
				messages := messageSeries(fmt.Sprint("db", i, "-"), count)
				before.publishAll(messages[:count/2], func() {
					if steps++; steps == 12 && config.Replicas > 1 {
						_ = stream.js.Conn().PublishRequest("$JS.API.STREAM.LEADER.STEPDOWN.shop", "ignored", nil)
					}
				})
				after.publishAll(messages[count/4:], nil)
				windowed[i] = before.windowed + after.windowed
			})
		}
		databases.Wait()
		stop()
		others.Wait()
		for i := range windowed {
			series := fmt.Sprint("db", i, "-")
			stream.expect(series, messageSeries(series, count))
		}
		t.Logf("acknowledged in windows: %v", windowed)
	})
}

func TestResentMessagesTravelInWindows(t *testing.T) {
	forEachOrdering(t, func(t *testing.T, servers []*server.Server, config jetstream.StreamConfig) {
		stream, sink := newTestStream(t, servers[0].ClientURL(), config), newTestSink(t, servers[0].ClientURL())
		sink.timeout = jetStreamTimeout
		messages := messageSeries("a", 60)
		sink.warmUp(messages[:40]) // ends with a window of duplicates only
		if stored := sink.KeepWindow(t.Context(), messages[20:]); stored != 40 {
			t.Errorf("%d of 20 duplicates and 20 new messages were acknowledged", stored)
		}
		stream.expect("a", messages)
	})
}

func TestMessagesResentAfterTheDuplicateWindowKeepTheirOrder(t *testing.T) {
	forEachOrdering(t, func(t *testing.T, servers []*server.Server, config jetstream.StreamConfig) {
		config.Duplicates = 100 * time.Millisecond
		stream, sink := newTestStream(t, servers[0].ClientURL(), config), newTestSink(t, servers[0].ClientURL())
		messages := messageSeries("a", 100)
		testenv.Eventually(t, "a message that is stored twice", func() bool {
			sink.publishAll(messages[:50], nil)
			return len(stream.ids("a")) > 50
		})
		sink.publishAll(messages[25:], nil)
		var firsts []string
		for _, id := range stream.ids("a") {
			if !slices.Contains(firsts, id) {
				firsts = append(firsts, id)
			}
		}
		if !slices.Equal(firsts, idsOf(messages)) {
			t.Errorf("without duplicates, the stream has %v", firsts)
		}
	})
}

// However often another publisher breaks the chain, a window wastes at most about twice what the previous one stored.
func TestWindowShrinksToWhatWasStored(t *testing.T) {
	d, s := newStreamDirectory(nil), &knownStream{window: MaxWindow}
	for _, step := range []struct{ sent, stored, want int }{{500, 3, 3}, {3, 3, 6}, {4, 4, 6}, {6, 1, 1}} {
		if d.record(s, step.sent, step.stored); s.window != step.want {
			t.Errorf("%+v: the window is %d", step, s.window)
		}
	}
}
