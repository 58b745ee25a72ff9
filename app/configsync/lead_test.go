package configsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// fakeLeadership simulates the replicated state and the other nodes.
type fakeLeadership struct {
	mu            sync.Mutex // guards the fields below
	history       []string   // digests of all revisions, including the active one
	active        *model.Revision
	definitions   sync.Map // from model.Digest to *model.Job
	announced     string   // digest passed to the last AnnounceFiles call
	holders       MembersWithSameFiles
	activateErr   error
	inMaintenance []string // machine names
	activatedBy   string   // user passed to the last Activate call
	maintainErr   error    // simulates a member that is too old for wildcards
}

func (leader *fakeLeadership) ActiveRevision() *model.Revision {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	if leader.active == nil {
		return &model.Revision{}
	}
	return leader.active
}

func (leader *fakeLeadership) definition(digest model.Digest) (*model.Job, bool) {
	stored, ok := leader.definitions.Load(digest)
	job, _ := stored.(*model.Job)
	return job, ok
}

// addRevision activates a revision as if it came from another node or a push. Each job's digest is the first letter of
// its name.
func (leader *fakeLeadership) addRevision(digest string, pushed bool, jobs ...string) {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	rev := &model.Revision{
		Number:      uint64(len(leader.history)) + 1,
		FilesDigest: digest,
		Pushed:      pushed,
		Actor:       "ann",
		Settings:    model.DefaultSettings(),
	}
	for _, j := range jobs {
		rev.Jobs = append(rev.Jobs, model.JobDigest{Name: j, Digest: model.Digest{j[0]}})
	}
	leader.history, leader.active = append(leader.history, digest), rev
}

func (leader *fakeLeadership) WasEverActive(digest string) bool {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	return slices.Contains(leader.history, digest)
}

func (leader *fakeLeadership) MembersWithFiles(string, string) MembersWithSameFiles {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	return leader.holders
}

func (leader *fakeLeadership) AnnounceFiles(_ context.Context, digest string) error {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	leader.announced = digest
	return nil
}

func (leader *fakeLeadership) SyncMaintenance(_ context.Context, m model.FileMaintenance, whole bool) error {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	if leader.maintainErr != nil {
		return leader.maintainErr
	}
	if !whole {
		m.Machines = append(slices.Clone(leader.inMaintenance), m.Machines...)
	}
	leader.inMaintenance = m.Machines
	return nil
}

func (leader *fakeLeadership) Activate(_ context.Context, r *config.Result, from uint64, by string) error {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	if leader.activateErr != nil {
		return leader.activateErr
	}
	if leader.announced != r.Digest {
		return errors.New("nobody knows that this node has the files")
	}
	if from != uint64(len(leader.history)) {
		return errors.New("made from another revision")
	}
	rev := &model.Revision{
		Number: from + 1, FilesDigest: r.Digest, Settings: r.Settings, Maintenance: r.Maintenance,
	}
	for _, j := range r.Jobs {
		enc, err := j.Encode()
		if err != nil {
			return err
		}
		rev.Jobs = append(rev.Jobs, model.JobDigest{Name: j.Name, Digest: model.DigestOf(enc)})
		leader.definitions.Store(model.DigestOf(enc), j)
	}
	leader.history = append(leader.history, r.Digest)
	leader.active = rev
	leader.activatedBy = by
	return nil
}

func (leader *fakeLeadership) setResults(holders MembersWithSameFiles, activateErr error) {
	leader.mu.Lock()
	defer leader.mu.Unlock()
	leader.holders, leader.activateErr = holders, activateErr
}

// testNode is one node's Files and configuration directory inside a synctest bubble.
type testNode struct {
	*Files
	t   *testing.T
	dir string
}

