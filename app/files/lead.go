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
	// leadLook is how often a leader that has just begun looks whether its scheduler has too.
	leadLook = 10 * time.Millisecond
	// heldLook is how often a leader whose files are held looks whether that is over.
	heldLook = 2 * time.Second
)

// held says why a leader's good files are not active although nothing has failed.
type held struct {
	why, hint, level string
}

func (h *held) Error() string { return h.why }

// Leadership is what a leader's files need of the replicated state and of the other nodes.
type Leadership interface {
	// Active gives the active revision; its number is 0 if there is none.
	Active() *saltpeter.Revision
	// Known says whether files with this digest were ever active.
	Known(digest string) bool
	// Have says which members have files with this digest, by what they say of themselves. Over is the digest of the active files.
	Have(digest, over string) Holders
	// Announce records that this node has files with this digest.
	Announce(ctx context.Context, digest string) error
	// Activate makes files active in the place of a revision, 0 for none; by is the person who wants that, if one does. scheduler.ErrNotLeading says that
	// the scheduler's work begins beside this, or is about to end.
	Activate(ctx context.Context, r *config.Result, from uint64, by string) error
	// Maintain makes what the files say of maintenance active, beside the files themselves. Where they are not whole, nothing is lifted.
	Maintain(ctx context.Context, m saltpeter.FileMaintenance, whole bool) error
}

// Holders are the members that have the same files as the leader, which counts as one.
type Holders struct {
	All, Most bool
	Came      bool // another one came to them while the active ones were active
}

// reason is why a leader may put its files in the place of the active ones.
type reason struct {
	changed bool   // they changed while it leads
	forced  bool   // a person insists, or the replicated state was restored
	source  bool   // a person has files count again after a push
	from    uint64 // with source: the revision that was pushed, 0 = any
	by      string // that person
}

// and adds what a person wants.
func (w reason) and(ask reason) reason {
	w.forced, w.source = w.forced || ask.forced, w.source || ask.source
	if ask.by != "" {
		w.by, w.from = ask.by, ask.from
	}
	return w
}

const (
	// justStarted is how long after a node's start its first leadership begins with its files. They can have changed while all nodes were down.
	justStarted = time.Minute
	// beginWait is how long it waits for other nodes to say that they have the same files. Nothing is started meanwhile.
	beginWait = 2 * time.Second
)

// Begin makes files active that changed while all nodes were down, before the scheduler catches up what was due: a job that was deleted then must not start.
func (f *Files) Begin(ctx context.Context, l Leadership) {
	if f.begun || time.Since(f.opened) > justStarted {
		return
	}
	f.begun = true
	for waited := time.Duration(0); ; waited += beginWait / 20 {
		r, _ := f.now()
		err := f.compare(ctx, l, r, reason{})
		if _, waits := errors.AsType[*held](err); !waits || l.Active().Pushed || waited >= beginWait || !sleep.For(ctx, beginWait/20) {
			return // any other error comes again in Lead, which reports it
		}
	}
}

// Lead makes this leader's files active until ctx ends, when they change while it leads. Leadership alone changes nothing: what is active stays so.
// After a restore they become active as they are, and so they do when a person insists.
func (f *Files) Lead(ctx context.Context, l Leadership, restored bool) error {
	last, why := f.Digest(), reason{forced: restored}
	f.asked() // of an earlier leadership
	defer f.settle(nil, nil)
	for {
		r, next := f.now()
		why = why.and(f.asked())
		if r.Digest != "" { // files that can't be read for a while have not changed
			why.changed = why.changed || (last != "" && r.Digest != last)
			last = r.Digest
		}
		err := f.compare(ctx, l, r, why)
		if err == nil {
			err = f.maintain(ctx, l, r, why.changed)
		}
		again := time.Second
		switch {
		case errors.Is(err, scheduler.ErrNotLeading):
			again = leadLook
		case ctx.Err() == nil && f.settle(r, err):
			f.log.Warn("configuration not applied", "err", err)
		}
		_, waits := errors.AsType[*held](err)
		if err != nil && !waits && !errors.Is(err, errMaintenance) && sleep.For(ctx, again) {
			continue
		}
		why.forced, why.source = why.forced && !r.OK(), false
		if !why.forced {
			why.by = ""
		}
		var look <-chan time.Time
		if err != nil {
			look = time.After(heldLook)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-next:
		case <-look:
		}
	}
}

