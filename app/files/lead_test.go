package files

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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/scheduler"
)

// state plays the replicated state and the other nodes.
type state struct {
	mu      sync.Mutex // guards the following
	past    []string   // the digests of what was active, and of what is
	active  *saltpeter.Revision
	known   string // the digest that a node had which announced it
	have    Holders
	refuses error
	covered []string // machines under maintenance
	by      string   // who had files become active last
	lagging error    // some member doesn't know wildcards
}

func (c *state) Active() *saltpeter.Revision {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active == nil {
		return &saltpeter.Revision{}
	}
	return c.active
}

// put makes a revision active that somebody else has made, with jobs that are told apart by a letter each.
func (c *state) put(digest string, pushed bool, jobs ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	rev := &saltpeter.Revision{Number: uint64(len(c.past)) + 1, FilesDigest: digest, Pushed: pushed, Actor: "ann", Settings: saltpeter.DefaultSettings()}
	for _, j := range jobs {
		rev.Jobs = append(rev.Jobs, saltpeter.JobDigest{Name: j, Digest: saltpeter.Digest{j[0]}})
	}
	c.past, c.active = append(c.past, digest), rev
}

func (c *state) Known(digest string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.past, digest)
}

func (c *state) Have(string, string) Holders {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.have
}

func (c *state) Announce(_ context.Context, digest string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = digest
	return nil
}

func (c *state) Maintain(_ context.Context, m saltpeter.FileMaintenance, whole bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lagging != nil {
		return c.lagging
	}
	if !whole {
		m.Machines = append(slices.Clone(c.covered), m.Machines...)
	}
	c.covered = m.Machines
	return nil
}

func (c *state) Activate(_ context.Context, r *config.Result, from uint64, by string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refuses != nil {
		return c.refuses
	}
	if c.known != r.Digest {
		return errors.New("nobody knows that this node has the files")
	}
	if from != uint64(len(c.past)) {
		return errors.New("made from another revision")
	}
	rev := &saltpeter.Revision{Number: from + 1, FilesDigest: r.Digest, Settings: r.Settings, Maintenance: r.Maintenance}
	for _, j := range r.Jobs {
		enc, err := j.Encode()
		if err != nil {
			return err
		}
		rev.Jobs = append(rev.Jobs, saltpeter.JobDigest{Name: j.Name, Digest: saltpeter.DigestOf(enc)})
	}
	c.past, c.active, c.by = append(c.past, r.Digest), rev, by
	return nil
}

func (c *state) set(have Holders, refuses error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.have, c.refuses = have, refuses
}

// node is a node's files in a bubble.
type node struct {
	*Files
	t   *testing.T
	dir string
}

// inBubble runs a test with the files of a node, a job "j" at first.
func inBubble(t *testing.T, test func(n *node)) {
	t.Helper()
	dir, data := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, dir: dir}
		n.write("j")
		n.Files = Open(&config.Node{Name: "n", ConfigDir: dir, DataDir: data, NodePort: 1, GossipPort: 2}, true, slog.New(slog.DiscardHandler), nil)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		first := n.Files // a test may replace n.Files
		go func() {
			defer close(ended)
			_ = first.Run(ctx) // its context's error
		}()
		test(n)
		cancel()
		<-ended
	})
}