// runWithNode runs test in a synctest bubble, with a node whose files initially contain the job "j".
func runWithNode(t *testing.T, test func(n *testNode)) {
	t.Helper()
	dir, data := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := &testNode{t: t, dir: dir}
		n.writeJob("j")
		n.Files = Open(&config.Node{Name: "n", ConfigDir: dir, DataDir: data, NodePort: 1, GossipPort: 2}, true,
			slog.New(slog.DiscardHandler), nil)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		first := n.Files // a test may replace n.Files
		go func() {
			defer close(done)
			_ = first.Run(ctx) // returns only the context's error
		}()
		test(n)
		cancel()
		<-done
	})
}

// writeJob replaces the node's files with a single job.
func (n *testNode) writeJob(job string) {
	n.t.Helper()
	n.writeText(job + ": {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
}

func (n *testNode) writeText(text string) {
	n.t.Helper()
	if err := os.WriteFile(filepath.Join(n.dir, "jobs.yaml"), []byte(text), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// startLeading runs Lead in the background until stop is called.
func (n *testNode) startLeading(leader *fakeLeadership, restored bool) (stop func()) {
	ctx, cancel := context.WithCancel(n.t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Lead(ctx, leader, restored) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			n.t.Error(err)
		}
	}
}

// assertActive waits ten seconds, then checks whether the node's current files are the active ones.
func (n *testNode) assertActive(leader *fakeLeadership, step string, want bool) {
	n.t.Helper()
	time.Sleep(10 * time.Second)
	if (leader.ActiveRevision().FilesDigest == n.Digest()) != want {
		n.t.Errorf("%s: node's files active = %t, want the opposite", step, !want)
	}
}

// writeJobs replaces the node's files with several jobs, each specified as "name=text to echo".
func (n *testNode) writeJobs(jobs ...string) {
	n.t.Helper()
	var text strings.Builder
	for _, j := range jobs {
		name, command, _ := strings.Cut(j, "=")
		fmt.Fprintf(&text, "%s: {schedule: '0 0 1 1 *', targets: m1, command: 'echo %s'}\n", name, command)
	}
	if err := os.WriteFile(filepath.Join(n.dir, "jobs.yaml"), []byte(text.String()), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// A leader change does not revert the configuration. The new leader's files are activated only when they change on that
// node, when all nodes have received them, or when a majority has them and they were never active before. After a
// restore they are always activated.
func TestLeadKeepsActiveConfigOnLeaderChange(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "the first files of all", true)
		stop()
		firstDigest := n.Digest()
		leader.addRevision("newer", false, "j", "new")
		stop = n.startLeading(leader, false)
		n.assertActive(leader, "files of before", false)
		if p := n.Diagnostics(); len(p) != 1 || p[0].Level != config.LevelWarning ||
			!strings.Contains(p[0].Message, "change j, saltpeter_config; remove new") {
			t.Errorf("problems = %+v, want one warning that lists the changes", p)
		}
		link := filepath.Join(n.dir, "unreadable.yaml")
		if err := os.Symlink("nowhere", link); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if err := os.Remove(link); err != nil {
			t.Fatal(err)
		}
		n.assertActive(leader, "they could not be read for a while", false)
		leader.setResults(MembersWithSameFiles{All: true, Majority: true}, nil)
		n.assertActive(leader, "all nodes have them, as the one went that had others", false)
		leader.setResults(MembersWithSameFiles{All: true, Majority: true, NewerThanActive: true}, nil)
		n.assertActive(leader, "all nodes came to have them", true)
		leader.setResults(MembersWithSameFiles{}, nil)
		n.writeJob("k")
		n.assertActive(leader, "new ones", true)
		n.writeJob("j")
		n.assertActive(leader, "changed back while it leads", true)
		stop()

		n.writeJob("follows")
		time.Sleep(10 * time.Second)
		stop = n.startLeading(leader, false)
		n.assertActive(leader, "changed while another one led", false)
		leader.setResults(MembersWithSameFiles{Majority: true}, nil)
		n.assertActive(leader, "copied to most nodes meanwhile", true)
		stop()

		n.writeJob("j")
		time.Sleep(10 * time.Second)
		stop = n.startLeading(leader, false)
		n.assertActive(leader, "most nodes have files of before", false)
		if n.Digest() != firstDigest {
			t.Error("the digest differs from that of the first files")
		}
		stop()
		stop = n.startLeading(leader, true)
		n.assertActive(leader, "after a restore", true)
		stop()
	})
}

// Files that change on the leader are activated, unless they would undo changes that they never contained.
func TestLeadHoldsFilesThatRevertChanges(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		n.writeJobs("a=1", "b=1")
		time.Sleep(10 * time.Second)
		leader := &fakeLeadership{}
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "at first", true)
		stop()
		// Another node changes job "a" and adds a job.
		other := &testNode{t: n.t, dir: n.t.TempDir()}
		other.writeJobs("a=2", "b=1", "fresh=1")
		r := config.Load(other.dir)
		leader.announced = r.Digest
		if err := leader.Activate(n.t.Context(), r, 1, ""); err != nil {
			t.Fatal(err)
		}
		stop = n.startLeading(leader, false)
		for _, step := range []struct {
			jobs           []string
			wantDiagnostic string // empty if the files should be activated
		}{
			{[]string{"a=1", "b=2"}, "undo later changes: change a; remove fresh"},
			{[]string{"a=2", "b=2"}, "undo later changes: remove fresh"},
			{[]string{"a=2", "b=2", "fresh=1", "more=1"}, ""}, // includes all newer changes
			{[]string{"b=2"}, ""}, // the files contained every job that they now drop
		} {
			n.writeJobs(step.jobs...)
			n.assertActive(leader, strings.Join(step.jobs, " "), step.wantDiagnostic == "")
			if p := n.Diagnostics(); (len(p) == 0) != (step.wantDiagnostic == "") ||
				(len(p) > 0 && !strings.Contains(p[0].Message, step.wantDiagnostic)) {
				t.Errorf("jobs %v: unexpected problems %+v", step.jobs, p)
			}
		}
		stop()
	})
}

