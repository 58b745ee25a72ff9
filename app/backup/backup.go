// Package backup saves the replicated state to a file and restores it from one, as the API asks for it.
//
// It owns no goroutine. A restore changes nothing before its last command: a backup is checked as a whole first, and one that every member can't
// apply is refused, since that member would halt.
package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	backupfile "github.com/syscollective/saltpeter/internal/backup"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/uuid"
)

const (
	// restoreSpool is what files are called that are on their way into the replicated state.
	restoreSpool = "restore-*.tmp"
	// restoredWait is how long a restore waits for the members that answer.
	restoredWait = 10 * time.Second
	restoredLook = 100 * time.Millisecond
)

// Cluster is what backups need of the cluster's node.
type Cluster interface {
	Members() []cluster.Member
	Status() cluster.Status
}

// Backups saves and restores.
type Backups struct {
	Dir    string // for what is on its way
	Serves bool   // this node is a working member
	State  *fsm.Store
	Roster commit.Roster
	Peers  *peer.Client
	Node   Cluster
	// Applied asks all members at once, and gives by id the last entry that each has applied who answers.
	Applied func(context.Context) map[string]uint64
	// Room asks them how many bytes they can store.
	Room func(context.Context) map[string]uint64
	// OwnRoom is the same for this node alone.
	OwnRoom func() uint64
	Wall    func() time.Time
	Log     *slog.Logger
	// FileSettings returns the settings in this node's files. If it is nil, the active ones are used.
	FileSettings func() saltpeter.Settings
}

// Tidy removes what a crash left of backups that were being restored. It comes before all else that a node does with its disk, which they
// may have filled.
func Tidy(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, restoreSpool))
	for _, name := range names {
		err = errors.Join(err, os.Remove(name))
	}
	return err
}

// Save writes the replicated state as it is after a barrier, or as this node knows it.
func (b *Backups) Save(ctx context.Context, w io.Writer, opts api.SaveOptions) error {
	if !b.Serves {
		return saltpeter.Errorf(saltpeter.CodeConflict, "this node is not a member of a cluster: it has nothing to save")
	}
	if !opts.Stale {
		if err := b.Peers.Barrier(ctx); err != nil {
			return err
		}
	}
	_, err := b.State.WriteBackup(w, backupfile.About{Term: b.Node.Status().Term, Created: b.Wall().UnixMilli(), Node: b.Roster.Name,
		Program: buildinfo.Version(), Output: opts.Output})
	if errors.Is(err, outlog.ErrNotHere) {
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node has not fetched all output yet").WithHint("ask another node, or save without output")
	}
	return err
}

// Restore checks a backup as a whole, then puts it in the place of the replicated state.
func (b *Backups) Restore(ctx context.Context, by saltpeter.Actor, r io.Reader, opts api.RestoreOptions) (api.Restored, error) {
	if !b.Serves {
		return api.Restored{}, saltpeter.Errorf(saltpeter.CodeConflict, "this node is not a member of a cluster").WithHint("start a cluster with: spctl cluster init")
	}
	if err := b.Peers.Barrier(ctx); err != nil {
		return api.Restored{}, err
	}
	epoch := b.State.View().Epoch() // before the backup is taken, which may be slow
	file, err := os.CreateTemp(b.Dir, restoreSpool)
	if err != nil {
		return api.Restored{}, fmt.Errorf("keep the backup: %w", err)
	}
	defer func() {
		_ = file.Close()
		_ = os.Remove(file.Name())
	}()
	var preview fsm.BackupPreview
	files := *b.State.View().Settings()
	if b.FileSettings != nil {
		files = b.FileSettings()
	}
	about, totals, err := takeBackup(r, &spool{File: file, room: b.OwnRoom}, func(record [][]byte) (err error) {
		preview, err = fsm.PreviewBackup(record, files, b.Wall().UnixMilli())
		return err
	})
	if err != nil {
		return api.Restored{}, err
	}
	v := b.State.View()
	if !about.Output { // its runs get back only the output that the cluster still has
		gone := max(preview.Output-v.OutputBytes(), 0)
		preview.Deletes.Output = max(preview.Deletes.Output-gone, 0)
	}
	out := api.Restored{DryRun: opts.DryRun, Backup: about, Totals: totals, Cluster: v.ClusterID(), Before: v.Index(), Epoch: v.Epoch(),
		Members: len(b.Node.Members()), Unfinished: v.UnfinishedCount(),
		Deletes: api.Deletion(preview.Deletes), Pushed: preview.Pushed}
	used := preview.Used
	if about.Cluster != v.ClusterID() && !opts.Foreign {
		return out, saltpeter.Errorf(saltpeter.CodeConflict, "the backup is from cluster %s, this is cluster %s", about.Cluster, v.ClusterID()).
			WithHint("use --foreign if this cluster replaces one that was lost")
	}
	if err := commit.Lagging(b.Node.Members(), v.Nodes(), b.Roster.ID, used, commit.CommandName(used)); err != nil { // that member would halt at the change
		return out, err
	}
	if err := b.checkRoom(ctx, file); err != nil {
		return out, err
	}
	if opts.DryRun {
		return out, nil
	}
	got, err := b.restore(ctx, by, file, epoch, fsm.Restore{ID: uuid.New(), Parts: totals.Parts, Foreign: opts.Foreign})
	if err != nil {
		return out, err
	}
	b.Log.Warn("restored from a backup", "actor", by.Name, "index", about.Index, "epoch", got.Epoch)
	out.Epoch, out.Index, out.Ended, out.LeftOut = got.Epoch, got.Index, got.Ended, got.LeftOut
	out.Reached = b.countApplied(ctx, got.Index)
	return out, nil
}