// compare makes files active if they are to be and are not.
func (f *Files) compare(ctx context.Context, l Leadership, r *config.Result, why reason) error {
	now := l.Active()
	differs := f.compareWith(now)
	switch same := now.Number > 0 && r.Digest == now.FilesDigest; {
	case now.Pushed && !same && (!why.source || why.from != 0 && why.from != now.Number):
		return heldByPush(now, differs.differs)
	case !r.OK(), same && (!now.Pushed || !why.source):
		return nil
	}
	if differs.files != r { // they have just changed again
		return nil
	}
	if err := f.mayReplace(l, &differs, why); err != nil {
		return err
	}
	// That this node has them is recorded before: else a successor with older ones could take those for what all nodes have.
	if err := l.Announce(ctx, r.Digest); err != nil {
		return err
	}
	if err := l.Activate(ctx, r, now.Number, why.by); err != nil {
		return err
	}
	f.compareWith(l.Active()) // it is remembered before this leadership may end
	f.log.Info("configuration activated", "jobs", len(r.Jobs), "files", len(r.Files), "digest", r.Digest[:12])
	return nil
}

// heldByPush says that files wait after a push.
func heldByPush(pushed *saltpeter.Revision, differs *api.ConfigChanges) error {
	why := "revision " + fmt.Sprint(pushed.Number) + " was pushed by " + pushed.Actor
	if differs != nil && !differs.Empty() {
		why += ", and these files would " + differs.String()
	}
	return &held{why, "the files are ignored until you run: spctl config source files", config.LevelNote}
}

// mayReplace says why good files may not take the place of the active ones, nil if they may. Files that changed on their leader do, unless they would take
// back what they never had. Who copies files to one node after the other may see the leader change meanwhile: then they count as soon as most nodes have
// them, and those of before once all have them again.
func (f *Files) mayReplace(l Leadership, c *comparison, why reason) error {
	digest, over := c.files.Digest, c.active.FilesDigest
	if c.active.Number == 0 || why.forced || why.source && c.active.Pushed || c.differs == nil || why.changed && c.lost.Empty() {
		return nil
	}
	have := l.Have(digest, over)
	if have.All && (have.Came || f.Over() == over) || have.Most && c.lost.Empty() && !l.Known(digest) {
		return nil
	}
	const force = "; if these are the right ones: spctl config reload --force"
	if why.changed {
		return &held{"these files are based on an older configuration than revision " + fmt.Sprint(c.active.Number) + ", and would undo later changes: " + c.lost.String(),
			"copy the newest files to this node" + force, config.LevelWarning}
	}
	return &held{"this node is now the leader, and its files differ from revision " + fmt.Sprint(c.active.Number) + ": they would " + c.differs.String(),
		"they apply when they change, or when all nodes have them" + force, config.LevelWarning}
}

// errMaintenance says that files are active but for some of their maintenance.
var errMaintenance = errors.New("some maintenance in the files covers nothing yet")

// maintain sees to the maintenance that the files ask for: what a revision doesn't bring, and what good files say while others are broken.
func (f *Files) maintain(ctx context.Context, l Leadership, r *config.Result, changed bool) error {
	if r.Digest == "" || l.Active().Pushed || !r.OK() && !changed && !l.Have(r.Digest, "").All {
		return nil
	}
	if err := l.Maintain(ctx, r.Maintenance, r.OK() || r.MaintenanceWhole); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", errMaintenance, err)
	}
	return nil
}

// ask has the files become active whatever speaks against it, while this node leads.
func (f *Files) ask(why reason) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.request = f.request.and(why)
}

// asked gives what was asked for since the last time.
func (f *Files) asked() reason {
	f.mu.Lock()
	defer f.mu.Unlock()
	was := f.request
	f.request = reason{}
	return was
}

// settle notes what became of files: active, or kept from it by err. It reports whether an error has to be told anew.
func (f *Files) settle(r *config.Result, err error) (tell bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	tell = err != nil && (f.failed == nil || f.failed.Error() != err.Error())
	f.tried, f.failed = r, err
	close(f.next)
	f.next = make(chan struct{})
	return tell
}
