package files

import (
	"context"
	"errors"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/scheduler"
)

const (
	// schedulerPollInterval is how often a new leader retries activation while its scheduler has not started yet.
	schedulerPollInterval = 10 * time.Millisecond
	// heldBackRetryInterval is how often the leader retries a blocked activation of its configuration files.
	heldBackRetryInterval = 2 * time.Second
	// failedRetryInterval is how often the leader retries an activation that failed, for example during a commit.
	failedRetryInterval = time.Second
)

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

// merge returns the reasons in r combined with those of a user's request.
func (r configActivationReasons) merge(request configActivationReasons) configActivationReasons {
	r.forced = r.forced || request.forced
	r.useFiles = r.useFiles || request.useFiles
	if request.by != "" {
		r.by = request.by
		r.from = request.from
	}
	return r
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

	// The activation may be blocked until the other nodes have announced that they have the same files.
	const pollInterval = startupAgreementTimeout / 20
	for waited := time.Duration(0); ; waited += pollInterval {
		files, _ := f.latestFiles()
		err := f.activateFilesIfAllowed(ctx, leader, files, configActivationReasons{})
		if !isActivationBlocked(err) {
			// If there was another error, Lead runs into it again and reports it.
			return
		}
		if leader.Active().Pushed || waited >= startupAgreementTimeout {
			return
		}
		if !sleep.For(ctx, pollInterval) {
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
	f.takeActivationRequests()                // discard requests left over from an earlier term
	defer f.recordActivationAttempt(nil, nil) // forget the last attempt when this node stops leading

	for {
		// Collect the reasons to activate the files. Files that are temporarily unreadable have no digest, and don't
		// count as changed.
		files, filesChanged := f.latestFiles()
		pending = pending.merge(f.takeActivationRequests())
		if files.Digest != "" {
			if lastDigest != "" && files.Digest != lastDigest {
				pending.changed = true
			}
			lastDigest = files.Digest
		}

		// Try to activate them, and publish the result.
		err := f.activateFilesIfAllowed(ctx, leader, files, pending)
		if err == nil {
			err = f.applyMaintenanceWindows(ctx, leader, files, pending.changed)
		}
		retryDelay := failedRetryInterval
		if errors.Is(err, scheduler.ErrNotLeading) {
			retryDelay = schedulerPollInterval // the scheduler is starting or stopping, which is not worth reporting
		} else if ctx.Err() == nil {
			isNewErr := f.recordActivationAttempt(files, err)
			if isNewErr {
				f.log.Warn("configuration not applied", "err", err)
			}
		}

		// After a failure, try again for the same reasons.
		hasFailed := err != nil && !isActivationBlocked(err) && !errors.Is(err, errMaintenanceNotActive)
		if hasFailed && sleep.For(ctx, retryDelay) {
			continue
		}

		// The user's request has been handled. Only a forced activation stays pending, until the files are valid.
		pending.useFiles = false
		if files.OK() {
			pending.forced = false
		}
		if !pending.forced {
			pending.by = ""
		}

		// Wait for new files. If something is not active yet, also try again after a while.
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
	if err != nil {
		isNewErr = f.activateErr == nil || f.activateErr.Error() != err.Error()
	}
	f.attempted = files
	f.activateErr = err
	close(f.attemptDone)
	f.attemptDone = make(chan struct{})
	return isNewErr
}