// The persisted state survives a restart. Files that were edited while the only node was down are activated at its next
// start. Files that predate a push or another node's change are not.
func TestLeadActivatesEditAfterRestart(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{holders: MembersWithSameFiles{All: true, Majority: true}}
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "at first", true)
		stop()
		restart := func(step string, wantActive bool) {
			ctx, cancel := context.WithCancel(n.t.Context())
			defer cancel()
			n.Files = Open(n.Files.node, true, slog.New(slog.DiscardHandler), nil)
			done := make(chan struct{})
			go func() { defer close(done); _ = n.Run(ctx) }()
			stop := n.startLeading(leader, false)
			n.assertActive(leader, step, wantActive)
			stop()
			cancel()
			<-done
		}
		n.writeJob("edited")
		restart("edited while it was down", true)
		leader.addRevision("of another node", false, "x")
		restart("not edited", false)
		leader.addRevision("pushed", true, "y")
		n.writeJob("waits")
		restart("edited after a push", false)
	})
}

// After a push the files are ignored, whether or not they change or have errors, until a user switches back to them.
func TestLeadIgnoresFilesAfterPush(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{holders: MembersWithSameFiles{All: true, Majority: true, NewerThanActive: true}}
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "at first", true)
		leader.addRevision("pushed", true, "j")
		n.writeJob("k")
		n.assertActive(leader, "changed", false)
		if p := n.Diagnostics(); len(p) != 0 {
			t.Errorf("problems = %+v, want none", p)
		}
		got, err := n.Reload(n.t.Context(), ReloadRequest{})
		if p := got.Problems; err != nil || got.InForce || len(p) != 1 || p[0].Level != config.LevelNote ||
			!strings.Contains(p[0].Message, "pushed by ann, and these files would add k; ") {
			t.Errorf("Reload = %+v, %v, want inactive with a note about the push", got, err)
		}
		n.writeText("k: {schedule: never, targets: m1}\n")
		got, err = n.Reload(n.t.Context(), ReloadRequest{ReplacePushed: true})
		if err != nil || got.InForce || got.Changes != nil || len(got.Problems) == 0 ||
			got.Problems[0].Level != config.LevelError || !leader.ActiveRevision().Pushed {
			t.Errorf("Reload of broken files = %+v, %v, want an error and the push still active", got, err)
		}
		if p := n.Diagnostics(); len(p) != 0 {
			t.Errorf("problems of broken files = %+v, want none", p)
		}
		n.writeJob("k")
		for _, dryRun := range []bool{true, false} {
			got, err := n.Reload(n.t.Context(), ReloadRequest{
				ReplacePushed: true, DryRun: dryRun, Name: "bob",
			})
			if err != nil || got.InForce == dryRun || len(got.Problems) != 0 ||
				!slices.Equal(got.Changes.Added, []string{"k"}) || leader.ActiveRevision().Pushed != dryRun {
				t.Errorf("dry run %t: got %+v, %v, want k added, active unless a dry run", dryRun, got, err)
			}
		}
		if leader.activatedBy != "bob" {
			t.Errorf("activated by %q, want bob", leader.activatedBy)
		}
		leader.addRevision(n.Digest(), true, "j") // push the same files that the node has
		if got, err := n.Reload(n.t.Context(), ReloadRequest{}); err != nil || !got.InForce ||
			!leader.ActiveRevision().Pushed {
			t.Errorf("Reload = %+v, %v, want active and still pushed", got, err)
		}
		if got, err := n.Reload(n.t.Context(), ReloadRequest{ReplacePushed: true}); err != nil || !got.InForce ||
			leader.ActiveRevision().Pushed {
			t.Errorf("Reload with Source = %+v, %v, want active and no longer pushed", got, err)
		}
		stop()
	})
}

