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

// maxPushAttempts is how many times a push is tried when its parts get interleaved with those of another push.
const maxPushAttempts = 5

// Pusher replaces the active configuration with files that a user uploads. It works on any node.
type Pusher struct {
	Files *Files // this node's files; the node's options also apply to pushed settings
	Peers *peer.Client
	State *fsm.Store
}

// Push parses the uploaded files in the same way as a node's own, and compares them with the active configuration. If
// they are based on the active revision, it asks the leader to activate them.
func (p Pusher) Push(ctx context.Context, by saltpeter.Actor, req api.ConfigPush) (api.ConfigPushed, error) {
	files := p.Files.parseUploaded(req.Files)
	if err := p.Peers.Barrier(ctx); err != nil {
		return api.ConfigPushed{}, err
	}
	view := p.State.View()
	out, err := previewPush(view, files)
	switch {
	case err != nil:
		return out, err
	case req.DryRun && files.OK() && req.From != 0 && req.From != out.Revision:
		return out, newOutdatedError(view, req.From, out.Changes)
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
			return out, newOutdatedError(view, req.From, out.Changes)
		}
		err = commit.Push(ctx, p.Peers, by, view, rev)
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
	p.Files.log.Info("configuration pushed", "actor", by.Name, "request", by.Request, "revision", out.Revision,
		"jobs", len(files.Jobs), "digest", files.Digest[:12])
	return out, nil
}

// parseUploaded parses uploaded files. It drops the notes about differences from the Python Saltpeter, which are shown
// only when a user checks files.
func (f *Files) parseUploaded(uploaded []api.ConfigFile) *config.Result {
	list := make([]config.File, len(uploaded))
	for i, file := range uploaded {
		list[i] = config.File{Name: file.Name, Data: file.Data}
		if file.Data == nil {
			list[i].Data = []byte(file.Text)
		}
	}
	result := config.Parse(list)
	result.Problems = slices.DeleteFunc(result.Problems, func(p saltpeter.Problem) bool { return p.Python })
	result.Settings = f.node.Override(result.Settings)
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
	out.Changes.Deletes = estimateDeletion(view, files.Settings)
	out.Keys, err = changedKeys(view, files, out.Changes)
	return out, err
}

// Reload calls [Files.Reload]. For a dry run of switching back to the files after a push, the response also includes
// how much history their settings would delete.
func (p Pusher) Reload(ctx context.Context, req ReloadRequest) (api.FilesRead, error) {
	out, err := p.Files.Reload(ctx, req)
	p.Files.stateMu.Lock()
	files := p.Files.lastComparison.files
	p.Files.stateMu.Unlock()
	if req.DryRun && out.Changes != nil && files != nil {
		out.Changes.Deletes = estimateDeletion(p.State.View(), files.Settings)
	}
	return out, err
}

// estimateDeletion estimates how much stored history the settings would delete if they became active now.
func estimateDeletion(view *fsm.View, settings saltpeter.Settings) api.Deletion {
	return api.Deletion(view.WouldDelete(settings, time.Now().Add(settings.DeletionDelay()).UnixMilli()))
}

// changedKeys returns the keys that are written differently, for each changed job and for the settings. If a job is
// written the same, for example because only a default changed, it returns the keys whose effective values differ. It
// omits the values, because some are secrets.
func changedKeys(view *fsm.View, files *config.Result, changes *api.ConfigChanges) (map[string][]string, error) {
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

// newOutdatedError returns the error for files that are not based on the active revision. It lists what they would
// change, and which of those changes would undo edits made since revision from.
func newOutdatedError(view *fsm.View, from uint64, changes *api.ConfigChanges) error {
	active := view.Revision()
	if active.Number == 0 || from > active.Number {
		return saltpeter.Errorf(saltpeter.CodeConflict, "there is no revision %d: %d is active", from, active.Number).
			WithHint("see: spctl config history")
	}
	origin := "the files of " + active.Actor
	if active.Pushed {
		origin = "pushed by " + active.Actor
	}
	changedSince := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			j, ok := view.Job(name)
			return !ok || j.Revision <= from
		})
	}
	reverted := api.ConfigChanges{Changed: changedSince(changes.Changed), Removed: changedSince(changes.Removed)}
	hint := fmt.Sprintf("update them, or replace revision %d with them as they are: --from %[1]d", active.Number)
	if !reverted.Empty() {
		hint = fmt.Sprintf("they would undo the changes since revision %d: %s\n%s", from, reverted.String(), hint)
	}
	return saltpeter.Errorf(saltpeter.CodeConflict,
		"revision %d is active (%s), and these files are based on revision %d: they would %s",
		active.Number, origin, from, changes.String()).
		WithHint("%s", hint)
}
