package files

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/uuid"
)

// pushTries is how often a push begins again because parts of another one came between its own.
const pushTries = 5

// Pusher puts the files that a person brings in the place of what is active, whichever node they come to.
type Pusher struct {
	Files *Files // of this node: its options count for what it proposes
	Peers *peer.Client
	State *fsm.Store
}

// Push reads files as a node reads its own, compares them with what is active, and has the leader make them active if they were made from that.
func (p Pusher) Push(ctx context.Context, by saltpeter.Actor, req api.ConfigPush) (api.ConfigPushed, error) {
	r := p.Files.parse(req.Files)
	if err := p.Peers.Barrier(ctx); err != nil {
		return api.ConfigPushed{}, err
	}
	v := p.State.View()
	out, err := weigh(v, r)
	switch {
	case err != nil:
		return out, err
	case req.DryRun && r.OK() && req.From != 0 && req.From != out.Revision:
		return out, outdated(v, req.From, out.Changes)
	case req.DryRun:
		return out, nil
	case !r.OK():
		return out, invalid(r)
	}
	rev := &commit.Revision{ID: uuid.New(), Files: r, From: req.From, Pushed: true}
	for try := 1; ; try++ {
		switch now := v.Revision(); {
		case now.Pushed && now.FilesDigest == r.Digest && out.Changes.Empty(): // it was pushed before, maybe by an earlier try
			out.InForce = true
			return out, nil
		case now.Number != req.From:
			return out, outdated(v, req.From, out.Changes)
		}
		err = commit.Push(ctx, p.Peers, by, v, rev)
		if err == nil {
			break
		}
		if saltpeter.CodeOf(err) != saltpeter.CodeConflict || try == pushTries || p.Peers.Barrier(ctx) != nil {
			return out, err
		}
		v = p.State.View()
		if out, err = weigh(v, r); err != nil {
			return out, err
		}
	}
	out.InForce, out.Revision = true, req.From+1
	p.Files.log.Info("configuration pushed", "actor", by.Name, "request", by.Request, "revision", out.Revision, "jobs", len(r.Jobs), "digest", r.Digest[:12])
	return out, nil
}

// parse reads files that came from elsewhere. What the Python program did otherwise is for those who check their files.
func (f *Files) parse(sent []api.ConfigFile) *config.Result {
	list := make([]config.File, len(sent))
	for i, s := range sent {
		if list[i] = (config.File{Name: s.Name, Data: s.Data}); s.Data == nil {
			list[i].Data = []byte(s.Text)
		}
	}
	r := config.Parse(list)
	r.Problems = slices.DeleteFunc(r.Problems, func(p saltpeter.Problem) bool { return p.Python })
	r.Settings = f.node.Override(r.Settings)
	return r
}

// weigh says what files would change of the active configuration.
func weigh(v *fsm.View, r *config.Result) (api.ConfigPushed, error) {
	active := v.Revision()
	out := api.ConfigPushed{Valid: r.OK(), Revision: active.Number, Jobs: len(r.Jobs), Problems: r.Problems}
	if !r.OK() {
		return out, nil
	}
	now, err := contentsOfRevision(active)
	if err != nil {
		return out, err
	}
	next, err := contentsOfFiles(r)
	if err != nil {
		return out, err
	}
	out.Changes = changes(now, next, func(string) bool { return true })
	out.Changes.Deletes = wouldDelete(v, r.Settings)
	out.Keys, err = changedKeys(v, r, out.Changes)
	return out, err
}

// Reload is Files.Reload. On the way back from a push, its answer also says how much history the files delete.
func (p Pusher) Reload(ctx context.Context, req ReloadRequest) (api.FilesRead, error) {
	out, err := p.Files.Reload(ctx, req)
	p.Files.memoryMu.Lock()
	files := p.Files.compared.files
	p.Files.memoryMu.Unlock()
	if req.DryRun && out.Changes != nil && files != nil {
		out.Changes.Deletes = wouldDelete(p.State.View(), files.Settings)
	}
	return out, err
}

// wouldDelete estimates what settings delete of the stored history if they become active now.
func wouldDelete(v *fsm.View, set saltpeter.Settings) api.Deletion {
	return api.Deletion(v.WouldDelete(set, time.Now().Add(set.DeletionDelay()).UnixMilli()))
}

// changedKeys names what is written otherwise, of each changed job and of the settings; where nothing is, what became of it: a job may have another
// default. It has no values: some are secrets.
func changedKeys(v *fsm.View, r *config.Result, c *api.ConfigChanges) (map[string][]string, error) {
	out := map[string][]string{}
	if c.Settings {
		out[settingsSection] = differing(v.Settings().Written, r.Settings.Written)
	}
	for _, name := range c.Changed {
		at, found := slices.BinarySearchFunc(r.Jobs, name, func(j *saltpeter.Job, name string) int { return strings.Compare(j.Name, name) })
		was, known := v.Job(name)
		if !found || !known {
			continue
		}
		is := r.Jobs[at]
		keys := differing(was.Job.Written, is.Written)
		if len(keys) == 0 {
			before, err := was.Job.Encode()
			if err != nil {
				return nil, err
			}
			after, err := is.Encode()
			if err != nil {
				return nil, err
			}
			keys = differing(before, after)
		}
		out[name] = keys
	}
	return out, nil
}

// differing gives the keys of two JSON objects whose values differ.
func differing(a, b []byte) []string {
	var was, is map[string]any                                           // as values: one encoder escapes & and >, the other does not
	if json.Unmarshal(a, &was) != nil || json.Unmarshal(b, &is) != nil { // one of them is not written at all
		return []string{}
	}
	keys := []string{}
	for key, value := range is {
		if old, had := was[key]; !had || !reflect.DeepEqual(old, value) {
			keys = append(keys, key)
		}
	}
	for key := range was {
		if _, has := is[key]; !has {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// invalid is the error about files that can't be active.
func invalid(r *config.Result) error {
	e := saltpeter.Errorf(saltpeter.CodeConfig, "the files have errors, and nothing was changed")
	for _, p := range r.Problems {
		if p.Level == config.LevelError {
			e.Problems = append(e.Problems, p)
		}
	}
	return e
}

// outdated is the error about files that were made from another revision than the active one. It says what they would change, and which of that is newer
// than what they were made from.
func outdated(v *fsm.View, from uint64, c *api.ConfigChanges) error {
	now := v.Revision()
	if now.Number == 0 || from > now.Number {
		return saltpeter.Errorf(saltpeter.CodeConflict, "there is no revision %d: %d is active", from, now.Number).WithHint("see: spctl config history")
	}
	whose := "the files of " + now.Actor
	if now.Pushed {
		whose = "pushed by " + now.Actor
	}
	newer := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			j, ok := v.Job(name)
			return !ok || j.Revision <= from
		})
	}
	back := api.ConfigChanges{Changed: newer(c.Changed), Removed: newer(c.Removed)}
	hint := fmt.Sprintf("update them, or replace revision %d with them as they are: --from %[1]d", now.Number)
	if !back.Empty() {
		hint = fmt.Sprintf("they would undo the changes since revision %d: %s\n%s", from, back.String(), hint)
	}
	return saltpeter.Errorf(saltpeter.CodeConflict, "revision %d is active (%s), and these files are based on revision %d: they would %s", now.Number, whose, from, c.String()).
		WithHint("%s", hint)
}
