package files

import (
	"context"
	"errors"
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
)

// ReloadRequest is what a person asks of the leader. Who asks is all that there was at first.
type ReloadRequest struct {
	saltpeter.Actor
	Force  bool `cbor:",omitempty"` // whatever speaks against it
	Source bool `cbor:",omitempty"` // files count again after a push
	DryRun bool `cbor:",omitempty"` // with Source: only tell what they would change
	// From is the revision whose changes that person has seen, with Source; 0 = whatever was pushed.
	From uint64 `cbor:",omitempty"`
}

// maxTold is how many bytes of problems an answer to Reload has; it must fit into a message between nodes.
const maxTold = 200 << 10

// Reload has this leader look at its files at once, and waits until they are active or something keeps them from it.
func (f *Files) Reload(ctx context.Context, req ReloadRequest) (out api.FilesRead, err error) {
	f.log.Info("configuration reload requested", "actor", req.Name, "force", req.Force, "source", req.Source, "dry_run", req.DryRun)
	if req.Source { // what they change can be told only before
		if out.InForce, err = f.look(ctx, reason{}); err != nil {
			return out, err
		}
		out.Changes = f.wouldChange()
		if err := f.pushedSince(req.From, out.Changes); err != nil {
			return out, err
		}
	}
	if !req.DryRun {
		ask := reason{forced: req.Force, source: req.Source, from: req.From}
		if req.Force || req.Source {
			ask.by = req.Name
		}
		if out.InForce, err = f.look(ctx, ask); err != nil {
			return out, err
		}
	}
	out.Node, out.Digest, out.Problems = f.node.Name, f.Digest(), f.shorten(f.whyNot(req.DryRun))
	return out, nil
}

// pushedSince refuses to take back what was pushed after the revision that a person has seen.
func (f *Files) pushedSince(from uint64, c *api.ConfigChanges) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pushed == nil || from == 0 || from == f.pushed.Number || c == nil {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeConflict, "revision %d was pushed by %s meanwhile: the files of %s would %s", f.pushed.Number, f.pushed.Actor, f.node.Name, c.String()).
		WithHint("check again: spctl config source files --dry-run")
}

// look has the files read now, and reports whether they are active then.
func (f *Files) look(ctx context.Context, ask reason) (active bool, err error) {
	f.ask(ask)
	if _, err := f.watcher.Reload(ctx); err != nil {
		return false, err
	}
	return f.settled(ctx)
}

// wouldChange says how the files differ from what is active, as the leader has just compared them; nil where they have errors.
func (f *Files) wouldChange() *api.ConfigChanges {
	f.memoryMu.Lock()
	defer f.memoryMu.Unlock()
	switch c := f.compared; {
	case c.files == nil || !c.files.OK():
		return nil
	case c.differs == nil:
		return changes(nil, nil, nil)
	default:
		return shortenChanges(c.differs)
	}
}

// shortenChanges names as many jobs as fit into an answer.
func shortenChanges(all *api.ConfigChanges) *api.ConfigChanges {
	size, out := 0, *all
	for _, names := range []*[]string{&out.Added, &out.Changed, &out.Removed} {
		for i, name := range *names {
			if size += len(name) + 3; size > maxTold {
				out.LeftOut += len(*names) - i
				*names = (*names)[:i:i]
				break
			}
		}
	}
	return &out
}

// whyNot is Problems for who wants the files to be active, also while they wait after a push. That they do is no news for who only looks.
func (f *Files) whyNot(looks bool) []saltpeter.Problem {
	f.mu.Lock()
	waits, out := f.pushed != nil, f.ownProblems()
	if f.failed != nil && !looks {
		out = append(out, f.notInForce())
	}
	f.mu.Unlock()
	if !waits {
		return f.Problems()
	}
	return out
}

// shorten leaves out problems behind the first that fit into an answer, and says how many.
func (f *Files) shorten(all []saltpeter.Problem) []saltpeter.Problem {
	size := 0
	for i, p := range all {
		if size += len(p.File) + len(p.Path) + len(p.Message) + len(p.Hint) + 100; size > maxTold && i > 0 {
			return append(all[:i], saltpeter.Problem{File: f.node.ConfigDir, Level: config.LevelError, Message: fmt.Sprintf("%d more problems", len(all)-i)})
		}
	}
	return all
}

// settled waits until the newest files were tried, and reports whether they are active.
func (f *Files) settled(ctx context.Context) (active bool, err error) {
	for {
		f.mu.Lock()
		done, next := f.tried == f.latest, f.next
		active = f.latest.OK() && (f.failed == nil || errors.Is(f.failed, errMaintenance))
		f.mu.Unlock()
		if done {
			return active, nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}
