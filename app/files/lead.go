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
	// heldRetryInterval is how often a leader checks whether files that it held back can now be activated.
	heldRetryInterval = 2 * time.Second
)

// heldError explains why the leader deliberately does not activate its valid files.
type heldError struct {
	reason, hint, level string
}

func (e *heldError) Error() string { return e.reason }

// Leadership provides the leader with the operations that it needs to activate its files.
type Leadership interface {
	// Active returns the active revision. Its number is 0 if no configuration is active yet.
	Active() *saltpeter.Revision
	// Known reports whether files with this digest were ever active.
	Known(digest string) bool
	// Have reports how many members have announced files with this digest. The activeDigest argument is the digest of
	// the active files.
	Have(digest, activeDigest string) Holders
	// Announce records that this node has files with this digest.
	Announce(ctx context.Context, digest string) error
	// Activate makes files the active configuration. It replaces the revision with the number from, which is 0 if there
	// is none. The by argument names the user who requested it, if any. It returns scheduler.ErrNotLeading if the
	// scheduler is still starting or is about to stop.
	Activate(ctx context.Context, files *config.Result, from uint64, by string) error
	// Maintain activates the maintenance windows in the files, independently of the rest of the configuration. If whole
	// is false, m may be incomplete, so no window is ended.
	Maintain(ctx context.Context, m saltpeter.FileMaintenance, whole bool) error
}

// Holders describes which members have the same files as the leader. The leader itself is counted.
type Holders struct {
	// All is set if every member has the files, and Most if a majority has them.
	All, Most bool
	// Came is set if another member received the files after the active configuration was activated.
	Came bool
}

// intent holds the reasons that allow a leader to replace the active configuration with its own files.
type intent struct {
	changed  bool   // the files changed while this node was the leader
	forced   bool   // a user forced the reload, or the replicated state was restored
	useFiles bool   // a user is switching back to the files after a push
	from     uint64 // with useFiles, the pushed revision to replace; 0 means any
	by       string // the user who made the request
}

// merge returns the intent combined with a user's request.
func (in intent) merge(request intent) intent {
	in.forced = in.forced || request.forced
	in.useFiles = in.useFiles || request.useFiles
	if request.by != "" {
		in.by, in.from = request.by, request.from
	}
	return in
}

const (
	// startupWindow is how long after a node starts ActivateAtStartup may still activate its files, which may have
	// changed while all nodes were down.
	startupWindow = time.Minute
	// startupAgreementTimeout is how long ActivateAtStartup waits for other nodes to announce the same files. No job
	// starts during that time.
	startupAgreementTimeout = 2 * time.Second
)

