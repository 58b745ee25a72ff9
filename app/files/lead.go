package files

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/scheduler"
)

const (
	// schedulerPollInterval is how often a new leader retries activation while its scheduler has not started yet.
	schedulerPollInterval = 10 * time.Millisecond
	// heldBackRetryInterval is how often the leader retries a blocked activation of its configuration files.
	heldBackRetryInterval = 2 * time.Second
)

// activationBlockedError explains why the leader refuses to activate its configuration files although they are valid.
type activationBlockedError struct {
	reason, hint, level string
}

func (e *activationBlockedError) Error() string { return e.reason }

// Leadership is the set of cluster operations that the leader needs to activate its configuration files.
type Leadership interface {
	// Active returns the active revision. Its number is 0 if no configuration is active yet.
	Active() *saltpeter.Revision
	// Known reports whether files with this digest were ever active.
	Known(digest string) bool
	// Have reports how many members have announced files with this digest. The activeDigest argument is the digest of
	// the active files.
	Have(digest, activeDigest string) MembersWithSameFiles
	// Announce records that this node has files with this digest.
	Announce(ctx context.Context, digest string) error
	// Activate makes the given files the active configuration. baseRevision is the number of the revision to replace,
	// or 0 if there is none. userName is the user who requested the change, if any. Activate returns
	// scheduler.ErrNotLeading if the scheduler is still starting or is about to stop.
	Activate(ctx context.Context, files *config.Result, baseRevision uint64, userName string) error
	// Maintain activates the maintenance windows in the files, independently of the rest of the configuration. If
	// isComplete is false, m may be missing entries, so no window is ended.
	Maintain(ctx context.Context, m saltpeter.FileMaintenance, isComplete bool) error
}

// MembersWithSameFiles describes how many members, including the leader, have the same configuration files as the
// leader.
type MembersWithSameFiles struct {
	// All is set if every member has the files, and Most if a majority has them.
	All, Most bool
	// Came is set if another member received the files after the active configuration was activated.
	Came bool
}

// configActivationReasons holds the leader's reasons to activate its configuration files, such as a file change or a
// forced reload.
type configActivationReasons struct {
	changed  bool   // the files changed while this node was the leader
	forced   bool   // a user forced the reload, or the replicated state was restored
	useFiles bool   // a user is switching back to the files after a push
	from     uint64 // with useFiles, the pushed revision to replace; 0 means any
	by       string // the user who made the request
}

// merge adds a user's request to the triggers, and returns the result.
func (in configActivationReasons) merge(request configActivationReasons) configActivationReasons {
	in.forced = in.forced || request.forced
	in.useFiles = in.useFiles || request.useFiles
	if request.by != "" {
		in.by, in.from = request.by, request.from
	}
	return in
}

const (
	// startupActivationPeriod is how long a node counts as just started. ActivateAtStartup activates files only during
	// this period, to pick up edits made while all nodes were down.
	startupActivationPeriod = time.Minute
	// startupAgreementTimeout is how long ActivateAtStartup waits for other nodes to announce the same files. No job
	// starts during that time.
	startupAgreementTimeout = 2 * time.Second
)

// ActivateAtStartup activates configuration files that changed while all nodes were down. It must run before the
// scheduler catches up on missed runs, so that a job that was deleted in the meantime does not start.
func (f *Files) ActivateAtStartup(ctx context.Context, leader Leadership) {
	if f.beginCalled || time.Since(f.openedAt) > startupActivationPeriod {
		return
	}
	f.beginCalled = true
	for waited := time.Duration(0); ; waited += startupAgreementTimeout / 20 {
		files, _ := f.latestFiles()
		err := f.activateFilesIfAllowed(ctx, leader, files, configActivationReasons{})
		if _, isHeld := errors.AsType[*activationBlockedError](err); !isHeld {
			// If there was another error, Lead runs into it again and reports it.
			return
		}
		if leader.Active().Pushed || waited >= startupAgreementTimeout {
			return
		}
		if !sleep.For(ctx, startupAgreementTimeout/20) {
			return
		}
	}
}

