package commit

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
	"github.com/syscollective/saltpeter/scheduler"
)

// Revision is a version of the configuration that is to be activated. Pass it to scheduler.Scheduler.ApplyConfig.
type Revision struct {
	ID           string
	Files        *config.Result
	BaseRevision uint64 // number of the revision that the files are based on, or 0 if not specified
	Pushed       bool   // a user pushed the files
	By           string // the user who requested the activation of a node's files, if any

	fileNames      []string
	settingChanges []model.SettingChange
}

// maxSettingChangesBytes limits what the history records about the settings and channels of one revision.
const maxSettingChangesBytes = 8 << 10

// withDetails returns a copy of r that names its files and its changes to the settings.
func (r Revision) withDetails(view *fsm.View) *Revision {
	r.fileNames = r.Files.UsedFiles
	size := 0
	for _, change := range settingsview.Diff(view.Settings(), &r.Files.Settings) {
		const overhead = 24 // bytes for the type, the kind and the encoding
		if grown := size + len(change.Name) + overhead; grown <= maxSettingChangesBytes {
			size = grown
			r.settingChanges = append(r.settingChanges, change)
		}
	}
	return &r
}

// ApplyConfig activates the configuration c, with now as its activation time. c must be a *Revision or a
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

	parts, err := splitRevision(rev.withDetails(l.committer.view()), digests)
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

// revisionItem is a piece of a configuration revision that is never split, such as one job.
type revisionItem struct {
	size  int                    // estimated size in bytes, when encoded
	addTo func(*fsm.ApplyConfig) // adds the item to a command
}

// splitRevision splits a configuration revision into commands that each fit into a log entry. Usually one is enough.
func splitRevision(rev *Revision, digests []model.JobDigest) ([]*fsm.ApplyConfig, error) {
	settings, err := json.Marshal(rev.Files.Settings)
	if err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}
	maintenance := rev.Files.Maintenance

	// List the jobs, maintenance windows and files, and then one item for the rest, which marks the last command.
	var items []revisionItem
	for _, job := range digests {
		addJob := func(c *fsm.ApplyConfig) { c.Jobs = append(c.Jobs, job) }
		items = append(items, revisionItem{size: estimateJobDigestSize(job), addTo: addJob})
	}
	for _, entry := range maintenanceEntries(maintenance) {
		addWindow := func(c *fsm.ApplyConfig) { entry.addTo(&c.Maintenance) }
		items = append(items, revisionItem{size: estimateMaintenanceEntrySize(entry), addTo: addWindow})
	}
	for _, name := range rev.fileNames {
		addFile := func(c *fsm.ApplyConfig) { c.Files = append(c.Files, name) }
		items = append(items, revisionItem{size: estimateStringSize(name), addTo: addFile})
	}
	addRest := func(c *fsm.ApplyConfig) {
		c.Last = true
		c.FilesDigest = rev.Files.Digest
		c.Settings = settings
		c.Maintenance.Global = maintenance.Global
		c.BaseRevision = rev.BaseRevision
		c.Pushed = rev.Pushed
		c.By = rev.By
		c.SettingChanges = rev.settingChanges
	}
	items = append(items, revisionItem{size: len(settings) + maxSettingChangesBytes, addTo: addRest})

	// Split the items into groups that fit into a log entry, and build one command from each group.
	var parts []*fsm.ApplyConfig
	for i, group := range Split(items, func(item revisionItem) int { return item.size }) {
		part := &fsm.ApplyConfig{ID: rev.ID, Part: i}
		for _, item := range group {
			item.addTo(part)
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// PutDefinitions commits the job definitions that are not in the replicated state yet. It returns the names and digests
// of all jobs.
func (l *Leadership) PutDefinitions(
	ctx context.Context, env fsm.Envelope, jobs []*model.Job,
) ([]model.JobDigest, error) {
	digests, commands, err := prepareDefinitions(l.committer.view(), jobs)
	if err != nil {
		return nil, err
	}
	for _, cmd := range commands {
		if _, err := l.committer.Propose(ctx, cluster.Normal, env, cmd); err != nil {
			return nil, err
		}
	}
	return digests, nil
}

// prepareDefinitions returns the name and digest of each job. If some job definitions are not in the replicated state
// yet, it also returns the commands that will store them.
func prepareDefinitions(
	view *fsm.View, jobs []*model.Job,
) (digests []model.JobDigest, commands []*fsm.PutDefinitions, err error) {
	digests = make([]model.JobDigest, len(jobs))
	var newDefinitions [][]byte
	for i, j := range jobs {
		enc, err := j.Encode()
		if err != nil {
			return nil, nil, err
		}
		digests[i] = model.JobDigest{Name: j.Name, Digest: model.DigestOf(enc)}
		if _, known := view.Definition(digests[i].Digest); !known {
			newDefinitions = append(newDefinitions, enc)
		}
	}
	for _, part := range Split(newDefinitions, estimateDefinitionSize) {
		commands = append(commands, &fsm.PutDefinitions{Encoded: part})
	}
	return digests, commands, nil
}
