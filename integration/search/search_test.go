//go:build system

package search

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// jobs of every second: commands that are ok, fail, take longer than a second, and find no machine.
const (
	everySecond = "schedule: '* * * * * *', command: 'echo \"$SP_JOB_INSTANCE on $SP_MACHINE_ID: café\"; %s'"
	workload    = 10 // jobs
)

func writeJobs(dir string) (names []string, err error) {
	var b strings.Builder
	add := func(name, targets, then string) {
		names = append(names, name)
		fmt.Fprintf(&b, "%s: {targets: %s, "+everySecond+"}\n", name, targets, then)
	}
	add("ok-1", "m1", "exit 0")
	add("ok-2", "m2", "exit 0")
	add("fails", "m3", "exit 3")
	add("some", "[m1, m2]", `[ "$SP_MACHINE_ID" = m1 ]`)
	add("long", "m2", "sleep 2.5")
	for i := len(names); i < workload; i++ {
		add(fmt.Sprintf("nowhere-%d", i), "'gone*'", "exit 0")
	}
	return names, os.WriteFile(filepath.Join(dir, "config", "documents.yaml"), []byte(b.String()), 0o644)
}

// trial is a cluster that writes documents to a real server.
type trial struct {
	t      *testing.T
	c      *rig.Cluster
	server *Server
	door   *door
	disk   *disk // nil without root
	began  time.Time
}

// TestDocumentsAreThereOnce: whatever fails, each document of the history is there exactly once in the end. SEARCH_SERVERS names the servers, or
// "all"; SEARCH_RUNS says for how many runs each is hurt.
func TestDocumentsAreThereOnce(t *testing.T) {
	names := strings.Split(os.Getenv("SEARCH_SERVERS"), ",")
	switch names[0] {
	case "":
		t.Skip("needs real search servers: make integration-search")
	case "all":
		names = Servers
	}
	runs, err := strconv.Atoi(os.Getenv("SEARCH_RUNS"))
	if err != nil {
		runs = 2000
	}
	bin, err := rig.Build(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) { begin(t, bin, name).hurt(runs) })
	}
}

func begin(t *testing.T, bin rig.Binaries, name string) *trial {
	t.Helper()
	dir, err := os.MkdirTemp("", "sp-search-") // t.TempDir is closed to others, and the server is one
	if err != nil {
		t.Fatal(err)
	}
	tr := &trial{t: t, began: time.Now()}
	t.Cleanup(func() {
		if err := tr.end(); err != nil {
			t.Error(err)
		}
		if !t.Failed() {
			os.RemoveAll(dir)
		}
	})
	if err := errors.Join(os.Chmod(dir, 0o755), os.Mkdir(filepath.Join(dir, "server"), 0o755)); err != nil {
		t.Fatal(err)
	}
	if os.Getuid() == 0 {
		if tr.disk, err = mount(filepath.Join(dir, "server", "data")); err != nil {
			t.Fatal(err)
		}
	}
	if tr.server, err = New(t.Context(), name, filepath.Join(dir, "server"), diskSettings); err != nil {
		t.Fatal(err)
	}
	if err := tr.server.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if tr.door, err = open(tr.server); err != nil {
		t.Fatal(err)
	}
	tr.say("%s serves", name)
	if tr.c, err = rig.NewCluster(filepath.Join(dir, "cluster"), bin, 3, nil, fmt.Sprintf("  %s: %s\n", kindOf(name), tr.door.URL)); err != nil {
		t.Fatal(err)
	}
	for _, n := range tr.c.Nodes {
		n.Args = tr.c.Joins()
	}
	return tr
}

func (tr *trial) say(format string, args ...any) {
	tr.t.Logf("%5.0f s  %s", time.Since(tr.began).Seconds(), fmt.Sprintf(format, args...))
}

func (tr *trial) end() error {
	var err error
	if tr.c != nil {
		tr.c.Kill()
	}
	if tr.door != nil {
		tr.door.Close()
	}
	if tr.server != nil {
		err = tr.server.Stop()
	}
	if tr.disk != nil {
		err = errors.Join(err, tr.disk.unmount())
	}
	return err
}

// must ends the test at an error of what it needs.
func (tr *trial) must(err error) {
	tr.t.Helper()
	if err != nil {
		tr.t.Fatal(err)
	}
}

