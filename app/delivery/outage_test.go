package delivery

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	noLeaderText    = "Node n has had no leader since 00:00 UTC. The other nodes may be working"
	leaderAgainText = "Node n has a leader again"
)

// outageRig is a node whose cluster alerts go to the webhooks "chat" and "ops", and to the Alertmanager "am".
type outageRig struct {
	t          *testing.T
	store      *apptest.Store
	file       string
	hasLeader  atomic.Bool
	isChatDown atomic.Bool

	mu       sync.Mutex
	received map[string][]string // request bodies, by channel
}

func newOutageRig(t *testing.T) *outageRig {
	r := &outageRig{
		t: t, store: apptest.NewStore(t, nil), file: filepath.Join(t.TempDir(), "outage.json"),
		received: map[string][]string{},
	}
	settings := model.DefaultSettings()
	settings.Notify = []string{"am", "chat", "ops"}
	settings.Channels = []model.Channel{
		{Name: "am", Kind: model.ChannelAlertmanager, URLs: []string{"http://am"}},
		{Name: "chat", Kind: model.ChannelWebhook, URLs: []string{"http://chat"}},
		{Name: "dba", Kind: model.ChannelWebhook, URLs: []string{"http://dba"}},
		{Name: "ops", Kind: model.ChannelWebhook, URLs: []string{"http://ops"}},
	}
	activateSettings(t, r.store, &settings)

	// Real sockets would stop the test's clock.
	original := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = original })
	http.DefaultTransport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go r.serve(server)
		return client, nil
	}}
	return r
}

func activateSettings(t *testing.T, store *apptest.Store, settings *model.Settings) {
	encoded, err := json.Marshal(settings)
	if err != nil {
		t.Fatal(err)
	}
	store.MustApply(fsm.NewestRules())
	store.MustApply(&fsm.ApplyConfig{ID: "1", Last: true, Settings: encoded})
}

func (r *outageRig) serve(conn net.Conn) {
	defer conn.Close()
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	body, _ := io.ReadAll(req.Body)

	status := http.StatusServiceUnavailable
	if req.Method == http.MethodPost && (req.Host != "chat" || !r.isChatDown.Load()) {
		status = http.StatusOK
		r.mu.Lock()
		r.received[req.Host] = append(r.received[req.Host], string(body))
		r.mu.Unlock()
	}
	fmt.Fprintf(conn, "HTTP/1.1 %d x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", status)
}

func (r *outageRig) start(isMember bool) (stop func()) {
	reporter := &OutageReporter{
		Forwarder: newPollingForwarder(r.store), IsMember: isMember, HasLeader: r.hasLeader.Load, StateFile: r.file,
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = reporter.Run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// pass lets time pass, with or without a leader.
func (r *outageRig) pass(d time.Duration, hasLeader bool) {
	r.hasLeader.Store(hasLeader)
	time.Sleep(d)
	synctest.Wait()
}

// assertReceived checks that the channel has received one request for each text, and that the request contains it.
func (r *outageRig) assertReceived(channel string, texts ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	got := r.received[channel]
	if len(got) != len(texts) {
		r.t.Fatalf("%s received %q, want %q", channel, got, texts)
	}
	for i, text := range texts {
		if !strings.Contains(got[i], text) {
			r.t.Errorf("%s received %s, want %s", channel, got[i], text)
		}
	}
}

func TestOutageIsReportedOnceWithItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		defer r.start(true)()

		r.pass(170*time.Second, false)
		r.pass(time.Hour, true)

		const labels = `{"alertname":"SaltpeterNodeHasNoLeader","name":"n"}`
		r.assertReceived("ops", noLeaderText, leaderAgainText)
		r.assertReceived("am", labels, labels, labels, `"endsAt":"2000-01-01T00:02:51Z"`)
		r.assertReceived("dba")
	})
}

func TestShortOutagesAreNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		defer r.start(true)()

		for range 3 {
			r.pass(55*time.Second, false)
			r.pass(2*time.Second, true)
		}

		r.assertReceived("ops")
	})
}

func TestNodeOutsideClusterReportsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		defer r.start(false)()

		r.pass(time.Hour, false)

		r.assertReceived("ops")
	})
}

func TestOutageReportIsRetriedWithoutDelayingOtherChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		defer r.start(true)()

		r.isChatDown.Store(true)
		r.pass(2*time.Minute, false)
		r.assertReceived("ops", noLeaderText)
		r.isChatDown.Store(false)
		r.pass(2*time.Minute, false)

		r.assertReceived("chat", noLeaderText)
	})
}

func TestUndeliveredOutageSharesMessageWithItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		defer r.start(true)()

		r.isChatDown.Store(true)
		r.pass(2*time.Minute, false)
		r.pass(2*time.Minute, true)
		r.isChatDown.Store(false)
		r.pass(2*time.Minute, true)

		r.assertReceived("chat", noLeaderText)
		r.assertReceived("chat", `"state":"ok","title":"`+leaderAgainText)
	})
}

func TestNextOutageCancelsUndeliveredEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		defer r.start(true)()

		r.pass(2*time.Minute, false)
		r.isChatDown.Store(true)
		r.pass(time.Minute, true)
		r.pass(2*time.Minute, false)
		r.isChatDown.Store(false)
		r.pass(2*time.Minute, false)

		r.assertReceived("chat", noLeaderText, `"state":"problem"`)
		r.assertReceived("ops", noLeaderText, leaderAgainText, `"state":"problem"`)
	})
}

func TestOutageOutlastsRestart(t *testing.T) {
	tests := []struct {
		name     string
		isMember bool
		wantEnd  string
	}{
		{"member", true, leaderAgainText + ", after 4m"},
		{"removed node", false, "Node n, which had no leader, is no longer a member"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newOutageRig(t)
				stop := r.start(true)
				r.pass(2*time.Minute, false)
				stop()
				r.store = apptest.NewStoreWithRules(t, fsm.BaseCode) // the log has not been replayed yet

				stop = r.start(test.isMember)
				r.pass(2*time.Minute, false)
				r.pass(time.Minute, true)
				stop()
				defer r.start(test.isMember)()
				r.pass(time.Minute, true)

				r.assertReceived("ops", noLeaderText, test.wantEnd)
			})
		})
	}
}
