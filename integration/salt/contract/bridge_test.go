//go:build system

package contract

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// unusualMinionID is a minion ID that is not a valid host name. It contains characters that are special in shells,
// globs and lists.
const unusualMinionID = "Büro 1,'x'$(y)"

// startBridge starts a bridge to the rig's first master. The bridge runs until the test ends.
func startBridge(t *testing.T, rig *saltrig.Rig) *saltclient.Bridge {
	t.Helper()
	bridge := saltclient.NewBridge(saltclient.BridgeOptions{
		Name:      "m1",
		Python:    rig.Python,
		ConfigDir: rig.Masters[0].Conf,
		Logger:    slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- bridge.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return bridge
}

// newSubject describes rig to the contract suite. The rig's last minion must be down. To count executions, each minion
// appends to a file in its own directory.
func newSubject(rig *saltrig.Rig, master saltclient.Master) *salttest.Subject {
	runAll := func(command string) (string, map[string]any) {
		return "cmd.run_all", map[string]any{"cmd": command, "template": "jinja"}
	}
	ids := rig.IDs()
	up, down := ids[:len(ids)-1], ids[len(ids)-1]
	everyNthID := func(from, step int) (out []string) {
		for i := from; i < len(ids); i += step {
			out = append(out, ids[i])
		}
		return out
	}
	expression := func(kind, text string) saltclient.TargetExpression {
		return saltclient.TargetExpression{Type: kind, Text: []string{text}}
	}
	newFault := func(name string, begin, end func(...string) error) salttest.SubjectFault {
		onFirstMaster := func(f func(...string) error) func(*testing.T) {
			return func(t *testing.T) {
				if err := f("m1"); err != nil {
					t.Fatal(err)
				}
			}
		}
		return salttest.SubjectFault{Name: name, Begin: onFirstMaster(begin), End: onFirstMaster(end)}
	}
	compilePillar := func() { _, _ = rig.Call(context.Background(), rig.Minions[0], "test.true") } // fills the cache
	must := func(t *testing.T, err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	return &salttest.Subject{
		OmitsUncached: rig.Version >= "3008",
		LoseCache: func(t *testing.T) {
			t.Cleanup(compilePillar)
			must(t, rig.Masters[0].DeleteCachedData(up[0]))
		},
		BreakCachedPillar: func(t *testing.T) {
			t.Cleanup(compilePillar)
			file := filepath.Join(rig.Dir, "pillar", "rig.sls")
			must(t, os.Rename(file, file+".away"))
			compilePillar()
			must(t, os.Rename(file+".away", file))
		},
		Master: master, Up: up, Down: down, Timeout: 20 * time.Second,
		Matches: []salttest.Match{
			{Expression: expression("pcre", "mn0[23]"), Minions: []string{"mn02", "mn03"}},
			{Expression: expression("grain", "role:web"), Minions: everyNthID(0, 2)},
			{Expression: expression("grain_pcre", "role:(db|x)$"), Minions: everyNthID(1, 2)},
			{Expression: expression("pillar", "tier:front"), Minions: everyNthID(0, 2)},
			{Expression: expression("pillar_pcre", "tier:b.*k"), Minions: everyNthID(1, 2)},
			{Expression: expression("nodegroup", "web"), Minions: everyNthID(0, 2)},
			{Expression: expression("ipcidr", "127.0.0.0/8"), Minions: ids},
			{
				Expression: expression("compound", "G@role:db and not mn02 or I@tier:front and P@n:[3]"),
				Minions:    []string{"mn03", "mn04"},
			},
			{Expression: expression("compound", "N@web and mn*"), Minions: everyNthID(2, 2)},
		},
		InvalidExpressions: []saltclient.TargetExpression{
			expression("nodegroup", "nope"),
			expression("compound", "( and"),
			expression("compound", "mn02 and"),
			expression("compound", "N@nope"),
			expression("range", "%x"),
			expression("pcre", "mn("),
			expression("pillar_exact", "tier:front"),
			expression("ipcidr", "nonsense"),
		},
		CountedJob: func(id model.LaunchID) (string, map[string]any) {
			return runAll(fmt.Sprintf("echo ran >> {{ opts['root_dir'] }}/ran-%s", id))
		},
		Executions: func(t *testing.T, id model.LaunchID) map[string]int {
			counts := make(map[string]int)
			for _, minion := range rig.Minions {
				text, err := os.ReadFile(filepath.Join(rig.Dir, minion.Name, "ran-"+id.String()))
				if err == nil {
					counts[minion.ID] = strings.Count(string(text), "ran\n")
				} else if !errors.Is(err, os.ErrNotExist) {
					t.Fatal(err)
				}
			}
			return counts
		},
		FailingJob: func() (string, map[string]any) { return runAll("echo out; echo err >&2; exit 7") },
		RejectedJob: func() (string, map[string]any) {
			return "cmd.run_all", map[string]any{"cmd": "id", "runas": "nosuchuser"}
		},
		Faults: []salttest.SubjectFault{
			newFault("stopped", rig.Pause, rig.Resume), newFault("killed", rig.Kill, rig.Start),
		},
	}
}

func TestBridgeContract(t *testing.T) {
	t.Parallel()
	rig := saltrig.Start(t, saltrig.Options{Minions: 5, IDs: []string{unusualMinionID}})
	if err := rig.Stop("mn05"); err != nil {
		t.Fatal(err)
	}
	bridge := startBridge(t, rig)
	salttest.RunContract(t, func(t *testing.T, check func(*testing.T, *salttest.Subject)) {
		check(t, newSubject(rig, bridge))
	})
}

// findBridgePID finds the bridge process by its command-line arguments.
func findBridgePID(t *testing.T, rig *saltrig.Rig) int {
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, _ := os.ReadFile(file)
		args := strings.Split(string(text), "\x00")
		var pid int
		if len(args) > 2 && args[1] == "/dev/fd/3" && args[2] == rig.Masters[0].Conf {
			if _, err := fmt.Sscanf(file, "/proc/%d/", &pid); err != nil {
				t.Fatal(err)
			}
			return pid
		}
	}
	t.Fatal("no bridge is running")
	return 0
}

func testBridgeRestart(t *testing.T, bridge *saltclient.Bridge, rig *saltrig.Rig) {
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		ctx := await.Context(t)
		id := model.LaunchIDAt(time.Now())
		publication := &saltclient.Publication{
			ID:          id,
			Function:    "cmd.run_all",
			Kwargs:      map[string]any{"cmd": "sleep 1; echo done"},
			OutputLimit: 100,
			Target:      saltclient.TargetExpression{Type: "list", Text: rig.IDs()},
		}
		if _, err := bridge.Publish(ctx, publication); err != nil {
			t.Fatal(err)
		}
		oldPID := findBridgePID(t, rig)
		if err := syscall.Kill(oldPID, sig); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		for {
			attemptCtx, cancel := context.WithTimeout(ctx, time.Second)
			_, err := bridge.Resolve(attemptCtx, saltclient.TargetExpression{Type: "glob", Text: []string{"*"}})
			cancel()
			if err == nil && findBridgePID(t, rig) != oldPID {
				break
			}
			if ctx.Err() != nil {
				t.Fatalf("the bridge did not restart after %s: %v", sig, err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		t.Logf("answers again %s after %s", time.Since(start).Round(time.Millisecond), sig)
		// Returns that arrived while the bridge was down are read from the job cache.
		for {
			got, err := bridge.Returns(ctx, id, rig.IDs(), publication.OutputLimit)
			notDone := func(ret saltclient.Return) bool { return ret.Stdout != "done" }
			if err == nil && len(got) == len(rig.IDs()) && !slices.ContainsFunc(got, notDone) {
				break
			}
			if ctx.Err() != nil {
				t.Fatalf("returns after %s = %+v, %v, want \"done\" from every minion", sig, got, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// testConfigReload checks that the bridge picks up changes to the master's configuration without a restart.
func testConfigReload(t *testing.T, bridge *saltclient.Bridge, rig *saltrig.Rig) {
	group := saltclient.TargetExpression{Type: "nodegroup", Text: []string{"new"}}
	if _, err := bridge.Resolve(t.Context(), group); !errors.Is(err, saltclient.ErrInvalidExpression) {
		t.Fatalf("Resolve before the nodegroup exists = %v, want ErrExpression", err)
	}
	dir := filepath.Join(rig.Masters[0].Conf, "master.d")
	err := errors.Join(
		os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "groups.conf"), []byte("nodegroups:\n  new: mn02\n"), 0o644),
	)
	if err != nil {
		t.Fatal(err)
	}
	await.NoError(t, "the new nodegroup", func() error {
		got, err := bridge.Resolve(t.Context(), group)
		if err == nil && !slices.Equal(got.Minions, []string{"mn02"}) {
			err = fmt.Errorf("it has %v, want mn02", got.Minions)
		}
		return err
	})
}
