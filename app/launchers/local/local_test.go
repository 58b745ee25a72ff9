package local

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

func TestResolveMatchesTargets(t *testing.T) {
	machines := []string{"local-1", "local-2", "web.1", "a/b", "x]y"}
	for _, tc := range []struct {
		kind    string
		targets []string
		want    []string
	}{
		{"glob", []string{"*"}, machines},
		{"glob", []string{"local-?"}, []string{"local-1", "local-2"}},
		{"glob", []string{"local-[!1]"}, []string{"local-2"}},
		{"glob", []string{"web.1"}, []string{"web.1"}},
		{"glob", []string{"webx1"}, nil},
		{"glob", []string{"a*b"}, []string{"a/b"}},
		{"glob", []string{"x[]]y"}, []string{"x]y"}},
		{"glob", []string{"x[y"}, nil},
		{"list", []string{"local-2", "nobody", "local-2,"}, []string{"local-2", "nobody (down)"}},
		{"list", []string{"local-1, web.1"}, []string{"local-1", "web.1"}},
		{"pcre", []string{"local|web"}, []string{"local-1", "local-2", "web.1"}},
		{"pcre", []string{`local-\d$`}, []string{"local-1", "local-2"}},
	} {
		l := New(Options{Machines: func() []string { return machines }})
		got, err := l.Resolve(context.Background(), model.Job{Targets: tc.targets, TargetType: tc.kind}, nil, false)
		if err != nil {
			t.Fatalf("%s %q: %v", tc.kind, tc.targets, err)
		}
		var names []string
		for _, r := range got {
			if !r.Up {
				r.Machine += " (down)"
			}
			names = append(names, r.Machine)
		}
		if !slices.Equal(names, tc.want) {
			t.Errorf("%s %q: got %q, want %q", tc.kind, tc.targets, names, tc.want)
		}
	}
}

func TestPlaceChangesWithSetOfMachines(t *testing.T) {
	place := func(machines ...string) string {
		return New(Options{Machines: func() []string { return machines }}).StandbyKey(&model.Job{})
	}
	if place("a", "b") == place("a") {
		t.Error("the standby wrapper of a removed machine would still get launches")
	}
	if place("a", "b") != place("b", "a") {
		t.Error("reordering the machines would replace their standby wrappers")
	}
}

func TestResolveRejectsInvalidTargets(t *testing.T) {
	for kind, expr := range map[string]string{"grain": "os:Debian", "pcre": "(", "compound": "G@os:Debian"} {
		l := New(Options{Machines: func() []string { return nil }})
		_, err := l.Resolve(context.Background(), model.Job{Targets: []string{expr}, TargetType: kind}, nil, false)
		if model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%s %q: error = %v, want CodeInvalid", kind, expr, err)
		}
	}
}

