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

// The workload consists of jobs that are due every second. They succeed, fail, run longer than a second, or match no
// machine.
const (
	everySecondJobFormat = "schedule: '* * * * * *', command: 'echo \"$SP_JOB_INSTANCE on $SP_MACHINE_ID: café\"; %s'"
	numJobs              = 10
)

func writeJobs(dir string) (names []string, err error) {
	var config strings.Builder
	addJob := func(name, targets, lastCommand string) {
		names = append(names, name)
		fmt.Fprintf(&config, "%s: {targets: %s, "+everySecondJobFormat+"}\n", name, targets, lastCommand)
	}
	addJob("ok-1", "m1", "exit 0")
	addJob("ok-2", "m2", "exit 0")
	addJob("fails", "m3", "exit 3")
	addJob("some", "[m1, m2]", `[ "$SP_MACHINE_ID" = m1 ]`)
	addJob("long", "m2", "sleep 2.5")
	for i := len(names); i < numJobs; i++ {
		addJob(fmt.Sprintf("nowhere-%d", i), "'gone*'", "exit 0")
	}
	return names, os.WriteFile(filepath.Join(dir, "config", "documents.yaml"), []byte(config.String()), 0o644)
}

// testEnv is a cluster that writes documents to a real search server through a faultProxy.
type testEnv struct {
	t         *testing.T
	cluster   *rig.Cluster
	server    *Server
	proxy     *faultProxy
	disk      *tmpfsDisk // nil unless the test runs as root
	startTime time.Time
}

// This test injects faults into the cluster and the search server, and checks that every document of the history ends
// up stored exactly once. SEARCH_SERVERS is a comma-separated list of servers, or "all". SEARCH_RUNS is the number of
// runs for each server.
func TestDocumentsAreStoredExactlyOnce(t *testing.T) {
	names := strings.Split(os.Getenv("SEARCH_SERVERS"), ",")
	switch names[0] {
	case "":
		t.Skip("needs real search servers: make integration-search")
	case "all":
		names = SupportedServers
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
		t.Run(name, func(t *testing.T) { newTestEnv(t, bin, name).runWithFaults(runs) })
	}
}

