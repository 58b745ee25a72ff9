package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// returnsMaster is a stub master with a fixed set of returns.
type returnsMaster struct {
	stubMaster
	returns []Return
}

func (master *returnsMaster) Returns(
	_ context.Context, _ model.LaunchID, minions []string, _ int,
) ([]Return, error) {
	return slices.DeleteFunc(slices.Clone(master.returns), func(r Return) bool {
		return !slices.Contains(minions, r.Minion)
	}), nil
}

// Returns that don't fit into one frame of the cluster connection arrive in several pages.
func TestRemoteReturnsPaging(t *testing.T) {
	master := &returnsMaster{}
	var all []string
	for i := range 300 {
		r := Return{Minion: fmt.Sprintf("m%03d", i), Code: i, Stdout: strings.Repeat("é", i*10), Stderr: "e"}
		switch i {
		case 7:
			r.Stdout, r.Stderr = strings.Repeat("ö", 700<<10), strings.Repeat("x", 200<<10)
		case 200:
			// This return fills one page exactly.
			r.SaltError = strings.Repeat("y", returnsPageBytes-returnOverheadBytes-len(r.Minion)-r.outputSize())
		}
		master.returns, all = append(master.returns, r), append(all, r.Minion)
	}
	requests := 0
	linkErr := errors.New("link lost")
	r := &RemoteMaster{Node: "n2", RoundTrip: func(ctx context.Context, request []byte) ([]byte, error) {
		requests++
		if requests == 5 && linkErr != nil {
			return nil, linkErr
		}
		b, err := ServeRemote(ctx, master, 1, request)
		if len(b) > 1<<20 {
			t.Errorf("response has %d bytes, want at most 1 MiB", len(b))
		}
		return b, err
	}}
	got, err := r.Returns(t.Context(), 1, all, 1<<20)
	if err == nil || len(got) < 8 || !slices.Equal(got, master.returns[:len(got)]) {
		t.Errorf("link lost: got %d returns, %v, want at least 8 complete ones and an error", len(got), err)
	}
	linkErr = nil
	if got, err = r.Returns(t.Context(), 1, all, 1<<20); err != nil || !slices.Equal(got, master.returns) {
		t.Errorf("got %d of %d returns, %v, want all of them intact", len(got), len(all), err)
	}
	evicting := &RemoteMaster{Node: "n2", RoundTrip: func(ctx context.Context, request []byte) ([]byte, error) {
		defer func() {
			master.returns = slices.DeleteFunc(slices.Clone(master.returns),
				func(r Return) bool { return r.Minion == "m007" })
		}()
		return ServeRemote(ctx, master, 1, request)
	}}
	if got, err = evicting.Returns(t.Context(), 1, all, 1<<20); err != nil || !slices.Equal(got, master.returns) {
		t.Errorf("return evicted between pages: got %d returns, %v, want it omitted entirely", len(got), err)
	}
}

// If paging takes longer than slowMasterResultsWait, FetchResults keeps the complete returns so far, and the next call
// fetches more.
func TestReturnedOverSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master, launch := &returnsMaster{}, newLaunch(1)
		for i := range 30 {
			r := Return{Minion: fmt.Sprintf("m%02d", i), Stdout: strings.Repeat("x", 300<<10)}
			master.returns, launch.Machines = append(master.returns, r), append(launch.Machines, r.Minion)
		}
		slow := &RemoteMaster{Node: "n2", RoundTrip: func(ctx context.Context, request []byte) ([]byte, error) {
			if !sleep.For(ctx, 100*time.Millisecond) {
				return nil, ctx.Err()
			}
			return ServeRemote(ctx, master, 1, request)
		}}
		m := newStubMasters(Limits{})
		m.opts.Masters = func() []Master { return []Master{&stubMaster{name: "a"}, slow} }
		polls := 0
		for ; len(launch.Machines) > 0; polls++ {
			got, err := m.FetchResults(t.Context(), launch, &model.Job{OutputLimit: 1 << 20})
			if err != nil || len(got) == 0 {
				t.Fatalf("poll %d: got %d returns, %v, want at least one", polls, len(got), err)
			}
			launch.Machines = launch.Machines[len(got):]
		}
		if polls < 2 {
			t.Errorf("took %d polls, want at least 2", polls)
		}
	})
}
