package configsync

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// Every node has its own copy of the configuration files, but the cluster has only one active configuration. It comes
// from the leader's files (see Lead), unless a user has pushed one through the API. While a pushed configuration is
// active, all nodes ignore their files.

// Files tracks the current contents of this node's configuration directory.
type Files struct {
	// Definition looks up a job of the active configuration. Set it before Run is called.
	Definition func(model.Digest) (*model.Job, bool)

	node          *config.Node
	standalone    bool // no other node connects to this one
	log           *slog.Logger
	watcher       *config.Watcher
	startSettings model.Settings

	mu            sync.Mutex     // guards the fields from here to pushed
	savedSettings []byte         // the contents of settingsFile
	latest        *config.Result // the most recently read files
	changed       chan struct{}  // closed and replaced when latest changes

	// While this node is the leader, Lead tries to activate each new version of the files. These fields track that.
	attempted      *config.Result    // the files of the last attempt, successful or not
	activateErr    error             // why that attempt failed; nil if it succeeded or if the files have errors
	attemptDone    chan struct{}     // closed and replaced after each attempt
	queuedRequests activationReasons // users' requests that wait for the files to be read again
	readyRequests  activationReasons // users' requests for the latest files that Lead has not picked up yet

	// baseDigest identifies the configuration that the last edit of this node's files was based on. It is the digest of
	// the files that were active in the cluster at that time.
	baseDigest string
	// diff is how the files differ from the active configuration. It is nil if they are the same, have errors, or are
	// ignored after a push.
	diff *api.ConfigChanges
	// pushed is the active revision if a user pushed it, and otherwise nil. While it is set, the files are ignored.
	pushed *model.Revision

	applied chan struct{} // signaled when a configuration becomes active; capacity 1

	openedAt       time.Time
	triedAtStartup bool // ActivateAtStartup has run; needs no lock, because its calls never overlap

	// stateMu guards the fields below. It is held for a whole update of the persisted state, so that no update is lost.
	stateMu        sync.Mutex
	state          persistedConfigBaseline // the contents of stateFile, which survives restarts
	stateMissing   bool                    // stateFile could not be read at startup
	lastComparison configComparison
	unchecked      *config.Result // latest, before adaptFilesTo
}

// Open reads a node's configuration files. isStandalone means that no other node connects to this one. If onProgress is
// not nil, Open calls it with the percentage read so far.
func Open(n *config.Node, isStandalone bool, log *slog.Logger, onProgress func(percent int)) *Files {
	f := &Files{
		Definition:  func(model.Digest) (*model.Job, bool) { return nil, false },
		node:        n,
		standalone:  isStandalone,
		log:         log,
		changed:     make(chan struct{}),
		attemptDone: make(chan struct{}),
		applied:     make(chan struct{}, 1),
		openedAt:    time.Now(),
	}

	// Ignore the error: without saved settings, this counts as the node's first start.
	f.savedSettings, _ = os.ReadFile(filepath.Join(n.DataDir, settingsFile))
	f.loadPersistedState()
	watcherLog := slog.New(watcherLogHandler{log.Handler(), f})
	f.watcher = config.NewWatcher(n.ConfigDir, watcherLog, f.setLatestFiles, onProgress) // also sets f.latest
	f.startSettings = f.chooseStartSettings()

	for _, p := range n.SecurityWarnings(f.startSettings) {
		log.Warn("configuration", "problem", p.String())
	}
	return f
}

// watcherLogHandler drops the warnings about files that a pushed configuration overrides.
type watcherLogHandler struct {
	slog.Handler
	files *Files
}

func (h watcherLogHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.Handler.Enabled(ctx, level) && (level < slog.LevelWarn || !h.files.IsPushed())
}

// chooseStartSettings returns the settings that the node starts with. Normally they come from the configuration files.
//
// If the files have errors, or if the node last ran with a pushed configuration, it prefers the settings that the node
// saved earlier. The node then keeps its ports, so the wrappers of running commands can reconnect.
func (f *Files) chooseStartSettings() model.Settings {
	if f.latest.OK() && !f.state.Pushed {
		return f.latest.Settings
	}
	saved := model.DefaultSettings()
	if err := json.Unmarshal(f.savedSettings, &saved); err != nil {
		return f.latest.Settings // there are no usable saved settings
	}
	return saved
}

// Run watches the files for changes until ctx ends.
func (f *Files) Run(ctx context.Context) error { return f.watcher.Run(ctx) }

