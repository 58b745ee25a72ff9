package configsync

import (
	"context"
	"errors"
	"fmt"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// The leader's configuration files don't always replace the active configuration. A new leader may have outdated files,
// so it first compares them with the active configuration, and with the digests that the other members have announced
// for their own files. And once a user has pushed a configuration, files are ignored until a user switches back.

// activationBlockedError explains why the leader refuses to activate its configuration files although they are valid.
type activationBlockedError struct {
	reason, hint, level string // as in a model.Diagnostic
}

func (e *activationBlockedError) Error() string { return e.reason }

func isActivationBlocked(err error) bool {
	_, isBlocked := errors.AsType[*activationBlockedError](err)
	return isBlocked
}

// errFilesReread means that the files were read again during an attempt to activate them. The attempt must be repeated
// with the newer files.
var errFilesReread = errors.New("the configuration files were read again")

// loggedDigestLength is how many characters of the configuration files' digest appear in the log.
const loggedDigestLength = 12

// activateFilesIfAllowed makes the given files the active configuration, unless they are invalid or already active. It
// returns an *activationBlockedError if they are not allowed to replace the active configuration.
//
// The pending argument says what prompted this attempt, such as a changed file or a forced reload.
func (f *Files) activateFilesIfAllowed(
	ctx context.Context, leader Leadership, files *config.Result, pending activationReasons,
) error {
	active := leader.ActiveRevision()
	compared := f.compareWithActive(active) // uses this node's latest files, which may be newer than the argument
	sameFiles := active.Number > 0 && files.Digest == active.FilesDigest
	revisionToReplace := pending.from // 0 means any
	mayReplacePush := pending.useFiles && (revisionToReplace == 0 || revisionToReplace == active.Number)
	if active.Pushed && !sameFiles && !mayReplacePush {
		return newFilesIgnoredError(active, compared.diff)
	}

	if compared.files != files {
		return errFilesReread
	}
	if !files.OK() {
		return nil
	}
	// Identical files are activated again only to switch back to them after a push.
	switchingBack := active.Pushed && pending.useFiles
	if sameFiles && !switchingBack {
		return nil
	}
	if err := f.checkFilesNotOutdated(leader, &compared, pending); err != nil {
		return err
	}

	// Announce the files before activating them. Otherwise a later leader with older files could conclude that all
	// nodes have the older files.
	if err := leader.AnnounceFiles(ctx, files.Digest); err != nil {
		return err
	}
	userName := pending.by
	if err := leader.Activate(ctx, files, active.Number, userName); err != nil {
		return err
	}
	// Comparing also records on disk that these files are active. Do that now, before this term can end.
	f.compareWithActive(leader.ActiveRevision())
	f.log.Info("configuration activated",
		"jobs", len(files.Jobs), "files", len(files.Files), "digest", files.Digest[:loggedDigestLength])
	return nil
}

// newFilesIgnoredError returns the error for configuration files that are overridden by a pushed configuration.
func newFilesIgnoredError(pushed *model.Revision, diff *api.ConfigChanges) error {
	reason := "revision " + fmt.Sprint(pushed.Number) + " was pushed by " + pushed.Actor
	if diff != nil && !diff.Empty() {
		reason += ", and these files would " + diff.String()
	}
	return &activationBlockedError{
		reason: reason,
		hint:   "the files are ignored until you run: spctl config source files",
		level:  config.LevelNote,
	}
}

// checkFilesNotOutdated returns an *activationBlockedError if the leader's files may be older than the active
// configuration. That can happen after a leader change, while a user is still copying an update from node to node.
func (f *Files) checkFilesNotOutdated(
	leader Leadership, c *configComparison, pending activationReasons,
) error {
	digest := c.files.Digest
	activeDigest := c.active.FilesDigest
	isFirstConfig := c.active.Number == 0
	requested := pending.forced || (pending.useFiles && c.active.Pushed)
	nothingToCompare := c.diff == nil // the files are the active ones, or could not be compared
	if isFirstConfig || requested || nothingToCompare {
		return nil
	}

	// Accept files that changed during this leadership, unless they undo newer changes.
	undoesNothing := c.reverted.Empty() // reverted is the part of c.diff that would undo such changes
	if pending.changed && undoesNothing {
		return nil
	}

	// Accept files that all members have, if at least one member received them after the last activation.
	holders := leader.MembersWithFiles(digest, activeDigest)
	arrivedLaterElsewhere := holders.NewerThanActive
	// BaseDigest identifies the configuration that was active when this node received its files.
	if holders.All && (arrivedLaterElsewhere || f.BaseDigest() == activeDigest) {
		return nil
	}

	// Accept files that most members have, unless they undo newer changes or were active before (Known).
	if holders.Majority && undoesNothing && !leader.WasEverActive(digest) {
		return nil
	}

	const forceHint = "; if these are the right ones: spctl config reload --force"
	if pending.changed {
		return &activationBlockedError{
			reason: "these files are based on an older configuration than revision " + fmt.Sprint(c.active.Number) +
				", and would undo later changes: " + c.reverted.String(),
			hint:  "copy the newest files to this node" + forceHint,
			level: config.LevelWarning,
		}
	}
	return &activationBlockedError{
		reason: "this node is now the leader, and its files differ from revision " + fmt.Sprint(c.active.Number) +
			": they would " + c.diff.String(),
		hint:  "they apply when they change, or when all nodes have them" + forceHint,
		level: config.LevelWarning,
	}
}

// errMaintenanceNotActive means that the configuration files are active except for some of their maintenance windows.
var errMaintenanceNotActive = errors.New("some maintenance windows in the files are not active yet")

// applyMaintenanceWindows activates the maintenance windows from the configuration files, even if the files have
// errors. The changed argument says whether the files have changed since this node became the leader.
//
// Call it even if the whole configuration was just activated, because activation leaves out windows that nodes on older
// versions don't support.
func (f *Files) applyMaintenanceWindows(
	ctx context.Context, leader Leadership, files *config.Result, changed bool,
) error {
	if files.Digest == "" || leader.ActiveRevision().Pushed {
		return nil
	}
	// Use files with errors only if they changed on this leader, or if all members have them.
	if !files.OK() && !changed {
		const activeDigest = "" // does not affect All
		if !leader.MembersWithFiles(files.Digest, activeDigest).All {
			return nil
		}
	}

	// Errors in the files may hide some windows. Given an incomplete list, SyncMaintenance starts windows but ends
	// none.
	isComplete := files.OK() || files.IsMaintenanceComplete
	err := leader.SyncMaintenance(ctx, files.Maintenance, isComplete)
	if err != nil && ctx.Err() == nil { // a canceled call is not worth reporting
		return fmt.Errorf("%w: %w", errMaintenanceNotActive, err)
	}
	return nil
}
