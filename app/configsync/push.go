package configsync

import (
	"context"
	"fmt"
	"slices"
	"uuid"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
)

// maxPushAttempts is how many times Push tries to send a configuration. Push must start over whenever another user's
// push interrupts it.
const maxPushAttempts = 5

// Pusher replaces the active configuration with files that a user pushes. It works on any node.
type Pusher struct {
	Files *Files // this node's files; the node's options also apply to pushed settings
	Peers *peer.Client
	State *fsm.Store
	// CheckOnNodes, if set, returns the problems that the nodes would have with the settings.
	CheckOnNodes func(context.Context, *model.Settings) []model.Diagnostic
}

// Push activates configuration files that a user has sent, and returns what they change. It fails if the files have
// errors, or if they are not based on the active revision. A dry run activates nothing.
func (p Pusher) Push(ctx context.Context, actor model.Actor, req api.ConfigPush) (api.ConfigPushed, error) {
	files := p.Files.parsePushedFiles(ctx, req.Files, req.Restricted)
	if err := ctx.Err(); err != nil {
		return api.ConfigPushed{}, err
	}
	baseRevision := req.From

	// Catch up with the leader, and compare the files with the active revision.
	if err := p.Peers.Barrier(ctx); err != nil {
		return api.ConfigPushed{}, err
	}
	view := p.State.View()
	active, err := newComparedConfig(view, req.Restricted)
	if err != nil {
		return api.ConfigPushed{}, err
	}
	files = keepStoredCalendars(files, active.Revision, active.definition)
	// Files that are based on another revision are refused for that reason, whatever they would switch off.
	if baseRevision == active.Number || (req.DryRun && baseRevision == 0) {
		files = files.CheckAgainst(active.Revision, active.definition)
	}
	out, err := p.previewPush(view, active, files, req)
	if err != nil {
		return out, err
	}
	if files.OK() && !req.Restricted && p.CheckOnNodes != nil {
		out.Problems = slices.Concat(out.Problems, p.CheckOnNodes(ctx, &files.Settings))
	}
	if req.DryRun || req.Restricted {
		activeRevision := out.Revision
		isOutdated := baseRevision != 0 && baseRevision != activeRevision // a dry run may omit the base revision
		if files.OK() && isOutdated {
			return out, newOutdatedFilesError(view, baseRevision, out.Changes)
		}
		return out, nil
	}
	if !files.OK() {
		return out, newInvalidFilesError(out.Problems)
	}
	return p.activateWithRetries(ctx, actor, files, baseRevision, view, out)
}

// activateWithRetries activates the given files as the next configuration revision after baseRevision, and retries
// after a conflict. The files must be valid. The preview argument must be the result of previewPush for them.
func (p Pusher) activateWithRetries(
	ctx context.Context, actor model.Actor, files *config.Result, baseRevision uint64,
	view *fsm.View, preview api.ConfigPushed,
) (api.ConfigPushed, error) {
	rev := &commit.Revision{ID: uuid.NewV4().String(), Files: files, BaseRevision: baseRevision, Pushed: true}
	for attempt := 1; ; attempt++ {
		active := view.Revision()
		wasAlreadyPushed := active.Pushed && active.FilesDigest == files.Digest && preview.Changes.Empty()
		if wasAlreadyPushed { // possibly by an earlier attempt
			preview.InForce = true // the files are active
			return preview, nil
		}
		if active.Number != baseRevision {
			return preview, newOutdatedFilesError(view, baseRevision, preview.Changes)
		}
		err := commit.Push(ctx, p.Peers, actor, view, rev)
		if err == nil {
			break
		}

		// A conflict may come from a concurrent push. Catch up with the leader, and start over.
		mayRetry := model.CodeOf(err) == model.CodeConflict && attempt < maxPushAttempts
		if !mayRetry || p.Peers.Barrier(ctx) != nil {
			return preview, err
		}
		view = p.State.View()
		compared := comparedConfig{view.Revision(), view.Definition}
		if preview, err = p.previewPush(view, compared, files, api.ConfigPush{}); err != nil {
			return preview, err
		}
	}

	out := preview
	out.InForce = true
	out.Revision = baseRevision + 1
	p.Files.log.Info("configuration pushed", "actor", actor.Name, "request", actor.RequestID, "revision", out.Revision,
		"jobs", len(files.Jobs), "digest", files.Digest[:loggedDigestLength])
	return out, nil
}