func TestRestartedLeaderLogsNoWarningAboutIgnoredFiles(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		leader.addRevision("pushed", true, "j")
		n.compareWithActive(leader.ActiveRevision())
		n.writeText("k: {schedule: never, targets: m1}\n")
		var log strings.Builder

		n.Files = Open(n.Files.node, true, slog.New(slog.NewTextHandler(&log, nil)), nil)
		stop := n.startLeading(leader, false)
		synctest.Wait()
		stop()

		if got := log.String(); strings.Contains(got, "WARN") {
			t.Errorf("log = %s, want no warning", got)
		}
	})
}

// Addresses and ports apply from a node's next start. After a push it uses the pushed settings, and once the files are
// active again it uses its own.
func TestStartSettingsFollowPush(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		n.writeText("saltpeter_config: {api_ws_port: 7001}\n")
		leader, portAfterRestart := &fakeLeadership{}, func() int {
			reopened := Open(n.Files.node, true, slog.New(slog.DiscardHandler), nil)
			return reopened.StartSettings().APIPort
		}
		leader.addRevision("pushed", true, "j")
		leader.active.Settings.APIPort = 7002
		n.compareWithActive(leader.ActiveRevision())
		if got := portAfterRestart(); got != 7002 {
			t.Errorf("port after a push = %d, want 7002", got)
		}
		if got := n.LastValidSettings(); got.APIPort != 7002 {
			t.Errorf("settings for the next start = %+v, want port 7002", got)
		}
		if _, err := n.watcher.Reload(n.t.Context()); err != nil {
			t.Fatal(err)
		}
		leader.addRevision("files", false, "j")
		n.compareWithActive(leader.ActiveRevision())
		if got := portAfterRestart(); got != 7001 {
			t.Errorf("port after switching back to the files = %d, want 7001", got)
		}
	})
}

// If valid files can't be activated, Diagnostics reports that until they are.
func TestProblemsReportsActivationFailure(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{activateErr: errors.New("too large")}
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "while it fails", false)
		if p := n.Diagnostics(); len(p) != 1 || p[0].Message != "not active: too large" ||
			p[0].Level != config.LevelError {
			t.Errorf("problems = %+v, want one activation error", p)
		}
		leader.setResults(MembersWithSameFiles{}, scheduler.ErrNotLeading)
		time.Sleep(10 * time.Second)
		leader.setResults(MembersWithSameFiles{}, nil)
		n.assertActive(leader, "after that", true)
		if p := n.Diagnostics(); len(p) != 0 {
			t.Errorf("problems = %+v, want none", p)
		}
		stop()
	})
}

