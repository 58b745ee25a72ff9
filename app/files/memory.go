package files

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// memoryFile holds, in the data directory, what a node remembers of its files.
const memoryFile = "files.json"

// memory is what a node remembers of its files. By that it knows after a restart too what they were made from.
type memory struct {
	// Holds is what was active when this node last had the same files: what its files were made from.
	Holds contents `json:"holds"`
	// Files is the digest of the files that it has, and Over that of the files that were active when they changed last.
	Files string `json:"files"`
	Over  string `json:"over"`
	// Pushed says that the active configuration was pushed when this node last looked: then it listens as that says, and not as its files do.
	Pushed bool `json:"pushed,omitempty"`
}

// comparison is how files differ from what is active.
type comparison struct {
	files   *config.Result
	active  *saltpeter.Revision
	differs *api.ConfigChanges // nil where they are the same, or have errors
	// lost is what would be taken back of what became active since these files were made, by them who never had it.
	lost *api.ConfigChanges
}

func (f *Files) remember() {
	text, err := os.ReadFile(filepath.Join(f.node.DataDir, memoryFile))
	if err == nil {
		err = json.Unmarshal(text, &f.memory)
	}
	f.forgetful = err != nil
}

// Follow compares the files with what is active until ctx ends, whenever either changes.
func (f *Files) Follow(ctx context.Context, active func() *saltpeter.Revision) error {
	for {
		_, next := f.now()
		f.compareWith(active())
		select {
		case <-ctx.Done():
			return nil
		case <-next:
		case <-f.applied:
		}
	}
}

// Applied says that a configuration has become active.
func (f *Files) Applied() {
	sleep.Wake(f.applied)
}

// compareWith compares the newest files with what is active, and remembers what follows from that.
func (f *Files) compareWith(active *saltpeter.Revision) comparison {
	f.memoryMu.Lock()
	defer f.memoryMu.Unlock()
	r, _ := f.now()
	if c := f.compared; c.files == r && c.active == active {
		return c
	}
	c := comparison{files: r, active: active}
	f.followPush(r, active)
	if r.Digest == "" || active.Number == 0 {
		return c
	}
	changed := r.Digest != f.memory.Files
	if changed {
		f.memory.Files, f.memory.Over = r.Digest, active.FilesDigest
		if f.forgetful && !f.alone { // they may have been there before
			f.memory.Over = ""
		}
		f.forgetful = false
	}
	now, err := contentsOfRevision(active)
	var next contents
	if err == nil && r.OK() {
		next, err = contentsOfFiles(r)
	}
	switch {
	case err != nil:
		f.log.Warn("can't compare the files with the active configuration", "err", err)
	case !r.OK():
	case r.Digest == active.FilesDigest:
		f.memory.Holds, changed = now, true
	default:
		c.differs = changes(now, next, func(string) bool { return true })
		c.lost = changes(now, next, func(name string) bool { return f.memory.Holds[name] != now[name] })
	}
	if changed {
		f.saveMemory()
	}
	f.compared = c
	f.mu.Lock()
	defer f.mu.Unlock()
	f.over, f.differs = f.memory.Over, c.differs
	if active.Pushed { // they are to wait
		f.differs = nil
	}
	return c
}

// followPush remembers whether files wait, and which settings this node starts with the next time.
func (f *Files) followPush(r *config.Result, active *saltpeter.Revision) {
	if active.Number == 0 { // this node has just started
		return
	}
	f.mu.Lock()
	if f.pushed = nil; active.Pushed {
		f.pushed = active
	}
	f.mu.Unlock()
	switch began := active.Pushed != f.memory.Pushed; {
	case active.Pushed:
		f.keep(&active.Settings)
	case began && r.OK():
		f.keep(&r.Settings)
	}
	if active.Pushed != f.memory.Pushed {
		f.memory.Pushed = active.Pushed
		f.saveMemory()
	}
}

func (f *Files) saveMemory() {
	text, err := json.Marshal(f.memory)
	if err == nil {
		err = fileutil.WriteAtomic(filepath.Join(f.node.DataDir, memoryFile), text)
	}
	if err != nil {
		f.log.Warn("can't record which revision the files are based on", "err", err)
	}
}

// Over is the digest of the files that were active when this node's own changed last.
func (f *Files) Over() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.over
}

// Refresh reads the files now, and tells how they differ from what is active; nil where they don't, or are to wait.
func (f *Files) Refresh(ctx context.Context, active func() *saltpeter.Revision) (*api.ConfigChanges, error) {
	if _, err := f.watcher.Reload(ctx); err != nil {
		return nil, err
	}
	if now := active(); !now.Pushed {
		return f.compareWith(now).differs, nil
	}
	return nil, nil
}
