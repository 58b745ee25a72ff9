package configsync

import (
	"context"
	"errors"
	"time"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/scheduler"
)

// Only the leader activates its configuration files. [Files.Lead] does so whenever they change or a user asks for it.
// An activation is blocked if the files are valid but must not replace the active configuration, because they may be
// outdated or because a user has pushed another configuration. The leader keeps retrying a blocked activation, since
// the files become acceptable once enough members have them.

const (
	// schedulerPollInterval is how often the leader retries activating its configuration files while the scheduler is
	// starting.
	schedulerPollInterval = 10 * time.Millisecond
	// blockedRetryInterval is how long the leader waits before it tries again to activate its configuration files. It
	// applies if the last attempt was blocked, or had to leave out some maintenance windows.
	blockedRetryInterval = 2 * time.Second
	// failedRetryInterval is how long the leader waits to try again after it fails to activate its configuration files.
	failedRetryInterval = time.Second
)

// Leadership is the set of cluster operations that the leader needs to activate its configuration files.
type Leadership interface {
	// ActiveRevision returns the active revision. Its number is 0 if no configuration is active yet.
	ActiveRevision() *model.Revision
	// WasEverActive reports whether configuration files with this digest were ever active.
	WasEverActive(digest string) bool
	// MembersWithFiles reports whether all or most members have the configuration files with the given digest.
	// activeDigest identifies the active configuration. It is used to tell whether the files arrived after that
	// configuration was activated.
	MembersWithFiles(digest, activeDigest string) MembersWithSameFiles
	// AnnounceFiles notifies the cluster that this node has configuration files with this digest.
	AnnounceFiles(ctx context.Context, digest string) error
	// Activate makes the given files the active configuration. It returns scheduler.ErrNotLeading if the scheduler is
	// still starting or is about to stop.
	//
	// baseRevision is the number of the revision to replace, or 0 if there is none. userName is the user who requested
	// the change, if any.
	Activate(ctx context.Context, files *config.Result, baseRevision uint64, userName string) error
	// SyncMaintenance starts and ends maintenance windows so that they match the list in m. It changes no other
	// configuration. Pass false for isComplete if the list may be missing some windows. SyncMaintenance then doesn't
	// end any windows.
	SyncMaintenance(ctx context.Context, m model.FileMaintenance, isComplete bool) error
}

// MembersWithSameFiles describes how many members have the same configuration files as the leader. The leader itself is
// counted too.
type MembersWithSameFiles struct {
	// All is set if every member has the files, and Majority if a majority has them.
	All, Majority bool
	// NewerThanActive is set if the files are newer than the active configuration, because another member received them
	// while that configuration was active, or because it came from a backup.
	NewerThanActive bool
}

// activationReasons holds the leader's reasons to activate its configuration files, such as a file change or a
// forced reload.
type activationReasons struct {
	changed  bool   // the files changed while this node was the leader
	forced   bool   // a user forced the reload, or the replicated state was restored
	useFiles bool   // a user is switching back to the files after a push
	from     uint64 // with useFiles, the pushed revision to replace; 0 means any
	by       string // the user who made the request
}

// merge returns a copy of r that also includes the reasons from a user's request.
func (r activationReasons) merge(request activationReasons) activationReasons {
	r.forced = r.forced || request.forced
	r.useFiles = r.useFiles || request.useFiles
	if request.by != "" { // the newest user's request wins
		r.by = request.by
	}
	if request.useFiles {
		r.from = request.from
	}
	return r
}

// afterAttempt returns the reasons that are still pending after an attempt to activate the configuration files. It
// clears useFiles, and clears forced only if the files are valid. It never clears r.changed, which stays set for as
// long as this node is the leader.
func (r activationReasons) afterAttempt(filesAreValid bool) activationReasons {
	r.useFiles = false
	if filesAreValid {
		r.forced = false
	}
	if !r.forced {
		r.by = ""
	}
	return r
}

const (
	// startupActivationPeriod is how long a node counts as just started. After this period, ActivateAtStartup does
	// nothing.
	startupActivationPeriod = time.Minute
	// startupAgreementTimeout is how long ActivateAtStartup waits for other nodes to report that they have the same
	// configuration files. No job starts during that time.
	startupAgreementTimeout = 2 * time.Second
)

