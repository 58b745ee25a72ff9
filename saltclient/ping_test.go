package saltclient

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Eight machines that are down, as many as there are publish slots, are pinged for 15 s each. Launches and other pings
// must not wait for them.
func TestPingOfDownMachinesDoesNotBlockOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := []string{"m1", "d1", "d2", "d3", "d4", "d5", "d6", "d7", "d8"}
		m := newStubMasters(Limits{}, &stubMaster{name: "a", keys: all, connected: all[:1]})
		var wg sync.WaitGroup
		for _, down := range all[1:] {
			wg.Go(func() {
				up, err := pingAndWait(timeoutContext(t, 15*time.Second), m, []string{down})
				if err != nil || len(up) > 0 {
					t.Errorf("Ping(%s) = %v, %v, want it down", down, up, err)
				}
			})
		}
		synctest.Wait()
		start := time.Now()
		if err := m.Publish(t.Context(), newLaunch(1, "m1"), webJob, time.Minute); err != nil {
			t.Error(err)
		}
		if up, err := pingAndWait(timeoutContext(t, 15*time.Second), m, []string{"m1"}); err != nil || len(up) != 1 {
			t.Errorf("Ping(m1) = %v, %v, want it up", up, err)
		}
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Errorf("both calls took %s, want at most 1s", elapsed)
		}
		wg.Wait()
	})
}

// If the ping was never sent, PingMachines must fail instead of reporting the machines as down.
func TestPingFailsIfMasterHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStubMasters(Limits{}, &stubMaster{name: "a", keys: []string{"m1"}, hangs: true})
		if up, err := pingAndWait(timeoutContext(t, 15*time.Second), m, []string{"m1"}); err == nil {
			t.Errorf("Ping = %v, nil, want an error when the master hangs", up)
		}
	})
}

func TestPingFailsIfRemoteNodeHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStubMasters(Limits{})
		m.opts.Masters = func() []Master {
			return []Master{&RemoteMaster{Node: "n2", RoundTrip: func(ctx context.Context, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}}}
		}
		if up, err := pingAndWait(timeoutContext(t, 15*time.Second), m, []string{"m1"}); err == nil {
			t.Errorf("Ping = %v, nil, want an error when the remote node hangs", up)
		}
	})
}

// Repeated polls for ping replies must not use up all of the endpoint's runner slots.
func TestAPIPingLeavesRunnersFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSaltAPI(t)
		a := s.newClient(APIOptions{})
		polling := make(chan string, maxConcurrentRunners)
		for i := range maxConcurrentRunners {
			s.queueResponses("jobs.list_job", func(w http.ResponseWriter, r *http.Request) {
				polling <- fmt.Sprint(i)
				hangForever(w, r)
			})
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		for range 2 * maxConcurrentRunners {
			wg.Go(func() { _ = a.Ping(ctx, Ping{Minions: []string{"a"}}, func(string) {}) })
		}
		for range maxConcurrentPingPolls {
			<-polling
		}
		if got, err := a.Resolve(timeoutContext(t, 5*time.Second), listExpr("a")); err != nil || len(got.Minions) != 1 {
			t.Errorf("Resolve during pings = %v, %v, want one minion", got, err)
		}
	})
}

// pingAndWait returns the machines that reply to [Masters.PingMachines], sorted by name.
func pingAndWait(ctx context.Context, m *Masters, machines []string) (up []string, err error) {
	var mu sync.Mutex
	err = m.PingMachines(ctx, machines, func(machine string) {
		mu.Lock()
		defer mu.Unlock()
		up = append(up, machine)
	})
	slices.Sort(up)
	return up, err
}