// Lead activates this node's configuration files whenever they change, until ctx ends. It runs only on the leader.
//
// Becoming the leader does not count as a change. A forced reload or a restore (wasRestored) activates the files even
// if they have not changed.
func (f *Files) Lead(ctx context.Context, leader Leadership, wasRestored bool) error {
	lastDigest := f.Digest()
	pending := configActivationReasons{forced: wasRestored}
	f.takeActivationRequests() // discard requests left over from an earlier term
	defer f.recordActivationAttempt(nil, nil)
	for {
		files, filesChanged := f.latestFiles()
		pending = pending.merge(f.takeActivationRequests())
		// Files that are temporarily unreadable don't count as changed.
		if files.Digest != "" {
			pending.changed = pending.changed || (lastDigest != "" && files.Digest != lastDigest)
			lastDigest = files.Digest
		}
		err := f.activateFilesIfAllowed(ctx, leader, files, pending)
		if err == nil {
			err = f.applyMaintenanceWindows(ctx, leader, files, pending.changed)
		}
		retryDelay := time.Second
		if errors.Is(err, scheduler.ErrNotLeading) {
			retryDelay = schedulerPollInterval
		} else if ctx.Err() == nil {
			isNewErr := f.recordActivationAttempt(files, err)
			if isNewErr {
				f.log.Warn("configuration not applied", "err", err)
			}
		}
		_, isHeld := errors.AsType[*activationBlockedError](err)
		if err != nil && !isHeld && !errors.Is(err, errMaintenanceNotActive) && sleep.For(ctx, retryDelay) {
			continue
		}
		pending.forced = pending.forced && !files.OK()
		pending.useFiles = false
		if !pending.forced {
			pending.by = ""
		}
		var retry <-chan time.Time
		if err != nil {
			retry = time.After(heldBackRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-filesChanged:
		case <-retry:
		}
	}
}

// activateFilesIfAllowed makes the given files the active configuration, unless they are invalid or already active. It
// returns an *activationBlockedError if they are not allowed to replace the active configuration.
func (f *Files) activateFilesIfAllowed(
	ctx context.Context, leader Leadership, files *config.Result, pending configActivationReasons,
) error {
	active := leader.Active()
	compared := f.compareWithActive(active)
	sameFiles := active.Number > 0 && files.Digest == active.FilesDigest
	mayReplacePush := pending.useFiles && (pending.from == 0 || pending.from == active.Number)
	if active.Pushed && !sameFiles && !mayReplacePush {
		return newFilesIgnoredError(active, compared.diff)
	}
	if !files.OK() {
		return nil
	}
	// Identical files are activated again only to switch back to them after a push.
	switchingBack := active.Pushed && pending.useFiles
	if sameFiles && !switchingBack {
		return nil
	}
	// The files changed again in the meantime.
	if compared.files != files {
		return nil
	}
	if err := f.checkMayReplaceActiveConfig(leader, &compared, pending); err != nil {
		return err
	}
	// Announce the files before activating them. Otherwise a later leader with older files could conclude that all
	// nodes have the older files.
	if err := leader.Announce(ctx, files.Digest); err != nil {
		return err
	}
	if err := leader.Activate(ctx, files, active.Number, pending.by); err != nil {
		return err
	}
	f.compareWithActive(leader.Active()) // persist the new base now, before this term can end
	f.log.Info("configuration activated",
		"jobs", len(files.Jobs), "files", len(files.Files), "digest", files.Digest[:12])
	return nil
}

// newFilesIgnoredError returns the error for configuration files that are overridden by a pushed configuration.
func newFilesIgnoredError(pushed *saltpeter.Revision, diff *api.ConfigChanges) error {
	reason := "revision " + fmt.Sprint(pushed.Number) + " was pushed by " + pushed.Actor
	if diff != nil && !diff.Empty() {
		reason += ", and these files would " + diff.String()
	}
	return &activationBlockedError{
		reason, "the files are ignored until you run: spctl config source files", config.LevelNote,
	}
}

// checkMayReplaceActiveConfig keeps the leader from activating outdated configuration files. A new leader can have such
// files if a user is still copying an update from node to node.
//
// Unless a user forces the activation, one of these conditions must hold:
//   - The files changed during this leadership, and undo no newer changes.
//   - Most members have the files, which were never active and undo no newer changes.
//   - All members have the files, and at least one received them after the last activation.
//
// Otherwise the result is an *activationBlockedError.
func (f *Files) checkMayReplaceActiveConfig(
	leader Leadership, c *configComparison, pending configActivationReasons,
) error {
	digest := c.files.Digest
	activeDigest := c.active.FilesDigest
	requested := pending.forced || (pending.useFiles && c.active.Pushed)
	if c.active.Number == 0 || requested || c.diff == nil {
		return nil
	}
	if pending.changed && c.reverted.Empty() {
		return nil
	}
	holders := leader.Have(digest, activeDigest)
	if holders.All && (holders.Came || f.BaseDigest() == activeDigest) {
		return nil
	}
	if holders.Most && c.reverted.Empty() && !leader.Known(digest) {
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

// applyMaintenanceWindows activates the maintenance windows from the configuration files. Activating the configuration
// is not enough: that step can omit some windows, and an error in any file prevents it.
func (f *Files) applyMaintenanceWindows(
	ctx context.Context, leader Leadership, files *config.Result, changed bool,
) error {
	if files.Digest == "" || leader.Active().Pushed {
		return nil
	}
	// Use files with errors only if they changed on this leader, or if all members have them.
	if !files.OK() && !changed && !leader.Have(files.Digest, "").All {
		return nil
	}
	err := leader.Maintain(ctx, files.Maintenance, files.OK() || files.MaintenanceWhole)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", errMaintenanceNotActive, err)
	}
	return nil
}

// requestActivation queues a user's request to activate the configuration files. [Files.Lead] processes the queue. A
// request can force the activation of blocked files. Queued requests expire at the end of the leader's term.
func (f *Files) requestActivation(request configActivationReasons) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pendingIntent = f.pendingIntent.merge(request)
}

// takeActivationRequests returns the queued requests to activate the configuration files, merged into one, and clears
// the queue.
func (f *Files) takeActivationRequests() configActivationReasons {
	f.mu.Lock()
	defer f.mu.Unlock()
	request := f.pendingIntent
	f.pendingIntent = configActivationReasons{}
	return request
}

// recordActivationAttempt records the result of trying to activate the given files, and wakes the callers of
// waitForActivationAttempt. It reports whether err is a new error that should be logged.
func (f *Files) recordActivationAttempt(files *config.Result, err error) (isNewErr bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	isNewErr = err != nil && (f.activateErr == nil || f.activateErr.Error() != err.Error())
	f.attempted, f.activateErr = files, err
	close(f.attemptDone)
	f.attemptDone = make(chan struct{})
	return isNewErr
}