// Maintenance windows in valid files apply even while another file is broken, and windows that the broken file may
// define are kept. A window that some member doesn't support is reported as a problem, and applies once the member
// supports it.
func TestLeadAppliesMaintenance(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		writeFile := func(name, text string) {
			if err := os.WriteFile(filepath.Join(n.dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
		}
		leader := &fakeLeadership{maintainErr: errors.New("n2 is too old")}
		stop := n.startLeading(leader, false)
		writeFile("m.yaml", "saltpeter_maintenance: {machines: [a]}\n")
		got, err := n.Reload(n.t.Context(), ReloadRequest{})
		if err != nil || !got.InForce || len(got.Problems) != 1 ||
			!strings.Contains(got.Problems[0].Message, "n2 is too old") {
			t.Errorf("got %+v, %v, want active with one problem saying n2 is too old", got, err)
		}
		leader.mu.Lock()
		leader.maintainErr = nil
		leader.mu.Unlock()
		time.Sleep(10 * time.Second)
		for _, step := range []struct {
			broken, machines string
			want             []string
		}{
			{"{}", "a", []string{"a"}},
			{"saltpeter_maintenance: {machines: [", "b", []string{"a", "b"}},
			{"broken: [", "b", []string{"b"}},
			{"{}", "b", []string{"b"}},
		} {
			writeFile("other.yaml", step.broken)
			writeFile("m.yaml", "saltpeter_maintenance: {machines: ["+step.machines+"]}\n")
			leader.mu.Lock()
			slices.Sort(leader.inMaintenance)
			if got := slices.Compact(leader.inMaintenance); !slices.Equal(got, step.want) {
				t.Errorf("%+v: unexpected maintenance %v", step, got)
			}
			leader.mu.Unlock()
		}
		stop()
	})
}

// Reload reports immediately whether the files are active.
func TestReload(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "at first", true)
		leader.addRevision("newer", false, "new")
		stop()
		stop = n.startLeading(leader, false)
		time.Sleep(10 * time.Second)
		for _, force := range []bool{false, true} {
			start := time.Now()
			got, err := n.Reload(n.t.Context(), ReloadRequest{Name: "ann", Force: force})
			if err != nil || got.Node != "n" || got.InForce != force || len(got.Problems) == 0 != force ||
				time.Since(start) > time.Second {
				t.Errorf("force %t: got %+v, %v after %s, want active only if forced, within 1s",
					force, got, err, time.Since(start))
			}
		}
		stop()
	})
}

// rereadingLeadership calls reread in the middle of the first activation attempt.
type rereadingLeadership struct {
	*fakeLeadership
	once   sync.Once
	reread func()
}

func (leader *rereadingLeadership) ActiveRevision() *model.Revision {
	leader.once.Do(leader.reread)
	return leader.fakeLeadership.ActiveRevision()
}

func (n *testNode) rereadFiles() {
	if _, err := n.watcher.Reload(n.t.Context()); err != nil {
		n.t.Error(err)
	}
}

func TestLeadKeepsForceIfFilesAreRereadDuringAttempt(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		leader.addRevision("restored", false, "old")
		go func() {
			const wasRestored = true
			_ = n.Lead(n.t.Context(), &rereadingLeadership{fakeLeadership: leader, reread: n.rereadFiles}, wasRestored)
		}()
		n.assertActive(leader, "after the restore", true)
	})
}

// The leader may retry a blocked activation between a user's request and the reread that follows it. The request must
// not apply to the files from before the reread.
func TestLeadAppliesRequestOnlyToRereadFiles(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		leader.addRevision("newer", false, "new")
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "at first", false)
		n.requestActivation(activationReasons{forced: true})
		n.assertActive(leader, "before the reread", false)
		n.rereadFiles()
		n.assertActive(leader, "after the reread", true)
		stop()
	})
}

