//go:build system

package hosts

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// long says that these tests may take their time: SP_STEADY is set.
func long() bool { return os.Getenv("SP_STEADY") != "" }

// steadyFor is how long one leader has to last: some seconds, or what SP_STEADY says.
func steadyFor(t *testing.T) time.Duration {
	t.Helper()
	if !long() {
		return 4 * time.Second
	}
	seconds, err := strconv.Atoi(os.Getenv("SP_STEADY"))
	if err != nil {
		t.Fatal(err)
	}
	return time.Duration(seconds) * time.Second
}

// steady waits for a time in which the leader stays the same. A crowded host may cost the nodes one now and then; where links are too slow none
// lasts for more than two seconds.
func (f *fleet) steady(length time.Duration) {
	f.t.Helper()
	var last api.ClusterInfo
	since, changes := time.Now(), 0
	for deadline := since.Add(time.Minute + 3*length); time.Since(since) < length; time.Sleep(200 * time.Millisecond) {
		now, err := f.clusterOf(f.t.Context(), f.Nodes[0])
		if err != nil || now.Leader == "" || now.Term != last.Term {
			since, last = time.Now(), now
			changes++
		}
		if time.Now().After(deadline) {
			f.t.Fatalf("no leader lasts for %s: term %d, %d changes", length, last.Term, changes)
		}
	}
	f.t.Logf("%s leads for %s, after %d changes", last.Leader, length, changes-1)
}

// roundTrip sets that of all links, which lead from one place to another.
func (f *fleet) roundTrip(length time.Duration) {
	f.net.Delay(func(_, _ *Host) time.Duration { return length / 2 })
}

// TestSlowLinks: two sites and a witness run steadily with round trips of 100 ms. With 250 ms cluster health names the setting that makes them so.
func TestSlowLinks(t *testing.T) {
	f := newPlain(t)
	f.roundTrip(100 * time.Millisecond)
	f.start(f.Nodes...)
	f.init(f.Nodes[0], false)
	f.whole()
	f.steady(steadyFor(t))

	f.roundTrip(250 * time.Millisecond)
	setting := ""
	f.until("cluster health to name a setting", func(ctx context.Context) error {
		got, err := f.asks[f.Nodes[0]].Health(ctx)
		for _, c := range got.Value.Checks {
			if found := regexp.MustCompile(`raft_multiplier: (\d+)`).FindStringSubmatch(c.Hint); found != nil {
				setting = found[1]
				t.Logf("%s: %s", c.Text, c.Hint)
				return nil
			}
		}
		if err == nil {
			err = fmt.Errorf("%+v", got.Value.Checks)
		}
		return err
	})
	f.stop(syscall.SIGTERM, f.Nodes...)
	for _, n := range f.Nodes {
		n.Args = append(n.Args, "--raft-multiplier", setting)
	}
	f.start(f.Nodes...)
	f.whole()
	f.steady(steadyFor(t))
}
