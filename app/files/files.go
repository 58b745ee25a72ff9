package files

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/fileutil"
)

// Files is this node's configuration directory: what it says by now.
type Files struct {
	node    *config.Node
	alone   bool // no other node connects to this one
	log     *slog.Logger
	watcher *config.Watcher
	start   saltpeter.Settings

	mu      sync.Mutex // guards the following
	kept    []byte     // what stands in settingsFile
	latest  *config.Result
	changed chan struct{} // closed at the next change

	// What became of the files while this node leads:
	tried   *config.Result // the newest that are active, or could not become so
	failed  error          // why tried are not active; nil where their own errors are the reason
	next    chan struct{}  // closed when tried changes
	request reason         // what a person wants

	over    string              // see Over
	differs *api.ConfigChanges  // how the files differ from what is active; nil if they don't, or are to wait
	pushed  *saltpeter.Revision // what is active if a person has pushed it: the files wait

	applied chan struct{} // capacity 1: a configuration has become active

	opened time.Time
	begun  bool // Begin was called; it is by one goroutine at a time

	memoryMu  sync.Mutex // held over a change of what the node remembers, so that none is lost; guards the following
	memory    memory
	forgetful bool // it remembers nothing
	compared  comparison
}

// Before gives the settings with which a node started last, from the files or a push; false where it never did.
func Before(n *config.Node) (saltpeter.Settings, bool) {
	set := saltpeter.DefaultSettings()
	text, err := os.ReadFile(filepath.Join(n.DataDir, settingsFile))
	return set, err == nil && json.Unmarshal(text, &set) == nil
}

// Open reads the files of a node. Alone says that no other node connects to it. Progress, which may be nil, hears how far that is.
func Open(n *config.Node, alone bool, log *slog.Logger, progress func(percent int)) *Files {
	f := &Files{node: n, alone: alone, log: log, changed: make(chan struct{}), next: make(chan struct{}), applied: make(chan struct{}, 1), opened: time.Now()}
	f.kept, _ = os.ReadFile(filepath.Join(n.DataDir, settingsFile)) // without it the start is a first one
	f.remember()
	f.watcher = config.NewWatcher(n.ConfigDir, log, f.deliver, progress)
	f.start = f.latest.Settings
	if before := saltpeter.DefaultSettings(); (f.memory.Pushed || !f.latest.OK()) && json.Unmarshal(f.kept, &before) == nil {
		f.start = before // wrappers of running commands look for this node where it listened
	}
	for _, p := range n.Exposed(f.start) {
		log.Warn("configuration", "problem", p.String())
	}
	return f
}

// Run follows changes of the files until ctx ends.
func (f *Files) Run(ctx context.Context) error { return f.watcher.Run(ctx) }