func newTestEnv(t *testing.T, bin rig.Binaries, serverName string) *testEnv {
	t.Helper()
	// The server runs as another user, who can't access t.TempDir.
	dir, err := os.MkdirTemp("", "sp-search-")
	if err != nil {
		t.Fatal(err)
	}
	env := &testEnv{t: t, startTime: time.Now()}
	t.Cleanup(func() {
		if err := env.close(); err != nil {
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
		if env.disk, err = mountDisk(filepath.Join(dir, "server", "data")); err != nil {
			t.Fatal(err)
		}
	}
	if env.server, err = New(t.Context(), serverName, filepath.Join(dir, "server"), diskSettings); err != nil {
		t.Fatal(err)
	}
	if err := env.server.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if env.proxy, err = newFaultProxy(env.server); err != nil {
		t.Fatal(err)
	}
	env.logf("%s serves", serverName)
	settings := fmt.Sprintf("  %s: %s\n", productName(serverName), env.proxy.URL)
	env.cluster, err = rig.NewCluster(filepath.Join(dir, "cluster"), bin, 3, nil, settings)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range env.cluster.Nodes {
		n.Args = env.cluster.JoinArgs()
	}
	return env
}

func (e *testEnv) logf(format string, args ...any) {
	e.t.Logf("%5.0f s  %s", time.Since(e.startTime).Seconds(), fmt.Sprintf(format, args...))
}

func (e *testEnv) close() error {
	var err error
	if e.cluster != nil {
		e.cluster.Kill()
	}
	if e.proxy != nil {
		e.proxy.Close()
	}
	if e.server != nil {
		err = e.server.Stop()
	}
	if e.disk != nil {
		err = errors.Join(err, e.disk.unmount())
	}
	return err
}

// must fails the test immediately if err is not nil.
func (e *testEnv) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

// runWithFaults injects each fault once while the cluster makes the given number of runs. It then compares the stored
// documents with the cluster's history.
func (e *testEnv) runWithFaults(runs int) {
	t, ctx := e.t, e.t.Context()
	for _, n := range e.cluster.Nodes {
		e.must(n.Start())
	}
	e.must(e.cluster.Bootstrap(ctx))
	jobNames, err := writeJobs(e.cluster.Dir)
	e.must(err)
	for i, fault := range []struct {
		name   string
		inject func(context.Context) error
	}{
		{"the leader is killed", e.killLeader},
		{"the server hangs for a minute, and another leader is killed", e.pauseServer},
		{"429", func(ctx context.Context) error { return e.enableFault(ctx, &e.proxy.rejectRequests, 8*time.Second) }},
		{"answers are lost", func(ctx context.Context) error {
			return e.enableFault(ctx, &e.proxy.dropResponses, 8*time.Second)
		}},
		{"the index is closed", e.closeIndex},
		{"the disk is full, and another leader killed", e.fillDisk},
		{"the server is killed", e.restartServer},
	} {
		e.must(e.waitForRuns(ctx, runs*(i+1)/9))
		e.logf("%s", fault.name)
		e.must(fault.inject(ctx))
	}
	e.must(e.waitForRuns(ctx, runs))
	e.logf("%d runs", runs)
	operator := &rig.Operator{Cluster: e.cluster, History: rig.NewHistory(), KeyPrefix: "k"}
	_, err = operator.StartMaintenance(ctx, "all", "")
	e.must(errors.Join(err, e.cluster.WaitIdle(ctx, 5*time.Minute)))
	e.must(rig.WaitFor(ctx, 5*time.Minute, "all documents to be written", e.caughtUpCheck(ctx)))
	wantCount, wantText, err := expectedDocuments(ctx, e.cluster, jobNames)
	e.must(err)
	got, err := e.server.fetchDocuments(ctx, "saltpeter")
	e.must(err)
	problems := compareDocuments(wantCount, wantText, got)
	e.logf("%d documents of %d kinds of things, %d wrong", len(got), len(wantCount), len(problems))
	for _, problem := range problems[:min(len(problems), 20)] {
		t.Error(problem)
	}
}

// waitForRuns waits until the cluster has created at least the given number of runs.
func (e *testEnv) waitForRuns(ctx context.Context, runs int) error {
	return rig.WaitFor(ctx, 15*time.Minute, fmt.Sprintf("%d runs", runs), func() error {
		var newest struct{ Items []struct{ Num int } }
		if err := e.cluster.Get(ctx, "/runs?limit=1", &newest); err != nil {
			return err
		}
		if len(newest.Items) == 0 || newest.Items[0].Num < runs {
			return fmt.Errorf("there are %v", newest.Items)
		}
		return nil
	})
}

// caughtUpCheck returns a check that passes when the search sink has no backlog and no document was rejected or
// dropped.
func (e *testEnv) caughtUpCheck(ctx context.Context) func() error {
	return func() error {
		var status struct {
			Readers []struct {
				Behind, Refused, Dropped int
				Problem, Refusal         string
			}
		}
		if err := e.cluster.Get(ctx, "/status", &status); err != nil {
			return err
		}
		if len(status.Readers) != 1 ||
			status.Readers[0].Behind+status.Readers[0].Refused+status.Readers[0].Dropped > 0 {
			return fmt.Errorf("%+v", status.Readers)
		}
		return nil
	}
}

func (e *testEnv) killLeader(ctx context.Context) error {
	leader, err := e.cluster.WaitForLeader(ctx)
	if err != nil {
		return err
	}
	if err := leader.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	time.Sleep(time.Second)
	return leader.Start()
}

// pauseServer suspends the server for a minute, and kills the leader during that time.
func (e *testEnv) pauseServer(ctx context.Context) error {
	if err := e.server.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	resumeTimer := time.After(time.Minute)
	time.Sleep(10 * time.Second)
	err := e.killLeader(ctx)
	<-resumeTimer
	return errors.Join(err, e.server.Signal(syscall.SIGCONT))
}

// restartServer kills the server and restarts it with the data that it had on disk.
func (e *testEnv) restartServer(ctx context.Context) error {
	if err := e.server.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-e.server.exited
	time.Sleep(5 * time.Second)
	return e.server.Start(ctx)
}

// enableFault turns on one of the proxy's faults for duration.
func (e *testEnv) enableFault(_ context.Context, fault interface{ Store(bool) }, duration time.Duration) error {
	fault.Store(true)
	defer fault.Store(false)
	time.Sleep(duration)
	return nil
}

func (e *testEnv) closeIndex(ctx context.Context) error {
	index := "/saltpeter-" + time.Now().UTC().Format("2006.01.02")
	if err := e.server.Request(ctx, http.MethodPost, index+"/_close", nil, nil); err != nil {
		return err
	}
	time.Sleep(8 * time.Second)
	return e.server.Request(ctx, http.MethodPost, index+"/_open", nil, nil)
}

// fillDisk fills the server's disk until the server rejects documents, kills the leader, and then frees the space.
func (e *testEnv) fillDisk(ctx context.Context) error {
	if e.disk == nil {
		return errors.New("a disk of its own needs root")
	}
	if err := e.disk.fill(); err != nil {
		return err
	}
	readOnlyCheck := func(want bool) func() error {
		return func() error {
			var indices map[string]struct{ Settings map[string]string }
			err := e.server.Request(ctx, http.MethodGet, "/saltpeter-*/_settings?flat_settings=true", nil, &indices)
			for index, s := range indices {
				if readOnly := s.Settings["index.blocks.read_only_allow_delete"] == "true"; readOnly != want {
					return fmt.Errorf("%s: read-only is %v", index, readOnly)
				}
			}
			return err
		}
	}
	if err := rig.Await(ctx, "the server to find its disk full", readOnlyCheck(true)); err != nil {
		return err
	}
	e.logf("its indices are read-only")
	err := e.killLeader(ctx)
	time.Sleep(5 * time.Second)
	if err := errors.Join(err, e.disk.removeBallast()); err != nil {
		return err
	}
	return rig.Await(ctx, "the server to find room again", readOnlyCheck(false))
}
