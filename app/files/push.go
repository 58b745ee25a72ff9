package files

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/uuid"
)

// maxPushAttempts limits the attempts to push a configuration. A push is sent in parts, and must start over if a
// concurrent push interrupts it.
const maxPushAttempts = 5

// Pusher replaces the active configuration with files that a user pushes. It works on any node.
type Pusher struct {
	Files *Files // this node's files; the node's options also apply to pushed settings
	Peers *peer.Client
	State *fsm.Store
}

// Push parses pushed configuration files and compares them with the active configuration. If the push is based on
// the active revision, Push asks the leader to activate it.
func (p Pusher) Push(ctx context.Context, actor saltpeter.Actor, req api.ConfigPush) (api.ConfigPushed, error) {
	files := p.Files.parsePushedFiles(req.Files)
	if err := p.Peers.Barrier(ctx); err != nil {
		return api.ConfigPushed{}, err
	}
	view := p.State.View()
	out, err := previewPush(view, files)
	switch {
	case err != nil:
		return out, err
	case req.DryRun && files.OK() && req.From != 0 && req.From != out.Revision:
		return out, newOutdatedFilesError(view, req.From, out.Changes)
	case req.DryRun:
		return out, nil
	case !files.OK():
		return out, newInvalidFilesError(files)
	}
	rev := &commit.Revision{ID: uuid.New(), Files: files, From: req.From, Pushed: true}
	for attempt := 1; ; attempt++ {
		active := view.Revision()
		switch {
		case active.Pushed && active.FilesDigest == files.Digest && out.Changes.Empty():
			// These files were already pushed, possibly by an earlier attempt.
			out.InForce = true
			return out, nil
		case active.Number != req.From:
			return out, newOutdatedFilesError(view, req.From, out.Changes)
		}
		err = commit.Push(ctx, p.Peers, actor, view, rev)
		if err == nil {
			break
		}
		if saltpeter.CodeOf(err) != saltpeter.CodeConflict || attempt == maxPushAttempts ||
			p.Peers.Barrier(ctx) != nil {
			return out, err
		}
		view = p.State.View()
		if out, err = previewPush(view, files); err != nil {
			return out, err
		}
	}
	out.InForce, out.Revision = true, req.From+1
	p.Files.log.Info("configuration pushed", "actor", actor.Name, "request", actor.Request, "revision", out.Revision,
		"jobs", len(files.Jobs), "digest", files.Digest[:12])
	return out, nil
}

// parsePushedFiles parses configuration files that a user pushed. The result omits the compatibility notes about
// Saltpeter's Python version, which only an explicit check of the files shows.
func (f *Files) parsePushedFiles(pushed []api.ConfigFile) *config.Result {
	list := make([]config.File, len(pushed))
	for i, file := range pushed {
		list[i] = config.File{Name: file.Name, Data: file.Data}
		if file.Data == nil {
			list[i].Data = []byte(file.Text)
		}
	}
	result := config.Parse(list)
	result.Problems = slices.DeleteFunc(result.Problems, func(p saltpeter.Problem) bool { return p.Python })
	result.Settings = f.node.ApplySearchOverrides(result.Settings)
	return result
}

// previewPush returns what the files would change in the active configuration.
func previewPush(view *fsm.View, files *config.Result) (api.ConfigPushed, error) {
	active := view.Revision()
	out := api.ConfigPushed{Valid: files.OK(), Revision: active.Number, Jobs: len(files.Jobs), Problems: files.Problems}
	if !files.OK() {
		return out, nil
	}
	activeDigests, err := revisionDigests(active)
	if err != nil {
		return out, err
	}
	nextDigests, err := fileDigests(files)
	if err != nil {
		return out, err
	}
	out.Changes = diffDigests(activeDigests, nextDigests, func(string) bool { return true })
	out.Changes.Deletes = estimateHistoryDeletion(view, files.Settings)
	out.Keys, err = changedConfigKeys(view, files, out.Changes)
	return out, err
}