// ActivateAtStartup activates files that changed while all nodes were down. It must run before the scheduler catches up
// on missed ticks, so that a job that was deleted in the meantime does not start.
func (f *Files) ActivateAtStartup(ctx context.Context, leader Leadership) {
	if f.beginCalled || time.Since(f.openedAt) > startupWindow {
		return
	}
	f.beginCalled = true
	for waited := time.Duration(0); ; waited += startupAgreementTimeout / 20 {
		files, _ := f.current()
		err := f.maybeActivate(ctx, leader, files, intent{})
		if _, isHeld := errors.AsType[*heldError](err); !isHeld {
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

// Lead activates this node's files whenever they change while it is the leader, until ctx ends. Becoming the leader
// does not by itself change the active configuration. After a restore, or when a user forces a reload, the files are
// activated as they are.
func (f *Files) Lead(ctx context.Context, leader Leadership, restored bool) error {
	lastDigest := f.Digest()
	pending := intent{forced: restored}
	f.takePendingIntent() // discard requests left over from an earlier term
	defer f.recordAttempt(nil, nil)
	for {
		files, filesChanged := f.current()
		pending = pending.merge(f.takePendingIntent())
		// Files that are temporarily unreadable don't count as changed.
		if files.Digest != "" {
			pending.changed = pending.changed || (lastDigest != "" && files.Digest != lastDigest)
			lastDigest = files.Digest
		}
		err := f.maybeActivate(ctx, leader, files, pending)
		if err == nil {
			err = f.applyMaintenance(ctx, leader, files, pending.changed)
		}
		retryDelay := time.Second
		if errors.Is(err, scheduler.ErrNotLeading) {
			retryDelay = schedulerPollInterval
		} else if ctx.Err() == nil {
			isNewErr := f.recordAttempt(files, err)
			if isNewErr {
				f.log.Warn("configuration not applied", "err", err)
			}
		}
		_, isHeld := errors.AsType[*heldError](err)
		if err != nil && !isHeld && !errors.Is(err, errMaintenance) && sleep.For(ctx, retryDelay) {
			continue
		}
		pending.forced = pending.forced && !files.OK()
		pending.useFiles = false
		if !pending.forced {
			pending.by = ""
		}
		var retry <-chan time.Time
		if err != nil {
			retry = time.After(heldRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-filesChanged:
		case <-retry:
		}
	}
}

// maybeActivate activates the files if they are valid, not active yet, and allowed to replace the active configuration.
// It returns a *heldError if they are held back.
func (f *Files) maybeActivate(ctx context.Context, leader Leadership, files *config.Result, pending intent) error {
	active := leader.Active()
	compared := f.compareWith(active)
	sameFiles := active.Number > 0 && files.Digest == active.FilesDigest
	mayReplacePush := pending.useFiles && (pending.from == 0 || pending.from == active.Number)
	if active.Pushed && !sameFiles && !mayReplacePush {
		return newHeldByPushError(active, compared.diff)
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
	if err := f.checkReplace(leader, &compared, pending); err != nil {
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
	f.compareWith(leader.Active()) // persist the new base now, before this term can end
	f.log.Info("configuration activated",
		"jobs", len(files.Jobs), "files", len(files.Files), "digest", files.Digest[:12])
	return nil
}

// newHeldByPushError returns the error for files that are ignored because the active revision was pushed.
func newHeldByPushError(pushed *saltpeter.Revision, diff *api.ConfigChanges) error {
	reason := "revision " + fmt.Sprint(pushed.Number) + " was pushed by " + pushed.Actor
	if diff != nil && !diff.Empty() {
		reason += ", and these files would " + diff.String()
	}
	return &heldError{reason, "the files are ignored until you run: spctl config source files", config.LevelNote}
}

// checkReplace returns nil if valid files may replace the active configuration, and otherwise a *heldError that
// explains why not.
//
// Files that changed on the leader may replace it, unless they would undo changes that they never contained. The leader
// can also change while a user copies files to one node after another. In that case, new files are activated once a
// majority of the nodes has them. Files that were active before are activated again only once all nodes have them.
func (f *Files) checkReplace(leader Leadership, c *comparison, pending intent) error {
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
		return &heldError{
			reason: "these files are based on an older configuration than revision " + fmt.Sprint(c.active.Number) +
				", and would undo later changes: " + c.reverted.String(),
			hint:  "copy the newest files to this node" + forceHint,
			level: config.LevelWarning,
		}
	}
	return &heldError{
		reason: "this node is now the leader, and its files differ from revision " + fmt.Sprint(c.active.Number) +
			": they would " + c.diff.String(),
		hint:  "they apply when they change, or when all nodes have them" + forceHint,
		level: config.LevelWarning,
	}
}

// errMaintenance means that the files are active except for some of their maintenance windows.
var errMaintenance = errors.New("some maintenance windows in the files are not active yet")

// applyMaintenance activates the maintenance windows in the files. This covers windows that a revision does not carry,
// and windows from valid files while other files have errors.
func (f *Files) applyMaintenance(ctx context.Context, leader Leadership, files *config.Result, changed bool) error {
	if files.Digest == "" || leader.Active().Pushed {
		return nil
	}
	// Use files with errors only if they changed on this leader, or if all members have them.
	if !files.OK() && !changed && !leader.Have(files.Digest, "").All {
		return nil
	}
	err := leader.Maintain(ctx, files.Maintenance, files.OK() || files.MaintenanceWhole)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", errMaintenance, err)
	}
	return nil
}

// requestActivation queues a user's request for Lead. The request can override the rules that hold files back, and
// lasts only for the current term.
func (f *Files) requestActivation(request intent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pendingIntent = f.pendingIntent.merge(request)
}

// takePendingIntent returns and clears the requests that were queued since the last call.
func (f *Files) takePendingIntent() intent {
	f.mu.Lock()
	defer f.mu.Unlock()
	request := f.pendingIntent
	f.pendingIntent = intent{}
	return request
}

// recordAttempt records the result of trying to activate files, and wakes the callers of waitForAttempt. It reports
// whether err is a new error that should be logged.
func (f *Files) recordAttempt(files *config.Result, err error) (isNewErr bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	isNewErr = err != nil && (f.activateErr == nil || f.activateErr.Error() != err.Error())
	f.attempted, f.activateErr = files, err
	close(f.attemptDone)
	f.attemptDone = make(chan struct{})
	return isNewErr
}