// Reload calls [Files.Reload] on the leader. For a dry run, it also estimates how much history would be deleted under
// the new settings.
func (p Pusher) Reload(ctx context.Context, req ReloadRequest) (api.FilesRead, error) {
	out, err := p.Files.Reload(ctx, req)

	// Base the estimate on the files that this node last compared with the active revision.
	p.Files.stateMu.Lock()
	files := p.Files.lastComparison.files
	p.Files.stateMu.Unlock()
	if req.DryRun && out.Changes != nil && files != nil {
		out.Changes.Deletes = estimateHistoryDeletion(p.State.View(), files.Settings)
		out.Changes.SettingChanges = settingsview.Diff(p.State.View().Settings(), &files.Settings)
	}
	return out, err
}

// parsePushedFiles parses configuration files that a user pushed. If isRestricted is true, it masks their jobs.
func (f *Files) parsePushedFiles(ctx context.Context, pushed []api.ConfigFile, isRestricted bool) *config.Result {
	list := make([]config.File, len(pushed))
	for i, file := range pushed {
		list[i] = config.File{Name: file.Name, Data: file.Data}
		if file.Data == nil {
			list[i].Data = []byte(file.Text)
		}
	}

	parse := config.ParseContext
	if isRestricted {
		parse = config.ParseUntrusted
	}
	result := parse(ctx, list)
	if isRestricted {
		for _, job := range result.Jobs {
			*job = *settingsview.MaskJob(job, api.MaskURL)
		}
	}
	// Drop the notes about differences from Saltpeter's Python version. Only an explicit check shows those.
	result.Diagnostics = slices.DeleteFunc(result.Diagnostics, func(p model.Diagnostic) bool {
		return p.IsPythonDifference
	})
	result.Settings = f.node.ApplySearchOverrides(result.Settings)
	return result
}

// newInvalidFilesError returns an error that lists the errors in the files.
func newInvalidFilesError(problems []model.Diagnostic) error {
	e := model.Errorf(model.CodeConfig, "the files have errors, and nothing was changed")
	for _, p := range problems {
		if p.Level == config.LevelError {
			e.Problems = append(e.Problems, p)
		}
	}
	return e
}

// newOutdatedFilesError returns the error for a configuration push that is not based on the active revision. The error
// lists what the push would change, and which newer edits the push would undo.
func newOutdatedFilesError(view *fsm.View, baseRevision uint64, changes *api.ConfigChanges) error {
	active := view.Revision()
	if active.Number == 0 || baseRevision > active.Number {
		return model.Errorf(model.CodeConflict, "there is no revision %d: %d is active",
			baseRevision, active.Number).
			WithHint("see: spctl config history")
	}

	origin := "the files of " + active.Actor
	if active.Pushed {
		origin = "pushed by " + active.Actor
	}

	// Find the jobs that someone else edited after baseRevision. The push would undo those edits.
	editedSinceBase := func(names []string) (edited []string) {
		for _, name := range names {
			if j, ok := view.Job(name); ok && j.Revision > baseRevision {
				edited = append(edited, name)
			}
		}
		return edited
	}
	reverted := api.ConfigChanges{Changed: editedSinceBase(changes.Changed), Removed: editedSinceBase(changes.Removed)}

	hint := fmt.Sprintf("update the files, or use them unchanged to replace revision %d: --from %[1]d", active.Number)
	if !reverted.Empty() {
		hint = fmt.Sprintf("they would undo the changes since revision %d: %s\n%s",
			baseRevision, reverted.String(), hint)
	}
	return model.Errorf(model.CodeConflict,
		"revision %d is active (%s), and these files are based on revision %d: they would %s",
		active.Number, origin, baseRevision, changes.String()).
		WithHint("%s", hint)
}
