package configsync

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A node must be able to tell whether its configuration files are newer or older than the active configuration. So it
// remembers a baseline: the last active configuration that matched its files. If a job in the active configuration has
// changed since that baseline, and the files disagree with it, then the files would undo a newer change. The baseline
// is saved to disk, because the files can be edited while the node is down.

// stateFile is the name of the file in the data directory that stores the persistedConfigBaseline.
const stateFile = "files.json"

// persistedConfigBaseline helps a node tell whether its configuration files are newer or older than the active
// configuration. It is saved in stateFile, and kept in memory in Files.state.
type persistedConfigBaseline struct {
	// Holds is the baseline. It has a digest for each job, one for the settings, and one for the maintenance windows.
	Holds configDigests `json:"holds"`
	// Files is the digest of this node's files at the last comparison.
	Files string `json:"files"`
	// Over is the digest of the files that were active when this node's files last changed, or "" if that is unknown.
	// Unlike the baseline, those files need not have matched this node's. [Files.BaseDigest] returns it.
	Over string `json:"over"`
	// LastActive is the digest of this node's files when they were last active. Those files are no edit, and so must
	// load even after a restore has activated older jobs.
	LastActive string `json:"last_active,omitempty"`
	// Pushed is set if the last active configuration that this node saw was pushed by a user. The node then takes its
	// listen addresses from the pushed settings instead of its own files.
	Pushed bool `json:"pushed,omitempty"`
}

// configComparison is the result of comparing a node's configuration files with the active configuration.
type configComparison struct {
	files  *config.Result
	active *model.Revision
	diff   *api.ConfigChanges // nil if the files are the active ones or have errors
	// reverted is the part of diff that would undo changes made since the files were last active.
	reverted *api.ConfigChanges
}

// TrackActive compares this node's configuration files with the cluster's active configuration. It repeats the
// comparison whenever either side changes, until ctx ends. The callback must return the currently active revision.
func (f *Files) TrackActive(ctx context.Context, active func() *model.Revision) error {
	for {
		_, filesChanged := f.latestFiles()
		f.compareWithActive(active())
		select {
		case <-ctx.Done():
			return nil
		case <-filesChanged:
		case <-f.applied:
		}
	}
}

// NotifyApplied notifies [Files.TrackActive] that a configuration has become active.
func (f *Files) NotifyApplied() {
	sleep.NotifyNonBlocking(f.applied)
}

// compareWithActive compares the latest configuration files with the active configuration. It also brings the
// persistedConfigBaseline on disk up to date.
func (f *Files) compareWithActive(active *model.Revision) configComparison {
	f.stateMu.Lock()
	defer f.stateMu.Unlock()
	files, _ := f.latestFiles()
	if c := f.lastComparison; c.files == files && c.active == active {
		return c // neither has changed since the last call
	}

	// Some errors, and the text of large calendars, depend on the active revision. It may have changed since the files
	// were read.
	checked := f.adaptFilesTo(active)
	hasSameCalendars := slices.EqualFunc(checked.Jobs, files.Jobs, haveSameCalendarText)
	if checked.Counts.Errors != files.Counts.Errors || !hasSameCalendars {
		files = checked
		f.mu.Lock()
		f.replaceLatest(files)
		f.mu.Unlock()
	}

	c := configComparison{files: files, active: active}
	f.recordConfigSourceAndSettings(files, active)
	if files.Digest == "" || active.Number == 0 {
		return c // the files are unreadable, or no configuration is active yet
	}

	filesChanged := files.Digest != f.state.Files
	if filesChanged {
		f.recordFilesChange(files, active)
	}
	baselineUpdated, err := f.diffOrUpdateBaseline(&c)
	if err != nil {
		f.log.Warn("can't compare the files with the active configuration", "err", err)
	}
	if filesChanged || baselineUpdated {
		f.savePersistedState()
	}
	f.lastComparison = c

	// Publish the result in the fields that mu guards, which can be read without waiting for stateMu.
	f.mu.Lock()
	defer f.mu.Unlock()
	f.baseDigest = f.state.Over
	f.diff = c.diff
	// The files are ignored after a push.
	if active.Pushed {
		f.diff = nil
	}
	return c
}