// hurt has everything fail once while so many runs are made, and compares in the end.
func (tr *trial) hurt(runs int) {
	t, ctx := tr.t, tr.t.Context()
	for _, n := range tr.c.Nodes {
		tr.must(n.Start())
	}
	tr.must(tr.c.Begun(ctx))
	names, err := writeJobs(tr.c.Dir)
	tr.must(err)
	for i, what := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"the leader is killed", tr.killLeader},
		{"the server hangs for a minute, and another leader is killed", tr.stopServer},
		{"429", func(ctx context.Context) error { return tr.while(ctx, &tr.door.busy, 8*time.Second) }},
		{"answers are lost", func(ctx context.Context) error { return tr.while(ctx, &tr.door.deaf, 8*time.Second) }},
		{"the index is closed", tr.closeIndex},
		{"the disk is full, and another leader killed", tr.fillDisk},
		{"the server is killed", tr.restartServer},
	} {
		tr.must(tr.wait(ctx, runs*(i+1)/9))
		tr.say("%s", what.name)
		tr.must(what.do(ctx))
	}
	tr.must(tr.wait(ctx, runs))
	tr.say("%d runs", runs)
	op := &rig.Operator{C: tr.c, H: rig.NewHistory(), P: "k"}
	_, err = op.Maintain(ctx, "all", "")
	tr.must(errors.Join(err, tr.c.Rest(ctx, 5*time.Minute)))
	tr.must(rig.WaitFor(ctx, 5*time.Minute, "all documents to be written", tr.upToDate(ctx)))
	want, text, err := expected(ctx, tr.c, names)
	tr.must(err)
	got, err := tr.server.documents(ctx, "saltpeter")
	tr.must(err)
	wrong := compare(want, text, got)
	tr.say("%d documents of %d kinds of things, %d wrong", len(got), len(want), len(wrong))
	for _, w := range wrong[:min(len(wrong), 20)] {
		t.Error(w)
	}
}

// wait waits until so many runs were made.
func (tr *trial) wait(ctx context.Context, runs int) error {
	return rig.WaitFor(ctx, 15*time.Minute, fmt.Sprintf("%d runs", runs), func() error {
		var newest struct{ Items []struct{ Num int } }
		if err := tr.c.Get(ctx, "/runs?limit=1", &newest); err != nil {
			return err
		}
		if len(newest.Items) == 0 || newest.Items[0].Num < runs {
			return fmt.Errorf("there are %v", newest.Items)
		}
		return nil
	})
}

// upToDate says that nothing is behind, refused or dropped.
func (tr *trial) upToDate(ctx context.Context) func() error {
	return func() error {
		var s struct {
			Readers []struct {
				Behind, Refused, Dropped int
				Problem, Refusal         string
			}
		}
		if err := tr.c.Get(ctx, "/status", &s); err != nil {
			return err
		}
		if len(s.Readers) != 1 || s.Readers[0].Behind+s.Readers[0].Refused+s.Readers[0].Dropped > 0 {
			return fmt.Errorf("%+v", s.Readers)
		}
		return nil
	}
}

func (tr *trial) killLeader(ctx context.Context) error {
	var n *rig.Node
	err := rig.WaitFor(ctx, time.Minute, "a leader", func() (err error) {
		n, err = tr.c.Leader(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if err := n.End(syscall.SIGKILL, 10*time.Second); err != nil {
		return err
	}
	time.Sleep(time.Second)
	return n.Start()
}

func (tr *trial) stopServer(ctx context.Context) error {
	if err := tr.server.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	back := time.After(time.Minute)
	time.Sleep(10 * time.Second)
	err := tr.killLeader(ctx)
	<-back
	return errors.Join(err, tr.server.Signal(syscall.SIGCONT))
}

// restartServer kills the server, and starts it on what it had on disk.
func (tr *trial) restartServer(ctx context.Context) error {
	if err := tr.server.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-tr.server.gone
	time.Sleep(5 * time.Second)
	return tr.server.Start(ctx)
}

// while hurts the door for some time.
func (tr *trial) while(_ context.Context, what interface{ Store(bool) }, d time.Duration) error {
	what.Store(true)
	defer what.Store(false)
	time.Sleep(d)
	return nil
}

func (tr *trial) closeIndex(ctx context.Context) error {
	index := "/saltpeter-" + time.Now().UTC().Format("2006.01.02")
	if err := tr.server.Ask(ctx, http.MethodPost, index+"/_close", nil, nil); err != nil {
		return err
	}
	time.Sleep(8 * time.Second)
	return tr.server.Ask(ctx, http.MethodPost, index+"/_open", nil, nil)
}

// fillDisk fills the server's disk until it takes no document any more, and makes room again.
func (tr *trial) fillDisk(ctx context.Context) error {
	if tr.disk == nil {
		return errors.New("a disk of its own needs root")
	}
	if err := tr.disk.fill(); err != nil {
		return err
	}
	blocked := func(want bool) func() error {
		return func() error {
			var all map[string]struct{ Settings map[string]string }
			err := tr.server.Ask(ctx, http.MethodGet, "/saltpeter-*/_settings?flat_settings=true", nil, &all)
			for index, s := range all {
				if is := s.Settings["index.blocks.read_only_allow_delete"] == "true"; is != want {
					return fmt.Errorf("%s: read-only is %v", index, is)
				}
			}
			return err
		}
	}
	if err := rig.WaitFor(ctx, 2*time.Minute, "the server to find its disk full", blocked(true)); err != nil {
		return err
	}
	tr.say("its indices are read-only")
	err := tr.killLeader(ctx)
	time.Sleep(5 * time.Second)
	if err := errors.Join(err, tr.disk.free()); err != nil {
		return err
	}
	return rig.WaitFor(ctx, 2*time.Minute, "the server to find room again", blocked(false))
}