// ActivateAtStartup activates configuration files that were edited while all nodes were down. Call it before the
// scheduler starts, so that the scheduler doesn't run overdue jobs that have been deleted from the files.
func (f *Files) ActivateAtStartup(ctx context.Context, leader Leadership) {
	if f.triedAtStartup || time.Since(f.openedAt) > startupActivationPeriod {
		return
	}
	f.triedAtStartup = true

	// The activation may be blocked until the other nodes have announced that they have the same files.
	const pollInterval = startupAgreementTimeout / 20
	for waited := time.Duration(0); ; waited += pollInterval {
		files, _ := f.latestFiles()
		err := f.activateFilesIfAllowed(ctx, leader, files, activationReasons{})
		if errors.Is(err, errFilesReread) {
			continue
		}
		if !isActivationBlocked(err) {
			// If there was another error, Lead runs into it again and reports it.
			return
		}
		// Waiting doesn't help if a pushed configuration blocks the files.
		if leader.ActiveRevision().Pushed || waited >= startupAgreementTimeout {
			return
		}
		if !sleep.For(ctx, pollInterval) {
			return
		}
	}
}

// Lead activates this node's configuration files whenever they change, until ctx ends. It runs only on the leader.
// Becoming the leader does not count as a change.
//
// Set wasRestored if a backup has just been restored. Lead then activates the files even though they have not changed.
func (f *Files) Lead(ctx context.Context, leader Leadership, wasRestored bool) error {
	lastDigest := f.Digest()
	pending := activationReasons{forced: wasRestored}
	f.discardActivationRequests()             // they are left over from an earlier term
	defer f.recordActivationAttempt(nil, nil) // forget the last attempt when this node stops leading

	for {
		// Collect the reasons to activate the files. Files that are temporarily unreadable have no digest, and don't
		// count as changed.
		files, filesReread, requests := f.takeFilesAndRequests()
		pending = pending.merge(requests)
		if files.Digest != "" {
			if lastDigest != "" && files.Digest != lastDigest {
				pending.changed = true
			}
			lastDigest = files.Digest
		}

		// Try to activate the files.
		err := f.activateFilesIfAllowed(ctx, leader, files, pending)
		if errors.Is(err, errFilesReread) {
			continue // the reasons stay pending
		}
		if err == nil {
			err = f.applyMaintenanceWindows(ctx, leader, files, pending.changed)
		}

		// Publish the result, unless the scheduler is starting or stopping, or this node's term has ended.
		schedulerNotRunning := errors.Is(err, scheduler.ErrNotLeading)
		areFilesIgnored := isActivationBlocked(err) && leader.ActiveRevision().Pushed
		if !schedulerNotRunning && ctx.Err() == nil {
			if isNewErr := f.recordActivationAttempt(files, err); isNewErr && !areFilesIgnored {
				f.log.Warn("configuration not applied", "err", err)
			}
		}

		// After a failure, try again for the same reasons. Being blocked or lacking maintenance windows is no failure.
		hasFailed := err != nil && !isActivationBlocked(err) && !errors.Is(err, errMaintenanceNotActive)
		if hasFailed {
			retryDelay := failedRetryInterval
			if schedulerNotRunning {
				retryDelay = schedulerPollInterval
			}
			if stillLeading := sleep.For(ctx, retryDelay); stillLeading {
				continue
			}
		}
		pending = pending.afterAttempt(files.OK())

		// Wait for new files. If something is not active yet, also try again after a while.
		var retry <-chan time.Time
		if err != nil {
			retry = time.After(blockedRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-filesReread: // also follows each user's request
		case <-retry:
		}
	}
}

// requestActivation queues a user's request to activate the configuration files, for [Files.Lead] to handle once
// the files have been read again. The request is dropped if the leader's term ends first.
func (f *Files) requestActivation(request activationReasons) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queuedRequests = f.queuedRequests.merge(request)
}

// takeFilesAndRequests is like latestFiles, but also returns and clears the requests to activate those files, merged
// into a single value.
func (f *Files) takeFilesAndRequests() (*config.Result, <-chan struct{}, activationReasons) {
	f.mu.Lock()
	defer f.mu.Unlock()
	requests := f.readyRequests
	f.readyRequests = activationReasons{}
	return f.latest, f.changed, requests
}

func (f *Files) discardActivationRequests() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queuedRequests = activationReasons{}
	f.readyRequests = activationReasons{}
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
