package configsync

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// ReloadRequest asks the leader to reread its configuration files, on behalf of a user.
type ReloadRequest struct {
	model.Actor
	Force         bool `cbor:",omitempty"`       // activate the files even if they may be outdated
	ReplacePushed bool `cbor:"Source,omitempty"` // replace a configuration that a user pushed with the files
	DryRun        bool `cbor:",omitempty"`       // with ReplacePushed, only report what the files would change
	// BaseRevision is used with ReplacePushed. It is the pushed revision that the user has reviewed, or 0 to replace
	// any pushed revision.
	BaseRevision uint64 `cbor:"From,omitempty"`
}

// maxReloadListBytes limits the size of each of the two lists in a Reload response: the problems and the changes. The
// response must fit into one message between nodes.
const maxReloadListBytes = 200 << 10

// Reload rereads the leader's files immediately, and waits until they are active or their activation has failed.
func (f *Files) Reload(ctx context.Context, req ReloadRequest) (out api.FilesRead, err error) {
	f.log.Info("configuration reload requested",
		"actor", req.Name, "force", req.Force, "source", req.ReplacePushed, "dry_run", req.DryRun)

	// When switching back to the files after a push, first find out what they would change.
	switchToFiles, reviewedRevision := req.ReplacePushed, req.BaseRevision
	if switchToFiles {
		rereadOnly := activationReasons{} // does not replace the pushed configuration
		if out.InForce, err = f.reloadAndWaitForActivation(ctx, rereadOnly); err != nil {
			return out, err
		}
		out.Changes = f.unappliedChanges()
		if err := f.checkNoNewerPush(reviewedRevision, out.Changes); err != nil {
			return out, err
		}
	}

	// Activate the files. out.InForce tells the user whether that worked.
	if !req.DryRun {
		request := activationReasons{forced: req.Force, useFiles: switchToFiles, from: reviewedRevision, by: req.Name}
		if out.InForce, err = f.reloadAndWaitForActivation(ctx, request); err != nil {
			return out, err
		}
	}

	out.Node = f.node.Name
	out.Digest = f.Digest()
	out.Problems = f.truncateDiagnostics(f.problemsForReloadResponse(req.DryRun))
	return out, nil
}

// checkNoNewerPush returns an error if someone has pushed a newer configuration than the one that the user reviewed.
// The check is skipped if reviewedRevision is 0 or changes is nil.
func (f *Files) checkNoNewerPush(reviewedRevision uint64, changes *api.ConfigChanges) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	hasNewerPush := f.pushed != nil && reviewedRevision != 0 && reviewedRevision != f.pushed.Number
	// changes is nil if the files have errors.
	if !hasNewerPush || changes == nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, "revision %d was pushed by %s meanwhile: the files of %s would %s",
		f.pushed.Number, f.pushed.Actor, f.node.Name, changes.String()).
		WithHint("check again: spctl config source files --dry-run")
}

// reloadAndWaitForActivation rereads the configuration files, waits for the attempt to activate them, and reports
// whether they are active.
func (f *Files) reloadAndWaitForActivation(
	ctx context.Context, request activationReasons,
) (active bool, err error) {
	f.requestActivation(request)
	// Reread even if the caller gives up. Otherwise the request would apply to a later, unrelated edit.
	if _, err := f.watcher.Reload(context.WithoutCancel(ctx)); err != nil {
		return false, err
	}
	return f.waitForActivationAttempt(ctx)
}

// waitForActivationAttempt waits until [Files.Lead] has tried to activate the latest configuration files, and reports
// whether they are active.
func (f *Files) waitForActivationAttempt(ctx context.Context) (active bool, err error) {
	for {
		f.mu.Lock()
		triedLatestFiles := f.attempted == f.latest
		nextAttemptDone := f.attemptDone // closed after Lead's next attempt
		// The files count as active even if some of their maintenance windows are not.
		succeeded := f.activateErr == nil || errors.Is(f.activateErr, errMaintenanceNotActive)
		active = f.latest.OK() && succeeded
		f.mu.Unlock()
		if triedLatestFiles {
			return active, nil
		}
		select {
		case <-nextAttemptDone:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// unappliedChanges returns the differences between the configuration files and the active configuration, as of the last
// comparison. It returns nil if the files have errors.
func (f *Files) unappliedChanges() *api.ConfigChanges {
	f.stateMu.Lock() // lastComparison is not guarded by f.mu
	defer f.stateMu.Unlock()
	compared := f.lastComparison
	switch {
	case compared.files == nil || !compared.files.OK():
		return nil
	case compared.diff == nil:
		return &api.ConfigChanges{Added: []string{}, Changed: []string{}, Removed: []string{}} // no changes
	default:
		return truncateChanges(compared.diff)
	}
}

// truncateChanges returns a copy of the changes with only as many job names as fit into a response.
func truncateChanges(changes *api.ConfigChanges) *api.ConfigChanges {
	const overheadPerName = 3 // bytes that the encoding adds
	out := *changes

	size := 0 // the three lists share one limit
	truncate := func(names []string) []string {
		for i, name := range names {
			size += len(name) + overheadPerName
			if size > maxReloadListBytes {
				out.LeftOut += len(names) - i
				return slices.Clip(names[:i])
			}
		}
		return names
	}
	out.Added = truncate(changes.Added)
	out.Changed = truncate(changes.Changed)
	out.Removed = truncate(changes.Removed)
	return &out
}

// problemsForReloadResponse returns the configuration problems to report after a reload.
func (f *Files) problemsForReloadResponse(dryRun bool) []model.Diagnostic {
	f.mu.Lock()
	if f.pushed == nil {
		f.mu.Unlock() // Problems takes the lock itself
		return f.Diagnostics()
	}
	defer f.mu.Unlock()

	// A pushed configuration overrides the files, so Diagnostics would omit their errors. But this user has asked about
	// the files. Return the errors and, except in a dry run, the reason why the files are ignored.
	out := f.fileDiagnostics()
	if f.activateErr != nil && !dryRun {
		out = append(out, f.activationDiagnostic())
	}
	return out
}

// truncateDiagnostics returns as many of the problems as fit into a response. If it leaves some out, it adds an entry
// that says how many.
func (f *Files) truncateDiagnostics(all []model.Diagnostic) []model.Diagnostic {
	const overheadPerDiagnostic = 100 // bytes for the other fields and the encoding
	size := 0
	for i, p := range all {
		size += len(p.File) + len(p.Path) + len(p.Message) + len(p.Hint) + overheadPerDiagnostic
		if size > maxReloadListBytes && i > 0 { // always keep the first problem
			return append(all[:i], model.Diagnostic{
				File: f.node.ConfigDir, Level: config.LevelError, Message: fmt.Sprintf("%d more problems", len(all)-i),
			})
		}
	}
	return all
}
