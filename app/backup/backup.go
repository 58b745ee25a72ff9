// Package backup implements the API requests that save the replicated state to a file and restore it. Its main type is
// [Backups]. Its goroutines end before its methods return.
//
// A restore changes nothing until its last command is applied. The whole backup is validated first. It is rejected if
// any member's version can't apply it, because that member would halt.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"
	"uuid"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
	backupfile "github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// restoreTempFilePattern is the name pattern of the temporary files that hold a backup while it is being restored.
	restoreTempFilePattern = "restore-*.tmp"
	// applyTimeout is how long Restore waits for the members to apply a restore after it has been committed.
	applyTimeout = 10 * time.Second
	// applyPollInterval is how often Restore asks the members whether they have applied the restore.
	applyPollInterval = 100 * time.Millisecond
)

// Cluster is the part of cluster.Node that Backups needs.
type Cluster interface {
	Members() []cluster.Member
	Status() cluster.Status
}

// Backups saves backups of the replicated state and restores them.
type Backups struct {
	TempDir   string // directory for temporary files
	IsServing bool   // this node is a working member of a cluster
	State     *fsm.Store
	Roster    commit.NodeDirectory
	Peers     *peer.Client
	Node      Cluster
	// AppliedIndexes queries all members concurrently. It returns the last applied index of each member that responds,
	// by node ID.
	AppliedIndexes func(context.Context) map[string]uint64
	// AvailableSpace queries all members and returns how many more bytes each can store, by node ID.
	AvailableSpace func(context.Context) map[string]uint64
	// OwnAvailableSpace returns how many more bytes this node can store.
	OwnAvailableSpace func() uint64
	Wall              func() time.Time
	Log               *slog.Logger
	// FileSettings returns the settings in this node's configuration files. If it is nil, the active settings are used.
	FileSettings func() model.Settings
}

// RemoveTempFiles removes any temporary files that an interrupted restore left in dir. Call it at startup before
// anything else writes to the disk, because those files may have filled it.
func RemoveTempFiles(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, restoreTempFilePattern))
	for _, name := range names {
		err = errors.Join(err, os.Remove(name))
	}
	return err
}

// Save writes a backup of the replicated state to w. Unless opts.Stale is true, it first waits until this node has
// caught up with the leader.
func (b *Backups) Save(ctx context.Context, w io.Writer, opts api.SaveOptions) error {
	if !b.IsServing {
		return model.Errorf(model.CodeConflict,
			"this node is not a member of a cluster: it has nothing to save")
	}
	if !opts.Stale {
		if err := b.Peers.Barrier(ctx); err != nil {
			return err
		}
	}

	_, err := b.State.WriteBackup(w, backupfile.Metadata{
		Term:           b.Node.Status().Term,
		Created:        b.Wall().UnixMilli(),
		Node:           b.Roster.Name,
		ProgramVersion: buildinfo.Version(),
		WithOutput:     opts.Output,
	})
	if errors.Is(err, outlog.ErrSegmentsMissing) {
		return model.Errorf(model.CodeUnavailable, "this node has not fetched all output yet").
			WithHint("ask another node, or save without output")
	}
	return err
}

// Restore reads a backup from r, validates all of it, and then replaces the replicated state with it.
func (b *Backups) Restore(
	ctx context.Context, actor model.Actor, r io.Reader, opts api.RestoreOptions,
) (api.Restored, error) {
	if !b.IsServing {
		return api.Restored{}, model.Errorf(model.CodeConflict, "this node is not a member of a cluster").
			WithHint("start a cluster with: spctl cluster init")
	}
	if err := b.Peers.Barrier(ctx); err != nil {
		return api.Restored{}, err
	}

	// Every restore or recovery begins a new epoch of the state. Note the current one now, to detect another restore
	// that finishes while this backup is still being received.
	epoch := b.State.View().Epoch()

	file, err := os.CreateTemp(b.TempDir, restoreTempFilePattern)
	if err != nil {
		return api.Restored{}, fmt.Errorf("create a temporary file for the backup: %w", err)
	}
	defer func() {
		_ = file.Close()
		_ = os.Remove(file.Name())
	}()

	// Receive and validate the backup, and work out what restoring it would do.
	settings := *b.State.View().Settings()
	if b.FileSettings != nil {
		settings = b.FileSettings()
	}
	var preview fsm.BackupPreview
	previewState := func(stateParts [][]byte) (err error) {
		preview, err = fsm.PreviewBackup(stateParts, settings, b.Wall().UnixMilli())
		return err
	}
	meta, totals, err := receiveBackup(r, &incomingBackupFile{File: file, freeSpace: b.OwnAvailableSpace}, previewState)
	if err != nil {
		return api.Restored{}, err
	}
	view := b.State.View()
	// preview.Deletes estimates how much history the limits will delete after the restore. Without output in the
	// backup, its runs get back only the output that the cluster still stores. The rest can't be deleted again.
	if !meta.WithOutput {
		originalBytes := preview.OutputBytes // what the runs had stored when the backup was saved
		missingBytes := max(originalBytes-view.OutputBytes(), 0)
		preview.Deletes.OutputBytes = max(preview.Deletes.OutputBytes-missingBytes, 0)
	}
	result := api.Restored{
		DryRun:        opts.DryRun,
		Backup:        meta,
		Totals:        totals,
		IntoClusterID: view.ClusterID(),
		IndexBefore:   view.Index(),
		Epoch:         view.Epoch(),
		Members:       len(b.Node.Members()),
		Unfinished:    view.UnfinishedCount(),
		Deletes:       api.Deletion(preview.Deletes),
		Pushed:        preview.ConfigPushed,
	}

	// Check that this cluster can take the backup.
	if meta.Cluster != view.ClusterID() && !opts.Foreign {
		return result, model.Errorf(model.CodeConflict, "the backup is from cluster %s, this is cluster %s",
			meta.Cluster, view.ClusterID()).
			WithHint("use --foreign if this cluster replaces one that was lost")
	}
	// A member that does not support the backup's commands would halt when it applies the restore.
	newestCode := preview.HighestUsedCode
	newestCommand := commit.CommandName(newestCode)
	err = commit.CheckMembersSupport(b.Node.Members(), view.Nodes(), b.Roster.ID, newestCode, newestCommand)
	if err != nil {
		return result, err
	}
	if err := b.checkDiskSpace(ctx, file); err != nil {
		return result, err
	}
	if opts.DryRun {
		return result, nil
	}

	restoreCmd := fsm.Restore{ID: uuid.NewV4().String(), Parts: totals.Parts, AllowOtherCluster: opts.Foreign}
	restored, err := b.commitRestore(ctx, actor, file, epoch, restoreCmd)
	if err != nil {
		return result, err
	}

	b.Log.Warn("restored from a backup", "actor", actor.Name, "index", meta.Index, "epoch", restored.Epoch)
	result.Epoch = restored.Epoch
	result.Index = restored.Index
	result.Ended = restored.Ended     // commands that were unfinished in the backup
	result.LeftOut = restored.LeftOut // bytes of output that could not be restored
	result.MembersApplied = b.waitForMembersToApply(ctx, restored.Index)
	return result, nil
}

