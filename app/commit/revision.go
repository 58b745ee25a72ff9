package commit

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/scheduler"
)

// Revision is a version of the configuration that is to be activated. Pass it to scheduler.Scheduler.Apply.
type Revision struct {
	ID     string
	Files  *config.Result
	From   uint64 // the revision that the files are based on, or 0 if not specified
	Pushed bool   // a user pushed the files
	By     string // the user who requested the activation of a node's files, if any
}

// ApplyConfig activates a configuration at the given time. The configuration must be a *Revision or a
// *FinishPushRequest.
func (l *Leadership) ApplyConfig(ctx context.Context, c scheduler.PendingConfig, now time.Time) error {
	switch c := c.(type) {
	case *Revision:
		return l.applyRevision(ctx, c, now)
	case *FinishPushRequest:
		return l.finishPush(ctx, c, now)
	default:
		return fmt.Errorf("apply configuration of type %T", c)
	}
}

// applyRevision commits any job definitions that are still missing, and then commits the revision in parts.
func (l *Leadership) applyRevision(ctx context.Context, rev *Revision, now time.Time) error {
	env := l.Envelope()
	env.Millis = now.UnixMilli()
	env.Actor = l.committer.Roster.Name
	digests, err := l.PutDefinitions(ctx, env, rev.Files.Jobs)
	if err != nil {
		return err
	}
	parts, err := splitRevision(rev, digests, !l.committer.view().RulesActive(fsm.CodeRules1))
	if err != nil {
		return err
	}
	for _, part := range parts {
		if _, err := l.committer.Propose(ctx, cluster.Normal, env, part); err != nil {
			return err
		}
	}
	return nil
}

// configRevisionEntry is one item of a configuration revision, such as a job or a maintenance entry. It holds the
// item's encoded size and a function that adds the item to a command.
type configRevisionEntry struct {
	size int
	add  func(*fsm.ApplyConfig)
}

// splitRevision splits a configuration revision into commands that each fit into a log entry, usually just one. If
// hasOldMembers is true, it leaves out the maintenance windows for groups and jobs, which old versions don't support.
func splitRevision(rev *Revision, digests []saltpeter.JobDigest, hasOldMembers bool) ([]*fsm.ApplyConfig, error) {
	settings, err := json.Marshal(rev.Files.Settings)
	if err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}
	var items []configRevisionEntry
	for _, job := range digests {
		items = append(items, configRevisionEntry{
			len(job.Name) + 40, func(c *fsm.ApplyConfig) { c.Jobs = append(c.Jobs, job) },
		})
	}
	maintenance := rev.Files.Maintenance
	if hasOldMembers {
		maintenance.Groups = nil
		maintenance.Jobs = nil
	}
	for _, m := range maintenanceEntries(maintenance) {
		items = append(items,
			configRevisionEntry{m.encodedSize(), func(c *fsm.ApplyConfig) { m.addTo(&c.Maintenance) }})
	}
	items = append(items, configRevisionEntry{len(settings), func(c *fsm.ApplyConfig) {
		c.Last = true
		c.FilesDigest = rev.Files.Digest
		c.Settings = settings
		c.Maintenance.Global = maintenance.Global
		c.From = rev.From
		c.Pushed = rev.Pushed
		c.By = rev.By
	}})
	var parts []*fsm.ApplyConfig
	for i, group := range Split(items, func(p configRevisionEntry) int { return p.size }) {
		part := &fsm.ApplyConfig{ID: rev.ID, Part: i}
		for _, p := range group {
			p.add(part)
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// PutDefinitions commits the job definitions that are not in the replicated state yet. It returns the names and digests
// of all jobs.
func (l *Leadership) PutDefinitions(
	ctx context.Context, env fsm.Envelope, jobs []*saltpeter.Job,
) ([]saltpeter.JobDigest, error) {
	digests, missing, err := prepareDefinitions(l.committer.view(), jobs)
	if err != nil {
		return nil, err
	}
	for _, cmd := range missing {
		if _, err := l.committer.Propose(ctx, cluster.Normal, env, cmd); err != nil {
			return nil, err
		}
	}
	return digests, nil
}

// prepareDefinitions returns the names and digests of all jobs. It also returns commands for storing any job
// definitions that the replicated state lacks.
func prepareDefinitions(
	view *fsm.View, jobs []*saltpeter.Job,
) (digests []saltpeter.JobDigest, missing []*fsm.PutDefinitions, err error) {
	digests = make([]saltpeter.JobDigest, len(jobs))
	var newDefinitions [][]byte
	for i, j := range jobs {
		enc, err := j.Encode()
		if err != nil {
			return nil, nil, err
		}
		digests[i] = saltpeter.JobDigest{Name: j.Name, Digest: saltpeter.DigestOf(enc)}
		if _, known := view.Definition(digests[i].Digest); !known {
			newDefinitions = append(newDefinitions, enc)
		}
	}
	for _, part := range Split(newDefinitions, func(b []byte) int { return len(b) + 8 }) {
		missing = append(missing, &fsm.PutDefinitions{Encoded: part})
	}
	return digests, missing, nil
}