// On a request such as SIGHUP, a node rereads its files immediately, whether or not it is the leader.
func TestFilesAreRereadOnRequest(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		ctx, cancel := context.WithCancel(n.t.Context())
		requests, done := make(chan struct{}), make(chan error)
		go func() { done <- n.ReloadOnRequest(ctx, requests) }()
		for _, text := range []string{"j: [", "j: {schedule: never, targets: m1, command: 'true'}\n"} {
			before, start := n.Digest(), time.Now()
			n.writeText(text)
			requests <- struct{}{}
			synctest.Wait()
			if n.Digest() == before || time.Since(start) > 0 {
				n.t.Errorf("%q was not read immediately", text)
			}
		}
		cancel()
		if err := <-done; err != nil {
			n.t.Error(err)
		}
	})
}

func TestTruncateProblems(t *testing.T) {
	f := &Files{node: &config.Node{ConfigDir: "/c"}}
	p := model.Diagnostic{Message: string(make([]byte, 924))} // 1 KiB including the fixed overhead
	for n, want := range map[int]int{0: 0, 200: 200, 201: 201, 5000: 201} {
		got := f.truncateDiagnostics(slices.Repeat([]model.Diagnostic{p}, n))
		if len(got) != want || (n > 200 && got[200].Message != fmt.Sprintf("%d more problems", n-200)) {
			t.Errorf("got %d problems from %d, want up to 200 plus a count of the rest", len(got), n)
		}
	}
}

func TestTruncateChanges(t *testing.T) {
	all := &api.ConfigChanges{
		Added: []string{"new"}, Removed: slices.Repeat([]string{strings.Repeat("x", 97)}, 5000), Settings: true,
	}
	got := truncateChanges(all)
	if n := len(got.Removed); n < 2000 || n > 2100 || got.LeftOut != 5000-n || len(got.Added) != 1 || !got.Settings ||
		len(all.Removed) != 5000 {
		t.Errorf("%d removals listed, %d left out, want 2000 to 2100 of 5000 listed", n, got.LeftOut)
	}
	if text := got.String(); !strings.HasSuffix(text, fmt.Sprintf("; and %d more", got.LeftOut)) {
		t.Error(text)
	}
}

// Files that changed while all nodes were down are activated before the scheduler starts. This happens only once, and
// only shortly after the node starts.
func TestStartupActivatesFilesChangedWhileDown(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{holders: MembersWithSameFiles{All: true, Majority: true, NewerThanActive: true}}
		leader.addRevision("before", false, "deleted", "j")
		n.ActivateAtStartup(n.t.Context(), leader)
		if leader.ActiveRevision().FilesDigest != n.Digest() {
			t.Error("the files are not active")
		}
		leader.addRevision("later", false, "j")
		n.ActivateAtStartup(n.t.Context(), leader)
		if leader.ActiveRevision().FilesDigest != "later" {
			t.Error("a second ActivateAtStartup changed the active config")
		}
	})
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		leader.addRevision("before", false, "deleted", "j")
		start := time.Now()
		n.ActivateAtStartup(n.t.Context(), leader)
		if elapsed := time.Since(start); leader.ActiveRevision().FilesDigest != "before" ||
			elapsed < startupAgreementTimeout ||
			elapsed > 2*startupAgreementTimeout {
			t.Errorf("files differ on other nodes: %s active after %s, want no change after the timeout",
				leader.ActiveRevision().FilesDigest, elapsed)
		}
	})
	runWithNode(t, func(n *testNode) {
		time.Sleep(2 * startupActivationPeriod)
		leader := &fakeLeadership{holders: MembersWithSameFiles{All: true, Majority: true, NewerThanActive: true}}
		leader.addRevision("before", false, "deleted", "j")
		n.ActivateAtStartup(n.t.Context(), leader)
		if leader.ActiveRevision().FilesDigest != "before" {
			t.Error("a node past its startup period changed the active config")
		}
	})
}