// takeBackup keeps a backup in a file while it is checked, and passes its record to check. The cluster knows
// nothing of it yet.
func takeBackup(r io.Reader, file io.Writer, check func([][]byte) error) (backupfile.About, backupfile.Totals, error) {
	var record [][]byte
	about, totals, err := backupfile.Read(io.TeeReader(r, file), func(kind backupfile.Kind, body []byte) error {
		if kind == backupfile.KindRecord {
			record = append(record, append([]byte(nil), body...))
		}
		return nil
	})
	if err == nil {
		err = check(record)
	}
	switch {
	case err == nil:
	case errors.Is(err, errNoRoom):
		err = saltpeter.Errorf(saltpeter.CodeConflict, "%w", err).WithHint("make room on this node, or ask another; nothing was changed")
	case errors.Is(err, backupfile.ErrNewer), errors.Is(err, fsm.ErrNewer):
		err = saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err).WithHint("it was saved by version %s, this is %s: upgrade first", about.Program, buildinfo.Version())
	case errors.Is(err, backupfile.ErrForeign), errors.Is(err, backupfile.ErrDamaged), errors.Is(err, fsm.ErrSnapshot):
		err = saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err).WithHint("nothing was changed; check the file with: spctl snapshot inspect FILE")
	default:
		err = fmt.Errorf("receive the backup: %w", err)
	}
	return about, totals, err
}

// restore commits a checked backup part by part, then the change itself. Until the last step nothing changes; a restore that
// ends before it leaves parts behind that the next one drops. One that was asked for in an earlier epoch is refused: another was
// active since.
func (b *Backups) restore(ctx context.Context, by saltpeter.Actor, file *os.File, epoch uint64, whole fsm.Restore) (fsm.Restored, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return fsm.Restored{}, fmt.Errorf("read the backup again: %w", err)
	}
	part := 0
	_, _, err := backupfile.Read(file, func(kind backupfile.Kind, body []byte) error {
		_, err := commit.AtLeader[fsm.PartTaken](ctx, b.Peers, by, &fsm.RestorePart{ID: whole.ID, Part: part, Kind: kind, Data: body, Epoch: epoch})
		part++
		return err
	})
	if err != nil {
		return fsm.Restored{}, err
	}
	return commit.AtLeader[fsm.Restored](ctx, b.Peers, by, &whole)
}

// countApplied waits until all members have applied an entry, or the time for it is over, and gives how many have.
func (b *Backups) countApplied(ctx context.Context, index uint64) int {
	until := time.Now().Add(restoredWait)
	for {
		answers, done := b.Applied(ctx), 0
		for _, applied := range answers {
			if applied >= index {
				done++
			}
		}
		if done == len(answers) || time.Now().After(until) || !sleep.For(ctx, restoredLook) {
			return done
		}
	}
}