// A script replaces sp_wrapper and records its arguments.
func TestPublishStartsOneWrapperPerMachine(t *testing.T) {
	base := t.TempDir()
	script := filepath.Join(base, "wrapper")
	text := "#!/bin/sh\necho \"$@\" >> " + base + "/args\ntest \"$5\" != bad || { echo broken; exit 1; }\n"
	if err := os.WriteFile(script, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	l := New(Options{
		StateBaseDir: base,
		ClusterID:    "c",
		Machines:     func() []string { return []string{"a", "b/c", "bad"} },
		GatewayURLs:  func(*model.Job) []string { return []string{"wss://h:1"} },
		Secrets:      func(model.LaunchID) (string, string, error) { return "tok", "pin", nil },
		MachineKey:   fixedMachineKey,
	})
	job := &model.Job{WrapperPath: script}
	launch := &model.Launch{ID: 1_795_392_000_000_000, Machines: []string{"a", "b/c", "of a list"}}
	for range 2 {
		if err := l.Publish(context.Background(), launch, job, time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	args, err := os.ReadFile(base + "/args")
	const wantArgs = "--machine b/c --cluster c --urls wss://h:1 --token tok --pin pin --window 1m0s"
	if err != nil || strings.Count(string(args), "\n") != 4 || !strings.Contains(string(args), wantArgs) {
		t.Fatalf("error %v, recorded arguments %s; want 4 lines including the expected arguments", err, args)
	}
	launch.Machines = []string{"a", "bad"}
	if err := l.Publish(context.Background(), launch, job, time.Minute); err == nil ||
		!strings.Contains(err.Error(), "bad") || !strings.Contains(err.Error(), "broken") {
		t.Fatalf("Publish with a failing wrapper = %v, want an error with \"bad\" and \"broken\"", err)
	}
}

// A script replaces sp_wrapper and records how many copies of it are running.
func TestPublishLimitsConcurrentStarts(t *testing.T) {
	base := t.TempDir()
	script := filepath.Join(base, "wrapper")
	text := "#!/bin/sh\ncd " + base + "\nmkdir now.$$\nls -d now.* | wc -l >> counts\nsleep 0.05\nrmdir now.$$\n"
	if err := os.WriteFile(script, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
	l := New(Options{
		StateBaseDir: base,
		ClusterID:    "c",
		Machines:     func() []string { return []string{"a"} },
		GatewayURLs:  func(*model.Job) []string { return nil },
		Secrets:      func(model.LaunchID) (string, string, error) { return "tok", "pin", nil },
		MachineKey:   fixedMachineKey,
	})
	const launches = 6 * maxConcurrentStarts
	var group errgroup.Group
	for i := range launches {
		group.Go(func() error {
			return l.Publish(t.Context(), &model.Launch{ID: model.LaunchID(i + 1), Machines: []string{"a"}},
				&model.Job{WrapperPath: script}, time.Minute)
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	counts, err := os.ReadFile(filepath.Join(base, "counts"))
	if err != nil {
		t.Fatal(err)
	}
	seen := strings.Fields(string(counts))
	for _, n := range seen {
		if n, err := strconv.Atoi(n); err != nil || n > maxConcurrentStarts {
			t.Errorf("%d concurrent starts (error %v), want at most maxConcurrentStarts", n, err)
		}
	}
	if len(seen) != launches {
		t.Errorf("%d wrappers started, want %d", len(seen), launches)
	}
}

// A permanent failure is reported immediately for each machine. A failure that may be temporary is not reported as
// permanent.
func TestPublishReportsUnusableBinary(t *testing.T) {
	dir := t.TempDir()
	writeFile := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	l := New(Options{
		StateBaseDir: filepath.Join(dir, "state"),
		ClusterID:    "c",
		NodeName:     "n1",
		Machines:     func() []string { return []string{"a", "b"} },
		GatewayURLs:  func(*model.Job) []string { return nil },
		Secrets:      func(model.LaunchID) (string, string, error) { return "tok", "pin", nil },
		MachineKey:   fixedMachineKey,
	})
	launch := &model.Launch{ID: 1_795_392_000_000_000, Machines: []string{"a", "b", "of another"}}
	missing := filepath.Join(dir, "nowhere/sp_wrapper")
	for path, want := range map[string]string{
		missing: "is not at " + dir + "/nowhere/sp_wrapper on the host of n1: install it",
		writeFile("file", "", 0o755) + "/sp_wrapper": "is not at ",
		writeFile("plain", "#!/bin/sh\n", 0o644):     "can't be executed on the host of n1 (permission denied)",
		writeFile("other", "\x7fELFother", 0o755):    "can't be executed on the host of n1 (exec format error)",
		dir: "can't be executed",
	} {
		err := l.Publish(t.Context(), launch, &model.Job{WrapperPath: path}, time.Minute)
		unstarted, ok := errors.AsType[*model.UnstartedError](err)
		if !ok || unstarted.TemporaryErr != nil || len(unstarted.Reasons) != 2 ||
			!strings.Contains(unstarted.Reasons["a"], want) {
			t.Errorf("%s: Publish = %v (%+v), want an UnstartedError with the reason for both machines",
				path, err, unstarted)
		}
		if _, err := l.Check(t.Context(), path, "a", nil, "pin"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check(%s) = %v, want the reason that it is unusable", path, err)
		}
	}
	failingJob := &model.Job{WrapperPath: writeFile("fails", "#!/bin/sh\nexit 1\n", 0o755)}
	err := l.Publish(t.Context(), launch, failingJob, time.Minute)
	if err == nil || errors.As(err, new(*model.UnstartedError)) {
		t.Errorf("Publish with a failing wrapper = %v, want an error other than UnstartedError", err)
	}
}

// The wrapper binary may be missing for a moment while a new version is being installed.
func TestPublishWaitsForReinstalledBinary(t *testing.T) {
	synctest.Test(t, testPublishWaitsForReinstalledBinary)
}

func testPublishWaitsForReinstalledBinary(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "sp_wrapper")
	l := New(Options{
		StateBaseDir: dir,
		ClusterID:    "c",
		Machines: func() []string {
			time.AfterFunc(reinstallDelay/3, func() {
				if err := os.WriteFile(path+".new", []byte("#!/bin/sh\n"), 0o755); err != nil {
					t.Error(err)
				}
				if err := os.Rename(path+".new", path); err != nil {
					t.Error(err)
				}
			})
			return []string{"a"}
		},
		GatewayURLs: func(*model.Job) []string { return nil },
		Secrets:     func(model.LaunchID) (string, string, error) { return "tok", "pin", nil },
		MachineKey:  fixedMachineKey,
	})
	launch := &model.Launch{ID: 1, Machines: []string{"a"}}
	if err := l.Publish(t.Context(), launch, &model.Job{WrapperPath: path}, time.Minute); err != nil {
		t.Error(err)
	}
}

// The error for a temporary failure is stored for every machine, so it must not list all machines.
func TestPublishErrorIsShort(t *testing.T) {
	launch := &model.Launch{ID: 1_795_392_000_000_000}
	l := New(Options{
		StateBaseDir: t.TempDir(),
		ClusterID:    "c",
		Machines:     func() []string { return launch.Machines },
		GatewayURLs:  func(*model.Job) []string { return nil },
		Secrets:      func(model.LaunchID) (string, string, error) { return "tok", "pin", nil },
		MachineKey:   fixedMachineKey,
	})
	for i := range 40 {
		launch.Machines = append(launch.Machines, fmt.Sprintf("m%d", i))
	}
	err := l.Publish(t.Context(), launch, &model.Job{WrapperPath: "/bin/false"}, time.Minute)
	if err == nil || len(err.Error()) > 300 || !strings.Contains(err.Error(), "/bin/false") ||
		!strings.Contains(err.Error(), "39 more") {
		t.Fatal(err)
	}
}

func fixedMachineKey(launch model.LaunchID, machine string) (string, ed25519.PrivateKey, bool) {
	return fmt.Sprint("k", launch), ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), machine != "keyless"
}

func TestPrepareMachineWritesItsKey(t *testing.T) {
	l := New(Options{StateBaseDir: t.TempDir(), ClusterID: "c", NodeName: "n1", MachineKey: fixedMachineKey})
	_, want, _ := fixedMachineKey(1, "m")
	for name, damage := range map[string]func(m machinePaths) error{
		"nothing":     func(machinePaths) error { return nil },
		"no state":    func(m machinePaths) error { return os.RemoveAll(m.stateDir) },
		"damaged key": func(m machinePaths) error { return os.WriteFile(m.keyFile, []byte("x"), 0o600) },
	} {
		m, err := l.prepareMachine(1, "m")
		if err := errors.Join(err, damage(m)); err != nil {
			t.Fatal(err)
		}
		if m, err = l.prepareMachine(1, "m"); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		text, err := os.ReadFile(m.keyFile)
		block, _ := pem.Decode(text)
		if block == nil {
			t.Fatalf("%s: key file = %q, %v", name, text, err)
		}
		if got, err := x509.ParsePKCS8PrivateKey(block.Bytes); err != nil || !want.Equal(got) {
			t.Errorf("%s: the file has another key (error %v)", name, err)
		}
	}
	if _, err := l.prepareMachine(1, "keyless"); err == nil || !strings.Contains(err.Error(), "n1 lacks") {
		t.Errorf("without the cluster key, error = %v, want one that names the node", err)
	}
}