// receiveBackup copies a backup from r to dst and validates it. To validate the replicated state in the backup, it
// calls checkState with that state's parts.
func receiveBackup(
	r io.Reader, dst io.Writer, checkState func([][]byte) error,
) (backupfile.Metadata, backupfile.Totals, error) {
	var stateParts [][]byte
	meta, totals, err := backupfile.Read(io.TeeReader(r, dst), func(kind backupfile.PartKind, body []byte) error {
		if kind == backupfile.KindSnapshot {
			stateParts = append(stateParts, append([]byte(nil), body...))
		}
		return nil
	})
	if err == nil {
		err = checkState(stateParts)
	}
	if err != nil {
		return meta, totals, explainReceiveError(err, meta.ProgramVersion)
	}
	return meta, totals, nil
}

// explainReceiveError turns an error from receiving a backup into one for the user. savedByVersion is the version of
// Saltpeter that saved the backup.
func explainReceiveError(err error, savedByVersion string) error {
	switch {
	case errors.Is(err, errDiskFull):
		return model.Errorf(model.CodeConflict, "%w", err).
			WithHint("make room on this node, or ask another; nothing was changed")
	case errors.Is(err, backupfile.ErrNewerFormat), errors.Is(err, fsm.ErrNewer):
		return model.Errorf(model.CodeInvalid, "%w", err).
			WithHint("it was saved by version %s, this is %s: upgrade first", savedByVersion, buildinfo.Version())
	case errors.Is(err, backupfile.ErrNotBackup), errors.Is(err, backupfile.ErrDamaged),
		errors.Is(err, fsm.ErrSnapshot):
		return model.Errorf(model.CodeInvalid, "%w", err).
			WithHint("nothing was changed; check the file with: spctl snapshot inspect FILE")
	default:
		return fmt.Errorf("receive the backup: %w", err)
	}
}

// commitRestore replaces the replicated state with the validated backup in file. It fails if the state's epoch is no
// longer expectedEpoch, which means that another restore or a recovery came first.
func (b *Backups) commitRestore(
	ctx context.Context, actor model.Actor, file *os.File, expectedEpoch uint64, restoreCmd fsm.Restore,
) (fsm.Restored, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return fsm.Restored{}, fmt.Errorf("read the backup again: %w", err)
	}

	// Commit the backup to the Raft log in parts. They have no effect yet. If this step is interrupted, the state stays
	// as it was, and the next restore discards the parts.
	upload := partUpload{send: func(part *fsm.RestorePart) error {
		_, err := commit.ProposeViaLeader[fsm.RestorePartResult](ctx, b.Peers, actor, part)
		return err
	}}
	part := 0
	_, _, err := backupfile.Read(file, func(kind backupfile.PartKind, body []byte) error {
		err := upload.add(&fsm.RestorePart{
			ID: restoreCmd.ID, Part: part, Kind: kind, Data: slices.Clone(body), Epoch: expectedEpoch,
		})
		part++
		return err
	})
	if err := cmp.Or(err, upload.waitUntilAtMost(0)); err != nil {
		return fsm.Restored{}, err
	}

	// This command switches to the uploaded state.
	return commit.ProposeViaLeader[fsm.Restored](ctx, b.Peers, actor, &restoreCmd)
}

// waitForMembersToApply waits until all reachable members have applied the log entry with the given index, but no
// longer than applyTimeout. It returns how many members have applied the entry.
func (b *Backups) waitForMembersToApply(ctx context.Context, index uint64) int {
	deadline := time.Now().Add(applyTimeout)
	for {
		appliedByNode := b.AppliedIndexes(ctx)
		done := 0
		for _, applied := range appliedByNode {
			if applied >= index {
				done++
			}
		}
		if done == len(appliedByNode) || time.Now().After(deadline) {
			return done
		}
		if !sleep.For(ctx, applyPollInterval) {
			return done
		}
	}
}
