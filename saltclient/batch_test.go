package saltclient

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/internal/model"
)

func newPendingLaunch(t *testing.T, idOffset int, job *model.Job, machines ...string) *pendingLaunch {
	t.Helper()
	launch := newTestLaunch(t)
	launch.ID += model.LaunchID(idOffset)
	p, err := newTestStarter().Publication(launch, job, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return &pendingLaunch{publication: *p, machines: machines, done: make(chan struct{})}
}

func TestSplitIntoBundles(t *testing.T) {
	job, other := &model.Job{WrapperPath: "/w"}, &model.Job{WrapperPath: "/other"}
	var launches []*pendingLaunch
	for n := range 2000 {
		launches = append(launches, newPendingLaunch(t, n, job, fmt.Sprintf("m%d", n%5)))
	}
	launches = append(launches, newPendingLaunch(t, 5000, other, "m1"))
	got := groupLaunchesIntoBundles(launches)
	count := 0
	for _, bundle := range got {
		count += len(bundle)
		if text := multiLaunchCommandTemplate(bundle); len(text) > maxBundleBytes+4096 {
			t.Errorf("the command has %d bytes, want at most maxBundleBytes+4096", len(text))
		}
		if slices.ContainsFunc(bundle, func(p *pendingLaunch) bool {
			return p.publication.payload.wrapperPath != bundle[0].publication.payload.wrapperPath
		}) {
			t.Error("a bundle mixes different wrapper paths")
		}
	}
	if count != len(launches) || len(got) < 3 || len(got) > 6 {
		t.Errorf("%d launches in %d bundles, want all launches in 3 to 6 bundles", count, len(got))
	}
}

// Each machine starts only its own wrappers, whatever characters its ID contains, and reports each launch that fails.
func TestBundleCommand(t *testing.T) {
	dir := t.TempDir()
	wrapper := filepath.Join(dir, "my wrapper")
	script := "#!/bin/sh\necho \"$@\" >> '" + dir + "/args'\ncase $3 in *002) echo 'no * room' >&2; exit 3;; esac\n"
	if err := os.WriteFile(wrapper, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	oddID := `wéb "1" 'x' {{ $HOME`
	plain := &model.Job{WrapperPath: wrapper}
	grain := &model.Job{WrapperPath: wrapper, TargetType: "grain", Targets: []string{"role:web"}}
	pillar := &model.Job{WrapperPath: wrapper, TargetType: "pillar", Targets: []string{"tier:x"}}
	launches := []*pendingLaunch{
		newPendingLaunch(t, 0, plain, oddID, "other"), newPendingLaunch(t, 1, plain, oddID),
		newPendingLaunch(t, 2, grain, oddID), newPendingLaunch(t, 3, pillar, oddID),
		newPendingLaunch(t, 4, plain, "other"),
	}
	argv := renderArgs(t, multiLaunchCommandTemplate(launches), []map[string]any{
		{"id": oddID, "pki_dir": "/pki", "matches": [][]string{{"G@role:web"}}},
	})[0]
	output, err := exec.Command(argv[0], argv[1:]...).Output()
	if err == nil {
		t.Error("the command exited with 0 although two launches did not start")
	}
	args, err := os.ReadFile(dir + "/args")
	if err != nil {
		t.Fatal(err)
	}
	started := strings.Split(strings.TrimSpace(string(args)), "\n")
	slices.Sort(started)
	id := func(n int) string { return launches[n].publication.ID.String() }
	for i, n := range []int{0, 1, 2} {
		if i >= len(started) ||
			!strings.HasPrefix(started[i], "launch --id "+id(n)+" --token "+launchToken+" --machine "+oddID+
				" --cluster ") || !strings.HasSuffix(started[i], "--key /pki/minion.pem") {
			t.Errorf("started = %q, want each launch with its ID, token, machine and key", started)
		}
	}
	r := Return{Minion: oddID, Code: 1, Stdout: string(output)}
	for n, want := range []string{"", "3 no * room", "", "125 " + unmatchedText} {
		got := ""
		if result := r.extractLaunchFailure(launches[n].publication.ID); result != nil {
			got = fmt.Sprint(result.Code, " ", strings.TrimSpace(result.Stdout))
		}
		if got != want {
			t.Errorf("launch %d: %q, want %q", n, got, want)
		}
	}
}

// Launches that arrive during a publish are sent together in the next one. A launch that arrives alone is sent
// unchanged.
func TestPublishBundlesConcurrentLaunches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stubMaster{name: "m1", keys: []string{"a", "b", "c"}, latency: 100 * time.Millisecond}
		s.connected = s.keys
		m := newBundlingMasters(Limits{}, s)
		start := time.Now()
		var g errgroup.Group
		for n := range 60 {
			launch := newTestLaunch(t)
			launch.ID += model.LaunchID(n)
			launch.Machines = []string{s.keys[n%3]}
			if n == 7 {
				launch.Machines = []string{"a", "b"}
			}
			g.Go(func() error { return m.Publish(t.Context(), launch, &model.Job{WrapperPath: "/w"}, time.Minute) })
			if n == 0 {
				synctest.Wait()
			}
		}
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
		calls := s.drainCalls()
		elapsed := time.Since(start)
		wantCalls := []string{"publish list a", "publish list a,b,c"}
		if !slices.Equal(calls, wantCalls) || elapsed > 300*time.Millisecond {
			t.Errorf("calls = %q after %v, want the bundled calls within 300ms", calls, elapsed)
		}
		s.setError(fmt.Errorf("%w: it is away", ErrUnreachable))
		err := m.Publish(t.Context(), newTestLaunch(t), &model.Job{WrapperPath: "/w"}, time.Minute)
		if !errors.Is(err, ErrUnreachable) {
			t.Error(err)
		}
	})
}