// write gives the node files with one job.
func (n *node) write(job string) {
	n.t.Helper()
	n.writeText(job + ": {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
}

func (n *node) writeText(text string) {
	n.t.Helper()
	if err := os.WriteFile(filepath.Join(n.dir, "jobs.yaml"), []byte(text), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// lead has the node lead until the function that it gives is called.
func (n *node) lead(c *state, restored bool) (stop func()) {
	ctx, cancel := context.WithCancel(n.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Lead(ctx, c, restored) }()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			n.t.Error(err)
		}
	}
}

// check compares what is active a while later: the files as they are now, or the newest before.
func (n *node) check(c *state, when string, now bool) {
	n.t.Helper()
	time.Sleep(10 * time.Second)
	if (c.Active().FilesDigest == n.Digest()) != now {
		n.t.Errorf("%s: the files of this node are active: %t", when, !now)
	}
}

// writeJobs gives the node files with several jobs.
func (n *node) writeJobs(jobs ...string) {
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

// A change of leaders takes nothing back: the new one's files count when they change on it, when all nodes came to have them, or when most have what
// never was active. After a restore they count as they are.
func TestLeadershipAloneChangesNothing(t *testing.T) {
	inBubble(t, func(n *node) {
		c := &state{}
		stop := n.lead(c, false)
		n.check(c, "the first files of all", true)
		stop()
		first := n.Digest()
		c.put("newer", false, "j", "new")
		stop = n.lead(c, false)
		n.check(c, "files of before", false)
		if p := n.Problems(); len(p) != 1 || p[0].Level != config.LevelWarning || !strings.Contains(p[0].Message, "change j, saltpeter_config; remove new") {
			t.Errorf("problems %+v", p)
		}
		link := filepath.Join(n.dir, "unreadable.yaml")
		if err := os.Symlink("nowhere", link); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if err := os.Remove(link); err != nil {
			t.Fatal(err)
		}
		n.check(c, "they could not be read for a while", false)
		c.set(Holders{All: true, Most: true}, nil)
		n.check(c, "all nodes have them, as the one went that had others", false)
		c.set(Holders{All: true, Most: true, Came: true}, nil)
		n.check(c, "all nodes came to have them", true)
		c.set(Holders{}, nil)
		n.write("k")
		n.check(c, "new ones", true)
		n.write("j")
		n.check(c, "changed back while it leads", true)
		stop()

		n.write("follows")
		time.Sleep(10 * time.Second)
		stop = n.lead(c, false)
		n.check(c, "changed while another one led", false)
		c.set(Holders{Most: true}, nil)
		n.check(c, "copied to most nodes meanwhile", true)
		stop()

		n.write("j")
		time.Sleep(10 * time.Second)
		stop = n.lead(c, false)
		n.check(c, "most nodes have files of before", false)
		if n.Digest() != first {
			t.Error("they are others")
		}
		stop()
		stop = n.lead(c, true)
		n.check(c, "after a restore", true)
		stop()
	})
}

// Files that change on their leader count, but for those that would take back what they never had.
func TestFilesTakeNothingBackThatTheyNeverHad(t *testing.T) {
	inBubble(t, func(n *node) {
		n.writeJobs("a=1", "b=1")
		time.Sleep(10 * time.Second)
		c := &state{}
		stop := n.lead(c, false)
		n.check(c, "at first", true)
		stop()
		other := &node{t: n.t, dir: n.t.TempDir()} // has a changed, and a new job
		other.writeJobs("a=2", "b=1", "fresh=1")
		r := config.Load(other.dir)
		c.known = r.Digest
		if err := c.Activate(n.t.Context(), r, 1, ""); err != nil {
			t.Fatal(err)
		}
		stop = n.lead(c, false)
		for _, step := range []struct {
			jobs  []string
			wants string // empty = they count
		}{
			{[]string{"a=1", "b=2"}, "undo later changes: change a; remove fresh"},
			{[]string{"a=2", "b=2"}, "undo later changes: remove fresh"},
			{[]string{"a=2", "b=2", "fresh=1", "more=1"}, ""}, // the newest, and more
			{[]string{"b=2"}, ""}, // now they had all that they drop
		} {
			n.writeJobs(step.jobs...)
			n.check(c, strings.Join(step.jobs, " "), step.wants == "")
			if p := n.Problems(); (len(p) == 0) != (step.wants == "") || len(p) > 0 && !strings.Contains(p[0].Message, step.wants) {
				t.Errorf("%v: %+v", step.jobs, p)
			}
		}
		stop()
	})
}

// What a node remembers outlives it: files that were changed while the only node was down count at its next start, and those that were there before a push
// or another node's change do not.
func TestAnEditCountsAfterARestart(t *testing.T) {
	inBubble(t, func(n *node) {
		c := &state{have: Holders{All: true, Most: true}}
		stop := n.lead(c, false)
		n.check(c, "at first", true)
		stop()
		again := func(when string, counts bool) {
			ctx, cancel := context.WithCancel(n.t.Context())
			defer cancel()
			n.Files = Open(n.Files.node, true, slog.New(slog.DiscardHandler), nil)
			ended := make(chan struct{})
			go func() { defer close(ended); _ = n.Run(ctx) }()
			stop := n.lead(c, false)
			n.check(c, when, counts)
			stop()
			cancel()
			<-ended
		}
		n.write("edited")
		again("edited while it was down", true)
		c.put("of another node", false, "x")
		again("not edited", false)
		c.put("pushed", true, "y")
		n.write("waits")
		again("edited after a push", false)
	})
}

// After a push the files wait, broken or not and whatever changes, until a person has them count again.
func TestFilesWaitAfterAPush(t *testing.T) {
	inBubble(t, func(n *node) {
		c := &state{have: Holders{All: true, Most: true, Came: true}}
		stop := n.lead(c, false)
		n.check(c, "at first", true)
		c.put("pushed", true, "j")
		n.write("k")
		n.check(c, "changed", false)
		if p := n.Problems(); len(p) != 0 {
			t.Errorf("problems %+v", p)
		}
		got, err := n.Reload(n.t.Context(), ReloadRequest{})
		if p := got.Problems; err != nil || got.InForce || len(p) != 1 || p[0].Level != config.LevelNote || !strings.Contains(p[0].Message, "pushed by ann, and these files would add k; ") {
			t.Errorf("%+v, %v", got, err)
		}
		n.writeText("k: {schedule: never, targets: m1}\n")
		got, err = n.Reload(n.t.Context(), ReloadRequest{Source: true})
		if err != nil || got.InForce || got.Changes != nil || len(got.Problems) == 0 || got.Problems[0].Level != config.LevelError || !c.Active().Pushed {
			t.Errorf("broken files: %+v, %v", got, err)
		}
		if p := n.Problems(); len(p) == 0 || p[0].Level != config.LevelWarning {
			t.Errorf("problems %+v", p)
		}
		n.write("k")
		for _, dry := range []bool{true, false} {
			got, err := n.Reload(n.t.Context(), ReloadRequest{Source: true, DryRun: dry, Actor: saltpeter.Actor{Name: "bob"}})
			if err != nil || got.InForce == dry || len(got.Problems) != 0 || !slices.Equal(got.Changes.Added, []string{"k"}) || c.Active().Pushed != dry {
				t.Errorf("dry run %t: %+v, %v", dry, got, err)
			}
		}
		if c.by != "bob" {
			t.Errorf("by %q", c.by)
		}
		c.put(n.Digest(), true, "j") // the same files
		if got, err := n.Reload(n.t.Context(), ReloadRequest{}); err != nil || !got.InForce || !c.Active().Pushed {
			t.Errorf("%+v, %v", got, err)
		}
		if got, err := n.Reload(n.t.Context(), ReloadRequest{Source: true}); err != nil || !got.InForce || c.Active().Pushed {
			t.Errorf("%+v, %v", got, err)
		}
		stop()
	})
}

// Addresses and ports count from a node's next start on. After a push those are meant that were pushed, and its own once files count again.
func TestANodeStartsAsWasPushed(t *testing.T) {
	inBubble(t, func(n *node) {
		n.writeText("saltpeter_config: {api_ws_port: 7001}\n")
		c, port := &state{}, func() int {
			again := Open(n.Files.node, true, slog.New(slog.DiscardHandler), nil)
			return again.StartSettings().APIPort
		}
		c.put("pushed", true, "j")
		c.active.Settings.APIPort = 7002
		n.compareWith(c.Active())
		if got := port(); got != 7002 {
			t.Errorf("after a push it starts on %d", got)
		}
		if p := n.Problems(); len(p) != 1 || !strings.Contains(p[0].Message, "7002") {
			t.Errorf("problems %+v", p)
		}
		if _, err := n.watcher.Reload(n.t.Context()); err != nil {
			t.Fatal(err)
		}
		c.put("files", false, "j")
		n.compareWith(c.Active())
		if got := port(); got != 7001 {
			t.Errorf("when files count again it starts on %d", got)
		}
	})
}

// Valid files that can't become active are a problem that the status shows until they are.
func TestProblemsTellWhatKeepsFilesFromBeingActive(t *testing.T) {
	inBubble(t, func(n *node) {
		c := &state{refuses: errors.New("too large")}
		stop := n.lead(c, false)
		n.check(c, "while it fails", false)
		if p := n.Problems(); len(p) != 1 || p[0].Message != "not active: too large" || p[0].Level != config.LevelError {
			t.Errorf("problems %+v", p)
		}
		c.set(Holders{}, scheduler.ErrNotLeading)
		time.Sleep(10 * time.Second)
		c.set(Holders{}, nil)
		n.check(c, "after that", true)
		if p := n.Problems(); len(p) != 0 {
			t.Errorf("problems %+v", p)
		}
		stop()
	})
}

// What good files say of maintenance counts while another one is broken. What a broken one may say stays as it was. What some member does not
// understand is told, and comes into force when it does.
func TestMaintenanceOfTheFiles(t *testing.T) {
	inBubble(t, func(n *node) {
		put := func(name, text string) {
			if err := os.WriteFile(filepath.Join(n.dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
		}
		c := &state{lagging: errors.New("n2 is too old")}
		stop := n.lead(c, false)
		put("m.yaml", "saltpeter_maintenance: {machines: [a]}\n")
		got, err := n.Reload(n.t.Context(), ReloadRequest{})
		if err != nil || !got.InForce || len(got.Problems) != 1 || !strings.Contains(got.Problems[0].Message, "n2 is too old") {
			t.Errorf("%+v %v", got, err)
		}
		c.mu.Lock()
		c.lagging = nil
		c.mu.Unlock()
		time.Sleep(10 * time.Second)
		for _, step := range []struct {
			broken, machines string
			want             []string
		}{
			{"{}", "a", []string{"a"}}, {"saltpeter_maintenance: {machines: [", "b", []string{"a", "b"}}, {"broken: [", "b", []string{"b"}}, {"{}", "b", []string{"b"}},
		} {
			put("other.yaml", step.broken)
			put("m.yaml", "saltpeter_maintenance: {machines: ["+step.machines+"]}\n")
			c.mu.Lock()
			slices.Sort(c.covered)
			if got := slices.Compact(c.covered); !slices.Equal(got, step.want) {
				t.Errorf("%+v: %v", step, got)
			}
			c.mu.Unlock()
		}
		stop()
	})
}

// Who asks for it learns at once whether the files are active.
func TestReload(t *testing.T) {
	inBubble(t, func(n *node) {
		c := &state{}
		stop := n.lead(c, false)
		n.check(c, "at first", true)
		c.put("newer", false, "new")
		stop()
		stop = n.lead(c, false)
		time.Sleep(10 * time.Second)
		for _, force := range []bool{false, true} {
			began := time.Now()
			got, err := n.Reload(n.t.Context(), ReloadRequest{Actor: saltpeter.Actor{Name: "ann"}, Force: force})
			if err != nil || got.Node != "n" || got.InForce != force || len(got.Problems) == 0 != force || time.Since(began) > time.Second {
				t.Errorf("force %t: %+v, %v after %s", force, got, err, time.Since(began))
			}
		}
		stop()
	})
}

// A node that is told to, as by SIGHUP, reads its files at once, whether it leads or not.
func TestFilesAreReadWhenSomebodyAsks(t *testing.T) {
	inBubble(t, func(n *node) {
		ctx, cancel := context.WithCancel(n.t.Context())
		asked, ended := make(chan struct{}), make(chan error)
		go func() { ended <- n.ReadWhen(ctx, asked) }()
		for _, text := range []string{"j: [", "j: {schedule: never, targets: m1, command: 'true'}\n"} {
			before, began := n.Digest(), time.Now()
			n.writeText(text)
			asked <- struct{}{}
			synctest.Wait()
			if n.Digest() == before || time.Since(began) > 0 {
				n.t.Errorf("%q was not read at once", text)
			}
		}
		cancel()
		if err := <-ended; err != nil {
			n.t.Error(err)
		}
	})
}

func TestReloadTellsAsManyProblemsAsFit(t *testing.T) {
	f := &Files{node: &config.Node{ConfigDir: "/c"}}
	p := saltpeter.Problem{Message: string(make([]byte, 924))} // 1 KiB with what is counted for the rest
	for n, want := range map[int]int{0: 0, 200: 200, 201: 201, 5000: 201} {
		got := f.shorten(slices.Repeat([]saltpeter.Problem{p}, n))
		if len(got) != want || n > 200 && got[200].Message != fmt.Sprintf("%d more problems", n-200) {
			t.Errorf("%d of %d", len(got), n)
		}
	}
}

func TestReloadNamesAsManyChangesAsFit(t *testing.T) {
	all := &api.ConfigChanges{Added: []string{"new"}, Removed: slices.Repeat([]string{strings.Repeat("x", 97)}, 5000), Settings: true}
	got := shortenChanges(all)
	if n := len(got.Removed); n < 2000 || n > 2100 || got.LeftOut != 5000-n || len(got.Added) != 1 || !got.Settings || len(all.Removed) != 5000 {
		t.Errorf("%d named, %d left out", n, got.LeftOut)
	}
	if text := got.String(); !strings.HasSuffix(text, fmt.Sprintf("; and %d more", got.LeftOut)) {
		t.Error(text)
	}
}

// What changed while all nodes were down is active before the scheduler begins: once, and soon after the start only.
func TestFilesThatChangedWhileDownComeFirst(t *testing.T) {
	inBubble(t, func(n *node) {
		c := &state{have: Holders{All: true, Most: true, Came: true}}
		c.put("before", false, "deleted", "j")
		n.Begin(n.t.Context(), c)
		if c.Active().FilesDigest != n.Digest() {
			t.Error("the files are not active")
		}
		c.put("later", false, "j")
		n.Begin(n.t.Context(), c)
		if c.Active().FilesDigest != "later" {
			t.Error("another leadership changed what is active")
		}
	})
	inBubble(t, func(n *node) {
		c := &state{}
		c.put("before", false, "deleted", "j")
		began := time.Now()
		n.Begin(n.t.Context(), c)
		if took := time.Since(began); c.Active().FilesDigest != "before" || took < beginWait || took > 2*beginWait {
			t.Errorf("files that other nodes don't have: %s is active after %s", c.Active().FilesDigest, took)
		}
	})
	inBubble(t, func(n *node) {
		time.Sleep(2 * justStarted)
		c := &state{have: Holders{All: true, Most: true, Came: true}}
		c.put("before", false, "deleted", "j")
		if n.Begin(n.t.Context(), c); c.Active().FilesDigest != "before" {
			t.Error("a node that has run for long changed what is active")
		}
	})
}