// diffOrUpdateBaseline compares this node's configuration files with the active configuration. If they differ, it sets
// c.diff and c.reverted. If they match, it records the active configuration as the baseline for later comparisons.
//
// It does nothing if the files have errors. The caller must hold stateMu.
func (f *Files) diffOrUpdateBaseline(c *configComparison) (baselineUpdated bool, err error) {
	activeDigests, err := revisionDigests(c.active)
	if err != nil {
		return false, err
	}
	if !c.files.OK() {
		return false, nil
	}
	newDigests, err := fileDigests(c.files)
	if err != nil {
		return false, err
	}

	if c.files.Digest == c.active.FilesDigest {
		f.state.Holds = activeDigests
		f.state.LastActive = c.files.Digest
		return true, nil
	}
	baseline := f.state.Holds
	changedSinceBaseline := func(name string) bool { return baseline[name] != activeDigests[name] }
	c.diff = diffDigests(activeDigests, newDigests)
	c.reverted = diffSelectedDigests(activeDigests, newDigests, changedSinceBaseline)
	return false, nil
}

// recordFilesChange notes which configuration was active when this node's files changed. The caller must hold stateMu.
func (f *Files) recordFilesChange(files *config.Result, active *model.Revision) {
	f.state.Files = files.Digest
	f.state.Over = active.FilesDigest
	// Without saved state, it is unknown when the files changed. They may be older than the active ones, unless
	// this node is standalone, so that no other node can have activated newer files.
	if f.stateMissing && !f.standalone {
		f.state.Over = ""
	}
	f.stateMissing = false
}

// recordConfigSourceAndSettings records whether the active revision was pushed by a user or came from files. It also
// saves the settings that the node should use at its next start. The caller must hold stateMu.
func (f *Files) recordConfigSourceAndSettings(files *config.Result, active *model.Revision) {
	// This node has just started and has no revision yet.
	if active.Number == 0 {
		return
	}
	f.mu.Lock()
	f.pushed = nil
	if active.Pushed {
		f.pushed = active
	}
	f.mu.Unlock()

	sourceChanged := active.Pushed != f.state.Pushed
	switch {
	case active.Pushed:
		f.saveSettings(&active.Settings)
	case sourceChanged && files.OK(): // the files have replaced a pushed revision
		f.saveSettings(&files.Settings)
	}
	if sourceChanged {
		f.state.Pushed = active.Pushed
		f.savePersistedState()
	}
}

func (f *Files) loadPersistedState() {
	text, err := os.ReadFile(filepath.Join(f.node.DataDir, stateFile))
	if err == nil {
		err = json.Unmarshal(text, &f.state)
	}
	f.stateMissing = err != nil
}

func (f *Files) savePersistedState() {
	text, err := json.Marshal(f.state)
	if err == nil {
		err = fileutil.WriteAtomic(filepath.Join(f.node.DataDir, stateFile), text)
	}
	if err != nil {
		f.log.Warn("can't record which revision the files are based on", "err", err)
	}
}

// BaseDigest identifies the configuration on which the last edit of this node's files was based. It returns the digest
// of the configuration files that were active in the cluster at the time of that edit.
func (f *Files) BaseDigest() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.baseDigest
}

// Refresh rereads the configuration files and returns how they differ from the active configuration. It returns nil if
// there is no difference, or if a pushed configuration overrides the files.
func (f *Files) Refresh(ctx context.Context, active func() *model.Revision) (*api.ConfigChanges, error) {
	if _, err := f.watcher.Reload(ctx); err != nil {
		return nil, err
	}
	revision := active()
	if revision.Pushed {
		return nil, nil
	}
	return f.compareWithActive(revision).diff, nil
}