// ReloadOnRequest rereads the configuration files each time a value arrives on the channel, until ctx ends.
func (f *Files) ReloadOnRequest(ctx context.Context, requests <-chan struct{}) error {
	for {
		select {
		case <-requests:
			if _, err := f.watcher.Reload(ctx); err != nil {
				return nil //nolint:nilerr // the node is shutting down
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// setLatestFiles stores newly read configuration files, and wakes the goroutines that wait for a change. The file
// watcher calls it.
func (f *Files) setLatestFiles(r *config.Result) {
	f.stateMu.Lock()
	defer f.stateMu.Unlock()

	settings := r.Settings
	r.Settings = f.node.ApplySearchOverrides(settings) // apply node options such as --elasticsearch
	f.unchecked = r
	if active := f.lastComparison.active; active != nil {
		r = f.adaptFilesTo(active)
	}

	// Save valid settings for the next start, unless a pushed configuration overrides them.
	if r.OK() && !f.state.Pushed {
		f.saveSettings(&settings)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.readyRequests = f.readyRequests.merge(f.queuedRequests)
	f.queuedRequests = activationReasons{}
	f.replaceLatest(r)
}

// adaptFilesTo returns the files as they would replace the active revision. The caller must hold stateMu.
func (f *Files) adaptFilesTo(active *model.Revision) *config.Result {
	files := f.unchecked
	if files.Digest == "" || files.Digest != f.state.LastActive {
		files = files.CheckAgainst(active, f.Definition)
	}
	return keepStoredCalendars(files, active, f.Definition)
}

// replaceLatest stores r as the latest files, and wakes the goroutines that wait for a change. The caller must hold
// stateMu and mu.
func (f *Files) replaceLatest(r *config.Result) {
	f.latest = r
	close(f.changed)
	f.changed = make(chan struct{})
}

// latestFiles returns the most recently read configuration files, and a channel that is closed when they next change.
func (f *Files) latestFiles() (*config.Result, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.latest, f.changed
}

// StartSettings returns the settings that this node started with, which determine its ports.
func (f *Files) StartSettings() model.Settings { return f.startSettings }

// LastValidSettings returns the settings with which this node would start now.
func (f *Files) LastValidSettings() model.Settings {
	f.stateMu.Lock()
	defer f.stateMu.Unlock()
	return f.chooseStartSettings()
}

// IsPushed reports whether the last active configuration that this node saw was pushed.
func (f *Files) IsPushed() bool {
	f.stateMu.Lock()
	defer f.stateMu.Unlock()
	return f.state.Pushed
}

// LatestValid returns the most recently read configuration files, or nil if they have errors.
func (f *Files) LatestValid() *config.Result {
	if r, _ := f.latestFiles(); r.OK() {
		return r
	}
	return nil
}

// Digest returns the digest of the latest files, or "" if they can't be read.
func (f *Files) Digest() string {
	r, _ := f.latestFiles()
	return r.Digest
}

// JobLocation returns the file and line that define a job, such as "jobs.yaml:2". It returns "" if the configuration
// files have no job with the given name and digest.
func (f *Files) JobLocation(job string, definition model.Digest) string {
	r, _ := f.latestFiles()
	for _, j := range r.Jobs {
		if j.Name != job {
			continue
		}
		if enc, err := j.Encode(); err == nil && model.DigestOf(enc) == definition {
			return j.Source
		}
	}
	return ""
}

// settingsFile is the name of the file in the data directory that stores the last valid settings. The node starts with
// them if its configuration files have errors, or if a pushed configuration overrides the files.
const settingsFile = "settings.json"

// LastStartSettings returns the settings that the node saved the last time it ran. The second result is false if there
// are none.
func LastStartSettings(n *config.Node) (model.Settings, bool) {
	settings := model.DefaultSettings()
	text, err := os.ReadFile(filepath.Join(n.DataDir, settingsFile))
	if err == nil {
		err = json.Unmarshal(text, &settings)
	}
	return settings, err == nil
}

// saveSettings writes settings to settingsFile if they have changed. The caller must hold stateMu, which serializes the
// writes. f.mu is not held during the write, so that readers don't wait for the disk.
func (f *Files) saveSettings(settings *model.Settings) {
	text, err := json.Marshal(settings)
	f.mu.Lock()
	unchanged := bytes.Equal(text, f.savedSettings)
	f.mu.Unlock()
	if err == nil && !unchanged {
		err = fileutil.WriteAtomic(filepath.Join(f.node.DataDir, settingsFile), text)
	}
	if err != nil {
		f.log.Warn("can't save the settings: a restart with errors in the files would use older ones", "err", err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.savedSettings = text
}