// Reload rereads the leader's configuration files by calling [Files.Reload]. For a dry run, it also estimates how much
// history would be deleted if the files replaced the pushed configuration.
func (p Pusher) Reload(ctx context.Context, req ReloadRequest) (api.FilesRead, error) {
	out, err := p.Files.Reload(ctx, req)
	p.Files.stateMu.Lock()
	files := p.Files.lastComparison.files
	p.Files.stateMu.Unlock()
	if req.DryRun && out.Changes != nil && files != nil {
		out.Changes.Deletes = estimateHistoryDeletion(p.State.View(), files.Settings)
	}
	return out, err
}

// estimateHistoryDeletion estimates how much stored history the settings would delete if they became active now.
func estimateHistoryDeletion(view *fsm.View, settings saltpeter.Settings) api.Deletion {
	return api.Deletion(view.EstimateDeletion(settings, time.Now().Add(settings.DeletionDelay()).UnixMilli()))
}

// changedConfigKeys returns which configuration keys were edited, by job name, with one more entry for the settings. If
// a job changed only indirectly, for example through a default, its entry lists the keys whose effective values differ.
// The values themselves are never returned, because some are secrets.
func changedConfigKeys(view *fsm.View, files *config.Result, changes *api.ConfigChanges) (map[string][]string, error) {
	out := map[string][]string{}
	if changes.Settings {
		out[settingsSection] = differingKeys(view.Settings().Written, files.Settings.Written)
	}
	for _, name := range changes.Changed {
		index, found := slices.BinarySearchFunc(files.Jobs, name, func(j *saltpeter.Job, name string) int {
			return strings.Compare(j.Name, name)
		})
		oldJob, known := view.Job(name)
		if !found || !known {
			continue
		}
		newJob := files.Jobs[index]
		keys := differingKeys(oldJob.Job.Written, newJob.Written)
		if len(keys) == 0 {
			before, err := oldJob.Job.Encode()
			if err != nil {
				return nil, err
			}
			after, err := newJob.Encode()
			if err != nil {
				return nil, err
			}
			keys = differingKeys(before, after)
		}
		out[name] = keys
	}
	return out, nil
}

// differingKeys returns the sorted keys whose values differ between two JSON objects.
func differingKeys(a, b []byte) []string {
	// Compare decoded values, because one encoder escapes & and > and the other does not.
	var before, after map[string]any
	if json.Unmarshal(a, &before) != nil || json.Unmarshal(b, &after) != nil { // one of the two objects is absent
		return []string{}
	}
	keys := []string{}
	for key, value := range after {
		if old, existed := before[key]; !existed || !reflect.DeepEqual(old, value) {
			keys = append(keys, key)
		}
	}
	for key := range before {
		if _, exists := after[key]; !exists {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// newInvalidFilesError returns an error that lists the errors in the files.
func newInvalidFilesError(files *config.Result) error {
	e := saltpeter.Errorf(saltpeter.CodeConfig, "the files have errors, and nothing was changed")
	for _, p := range files.Problems {
		if p.Level == config.LevelError {
			e.Problems = append(e.Problems, p)
		}
	}
	return e
}

// newOutdatedFilesError returns the error for a push of outdated files. The user edited baseRevision, but another
// revision is now active. The error lists what the push would change, and which newer edits it would undo.
func newOutdatedFilesError(view *fsm.View, baseRevision uint64, changes *api.ConfigChanges) error {
	active := view.Revision()
	if active.Number == 0 || baseRevision > active.Number {
		return saltpeter.Errorf(saltpeter.CodeConflict, "there is no revision %d: %d is active",
			baseRevision, active.Number).
			WithHint("see: spctl config history")
	}
	origin := "the files of " + active.Actor
	if active.Pushed {
		origin = "pushed by " + active.Actor
	}
	changedSince := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			j, ok := view.Job(name)
			return !ok || j.Revision <= baseRevision
		})
	}
	reverted := api.ConfigChanges{Changed: changedSince(changes.Changed), Removed: changedSince(changes.Removed)}
	hint := fmt.Sprintf("update the files, or use them unchanged to replace revision %d: --from %[1]d", active.Number)
	if !reverted.Empty() {
		hint = fmt.Sprintf("they would undo the changes since revision %d: %s\n%s",
			baseRevision, reverted.String(), hint)
	}
	return saltpeter.Errorf(saltpeter.CodeConflict,
		"revision %d is active (%s), and these files are based on revision %d: they would %s",
		active.Number, origin, baseRevision, changes.String()).
		WithHint("%s", hint)
}
