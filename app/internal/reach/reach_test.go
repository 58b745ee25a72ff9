package reach

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/wire"
)

// newRecorder returns a recorder for nodes whose IDs and URLs are single letters.
func newRecorder(t *testing.T, members, down string) *Recorder {
	t.Helper()
	store := apptest.NewStore(t, nil)
	urls := strings.Split(members, "")
	for _, id := range urls {
		store.MustApply(&fsm.SetNode{Node: fsm.NodeRecord{ID: id, Name: id, Gateway: id}})
	}
	return &Recorder{
		State:         store.Store,
		URLs:          func() []string { return urls },
		HasStableLink: func(id string) bool { return !strings.Contains(down, id) },
		Propose:       func(_ context.Context, cmd fsm.Command) { store.MustApply(cmd) },
	}
}

func dialResults(reached, failed string) (dialed []wire.DialCheckResult) {
	for result, urls := range map[string]string{wire.DialOK: reached, wire.DialTimeout: failed} {
		for _, url := range urls {
			dialed = append(dialed, wire.DialCheckResult{URL: string(url) + wire.Path, Result: result})
		}
	}
	return dialed
}

func TestRecord(t *testing.T) {
	tests := []struct{ name, members, down, before, reached, failed, want string }{
		{name: "one node blocked", members: "abc", reached: "ab", failed: "c"},
		{name: "one node dialed twice", members: "abc", reached: "ab", failed: "cc"},
		{name: "two nodes blocked", members: "abc", reached: "a", failed: "cb", want: "bc"},
		{name: "no new connections", members: "abc", failed: "abc", want: "abc"},
		{name: "load balancer", members: "abc", reached: "x", failed: "abc"},
		{name: "second name of the only node", members: "abc", reached: "xa", failed: "bc", want: "bc"},
		{name: "former members", members: "abc", reached: "ab", failed: "cxy"},
		{name: "one blocked and one down", members: "abc", down: "b", reached: "a", failed: "bc"},
		{name: "blocked node goes down", members: "abc", down: "b", before: "bc", failed: "bc", want: "bc"},
		{name: "still blocked", members: "abc", before: "bc", reached: "a", failed: "cb", want: "bc"},
		{name: "repaired", members: "abc", before: "bc", reached: "ab", failed: "c"},
		{name: "machine is gone", members: "abc", before: "bc"},
		{name: "two of five blocked", members: "abcde", reached: "abc", failed: "de"},
		{name: "three blocked and one down", members: "abcde", down: "b", reached: "a", failed: "bcde", want: "cde"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := newRecorder(t, test.members, test.down)
			r.Propose(t.Context(), &fsm.SetUnreachedGateways{Machine: "m", URLs: strings.Split(test.before, "")})
			index := r.State.AppliedIndex()

			r.Record(t.Context(), "m", dialResults(test.reached, test.failed))

			if got := strings.Join(r.State.View().UnreachedGateways()["m"], ""); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
			if test.want == test.before && r.State.AppliedIndex() != index {
				t.Error("an unchanged result was written to the log")
			}
		})
	}
}

func TestRecordLimitsWritesOfBlockedFleet(t *testing.T) {
	r := newRecorder(t, "abc", "")
	index := r.State.AppliedIndex()

	for i := range 1000 {
		r.Record(t.Context(), strconv.Itoa(i), dialResults("a", "bc"))
	}

	if got := r.State.AppliedIndex() - index; got != fsm.MaxMachinesWithUnreachedGateways {
		t.Errorf("wrote %d entries, want %d", got, fsm.MaxMachinesWithUnreachedGateways)
	}
}
