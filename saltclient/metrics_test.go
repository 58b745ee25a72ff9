package saltclient

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// The metrics count each master's requests and waiting calls. A master that was removed has no metrics.
func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := &stubMaster{name: "a", keys: []string{"m1"}}, &stubMaster{name: "b", err: ErrUnreachable}
		var masters atomic.Pointer[[]Master]
		masters.Store(&[]Master{a, b})
		reg := prometheus.NewPedanticRegistry()
		m := newStubMasters(Limits{InFlight: 1})
		m.opts.Masters, m.opts.Registerer = func() []Master { return slices.Clone(*masters.Load()) }, reg
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := m.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if err := m.Publish(t.Context(), newLaunch(1, "m1"), webJob, time.Minute); err != nil {
			t.Fatal(err)
		}
		a.mu.Lock()
		a.latency = 2 * time.Second
		a.mu.Unlock()
		for range 3 { // the publishes run one at a time
			wg.Go(func() { _ = m.Publish(t.Context(), newLaunch(2, "m1"), webJob, time.Minute) })
		}
		time.Sleep(3 * time.Second)
		target := TargetExpression{Text: []string{"m1"}}
		size := (&Publication{Target: target, Kwargs: map[string]any{"cmd": "true"}}).size()
		want := strings.Split(strings.TrimSpace(`
saltpeter_saltclient_asks_total{master="a",outcome="failed"} 0
saltpeter_saltclient_asks_total{master="a",outcome="ok"} 0
saltpeter_saltclient_in_flight{kind="ask",master="a"} 0
saltpeter_saltclient_in_flight{kind="publish",master="a"} 1
saltpeter_saltclient_master_working{master="a"} 1
saltpeter_saltclient_publish_bytes_total{master="a"} `+fmt.Sprint(2*size)+`
saltpeter_saltclient_publishes_total{master="a",outcome="failed"} 0
saltpeter_saltclient_publishes_total{master="a",outcome="ok"} 2
saltpeter_saltclient_waited_seconds_total{master="a"} 2
saltpeter_saltclient_waiting{master="a"} 1
`), "\n")
		if got := metricLines(t, reg, `master="a"`); !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if got := metricLines(t, reg, `master_working{master="b"} 0`); len(got) != 1 {
			t.Errorf("metrics of the failing master = %q, want master_working 0", metricLines(t, reg, `master="b"`))
		}
		masters.Store(&[]Master{a})
		if got := metricLines(t, reg, `master="b"`); len(got) != 0 {
			t.Errorf("metrics of the removed master = %v, want none", got)
		}
		time.Sleep(10 * time.Second)
		cancel()
		wg.Wait()
		if got := metricLines(t, reg, ""); len(got) != 0 {
			t.Errorf("metrics after shutdown = %v, want none", got)
		}
	})
}

// metricLines returns the lines of /metrics that contain text.
func metricLines(t *testing.T, reg prometheus.Gatherer, text string) (lines []string) {
	t.Helper()
	rec := httptest.NewRecorder()
	promhttp.HandlerFor(reg, promhttp.HandlerOpts{ErrorHandling: promhttp.HTTPErrorOnError}).ServeHTTP(rec,
		httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
	if rec.Code != http.StatusOK {
		t.Fatal(rec.Body)
	}
	for line := range strings.Lines(rec.Body.String()) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") && strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}