func TestLaunchesLeaveHangingMasterTogether(t *testing.T) {
	// The first launch is sent alone, and the others are collected meanwhile.
	for name, hangsAtOnce := range map[string]bool{"while they are collected": true, "with their bundle": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const latency = 100 * time.Millisecond
				hanging := &stubMaster{name: "m1", keys: []string{"a"}, latency: latency, hangs: hangsAtOnce}
				working := &stubMaster{name: "m2", keys: []string{"a"}, latency: latency}
				limits := Limits{PublishesPerSecond: 2} // so that a bundle waits before its call begins
				m := newBundlingMasters(limits, hanging, working)
				start := time.Now()
				g := publishInTurn(t, m, 30, true)
				hanging.mu.Lock()
				hanging.hangs = true
				hanging.mu.Unlock()

				if err := g.Wait(); err != nil {
					t.Error(err)
				}
				if elapsed := time.Since(start); elapsed >= 2*masterCallTimeout {
					t.Errorf("the launches took %v, want only one wait for the hanging master", elapsed)
				}
				if calls := working.drainCalls(); len(calls) > 2 {
					t.Errorf("the other master got %d publishes, want one launch and one bundle", len(calls))
				}
				if m.allConnections()[0].isWorking() {
					t.Error("the next launch would try the hanging master first again")
				}
			})
		})
	}
}

// A minion that didn't answer a bundle may be unable to run it.
func TestBundledLaunchesAreRepeatedOnTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stubMaster{name: "m1", keys: []string{"a"}, latency: 100 * time.Millisecond}
		m := newBundlingMasters(Limits{}, s)
		for _, attempt := range []struct {
			isFirst       bool
			wantPublishes int
		}{{true, 2}, {false, 5}} {
			if err := publishInTurn(t, m, 5, attempt.isFirst).Wait(); err != nil {
				t.Error(err)
			}
			if calls := s.drainCalls(); len(calls) != attempt.wantPublishes {
				t.Errorf("calls = %q, want %d publishes", calls, attempt.wantPublishes)
			}
		}
	})
}

func TestLaunchesOfBundleThatHungAreRepeatedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stubMaster{name: "m1", keys: []string{"a"}, latency: 100 * time.Millisecond, hangs: true}
		m := newBundlingMasters(Limits{}, s)
		if err := publishInTurn(t, m, 30, true).Wait(); err == nil {
			t.Fatal("the hanging master has published the launches")
		}
		s.drainCalls()
		s.hangs = false

		err := publishInTurn(t, m, 30, false).Wait()

		if calls := s.drainCalls(); err != nil || len(calls) != 2 {
			t.Errorf("%d publishes (%v), want one launch and one bundle", len(calls), err)
		}
	})
}

func newBundlingMasters(limits Limits, masters ...Master) *Masters {
	return NewMasters(Options{
		Masters:            func() []Master { return masters },
		Limits:             limits,
		Publication:        newTestStarter().Publication,
		MayCombineLaunches: func() bool { return true },
		NewSaltJobID:       func([]string) model.LaunchID { return 5 },
		Logger:             slog.New(slog.DiscardHandler),
	})
}

// publishInTurn begins to publish launches for the machine "a", each as soon as the previous one is blocked.
func publishInTurn(t *testing.T, m *Masters, count int, isFirstAttempt bool) *errgroup.Group {
	t.Helper()
	g := new(errgroup.Group)
	for n := range count {
		launch := newTestLaunch(t)
		launch.ID += model.LaunchID(n)
		launch.Machines = []string{"a"}
		launch.IsFirstAttempt = isFirstAttempt
		g.Go(func() error { return m.Publish(t.Context(), launch, &model.Job{WrapperPath: "/w"}, time.Minute) })
		synctest.Wait()
	}
	return g
}