// ReadWhen has the files read at once each time that somebody asks for it, until ctx ends.
func (f *Files) ReadWhen(ctx context.Context, asked <-chan struct{}) error {
	for {
		select {
		case <-asked:
			if _, err := f.watcher.Reload(ctx); err != nil {
				return nil //nolint:nilerr // the node stops
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// settingsFile holds, in the data directory, the settings that this node's files had when they were last without errors, or those that were pushed.
const settingsFile = "settings.json"

// keep writes down the settings of files without errors, or pushed ones. Who calls it holds memoryMu.
func (f *Files) keep(s *saltpeter.Settings) {
	text, err := json.Marshal(s)
	f.mu.Lock()
	same := bytes.Equal(text, f.kept)
	f.mu.Unlock()
	if err == nil && !same {
		err = fileutil.WriteAtomic(filepath.Join(f.node.DataDir, settingsFile), text)
	}
	if err != nil {
		f.log.Warn("can't save the settings: a restart with errors in the files would use older ones", "err", err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept = text
}

func (f *Files) deliver(r *config.Result) {
	f.memoryMu.Lock()
	if r.OK() && !f.memory.Pushed {
		f.keep(&r.Settings)
	}
	f.memoryMu.Unlock()
	r.Settings = f.node.Override(r.Settings)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.latest = r
	close(f.changed)
	f.changed = make(chan struct{})
}

// now gives the newest files, with a channel that is closed at their next change.
func (f *Files) now() (*config.Result, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.latest, f.changed
}

// StartSettings are those of this node's start: its ports come from them.
func (f *Files) StartSettings() saltpeter.Settings { return f.start }

// Valid gives the files as they are by now, nil if they have errors.
func (f *Files) Valid() *config.Result {
	if r, _ := f.now(); r.OK() {
		return r
	}
	return nil
}

// Digest tells these files from others; empty while they can't be read.
func (f *Files) Digest() string {
	r, _ := f.now()
	return r.Digest
}

// Source tells where a job stands in the files, empty if they have another definition of it, or none.
func (f *Files) Source(job string, definition saltpeter.Digest) string {
	r, _ := f.now()
	for _, j := range r.Jobs {
		if j.Name != job {
			continue
		}
		if enc, err := j.Encode(); err == nil && saltpeter.DigestOf(enc) == definition {
			return j.Source
		}
	}
	return ""
}

// Problems lists what is wrong with the files, without the lines' text, which may hold what not everybody may read. While files wait after a push,
// none of it is an error.
func (f *Files) Problems() []saltpeter.Problem {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pushed != nil {
		return f.waitingProblems()
	}
	out := f.ownProblems()
	if f.untouched() {
		out = nil
	} else if f.latest.OK() {
		out = append(out, f.restartProblems(f.latest.Settings)...)
	}
	if f.latest.Counts.Jobs == 0 && (f.untouched() || f.latest.OK()) {
		out = append(out, saltpeter.Problem{File: f.node.ConfigDir, Level: config.LevelNote, Message: "contains no jobs yet", Hint: "add a file such as hello.yaml: it becomes active within seconds"})
	}
	out = append(out, f.node.Exposed(f.latest.Settings)...)
	if f.failed != nil {
		out = append(out, f.notInForce())
	}
	if leads := f.tried != nil; !leads && f.latest.OK() && f.differs != nil && !f.differs.Empty() {
		out = append(out, saltpeter.Problem{File: f.node.ConfigDir, Level: config.LevelWarning, Message: "this node's files differ from the active configuration: they would " + f.differs.String(),
			Hint: "copy the same files to all nodes; they apply when they change on the leader"})
	}
	return out
}

// ownProblems are those of the files themselves.
func (f *Files) ownProblems() []saltpeter.Problem {
	out := config.News(f.latest.Problems)
	for i := range out {
		out[i].Source = ""
	}
	return out
}

// waitingProblems are what is to be known of files that wait. A node may have none then.
func (f *Files) waitingProblems() (out []saltpeter.Problem) {
	if f.latest.Counts.Files > 0 {
		out = f.ownProblems()
	}
	for i := range out {
		if out[i].Level == config.LevelError {
			out[i].Level = config.LevelWarning
		}
	}
	return append(append(out, f.restartProblems(f.pushed.Settings)...), f.node.Exposed(f.pushed.Settings)...)
}

// notInForce says why good files are not active where this node leads.
func (f *Files) notInForce() saltpeter.Problem {
	p := saltpeter.Problem{File: f.node.ConfigDir, Level: config.LevelError, Message: "not active: " + f.failed.Error(),
		Hint: "the previous configuration stays active; the node keeps trying"}
	if h, ok := errors.AsType[*held](f.failed); ok {
		p.Level, p.Hint = h.level, h.hint
	}
	if errors.Is(f.failed, errMaintenance) {
		p.Level, p.Message, p.Hint = config.LevelWarning, f.failed.Error(), "everything else is active; the node keeps trying"
	}
	return p
}

// untouched says that nobody has written a file for this node yet. On a node that had files before, and in a cluster whose other nodes
// may have them, their absence is a fault.
func (f *Files) untouched() bool { return f.latest.Counts.Files == 0 && f.alone && len(f.kept) == 0 }

// restartProblems says what of the settings waits for the next start of this node: until then it listens where it began to.
func (f *Files) restartProblems(set saltpeter.Settings) []saltpeter.Problem {
	p := saltpeter.Problem{File: f.node.ConfigDir, Level: config.LevelWarning}
	is, will := config.Effective(*f.node, f.start), config.Effective(*f.node, set)
	switch err := will.Check(f.alone); {
	case err != nil:
		p.Message = "this node could not restart with these settings: " + err.Error()
	case is.Wrapper != will.Wrapper || !slices.Equal(is.API, will.API):
		p.Message = fmt.Sprintf("this node listens on %s (API) and %s (wrappers); its settings say %s and %s",
			strings.Join(is.API, " "), is.Wrapper, strings.Join(will.API, " "), will.Wrapper)
		p.Hint = "they apply after the next restart"
	default:
		return nil
	}
	return []saltpeter.Problem{p}
}
