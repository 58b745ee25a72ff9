package configsync

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jsonkeys"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
)

// comparedConfig is the active configuration, with which pushed files are compared.
type comparedConfig struct {
	*model.Revision
	definition func(model.Digest) (*model.Job, bool)
}

// newComparedConfig masks the jobs if isRestricted is true, so that a preview can't confirm a guessed secret. The
// digests then belong to the masked jobs, and that of the files is missing.
func newComparedConfig(view *fsm.View, isRestricted bool) (comparedConfig, error) {
	if !isRestricted {
		return comparedConfig{view.Revision(), view.Definition}, nil
	}
	revision := *view.Revision()
	revision.FilesDigest = ""
	revision.Jobs = slices.Clone(revision.Jobs)
	jobs := make(map[model.Digest]*model.Job, len(revision.Jobs))
	for i, entry := range revision.Jobs {
		job, _ := view.Definition(entry.Digest)
		job = settingsview.MaskJob(job, api.MaskURL)
		encoded, err := job.Encode()
		if err != nil {
			return comparedConfig{}, err
		}
		revision.Jobs[i].Digest = model.DigestOf(encoded)
		jobs[revision.Jobs[i].Digest] = job
	}
	definition := func(d model.Digest) (*model.Job, bool) { return jobs[d], jobs[d] != nil }
	return comparedConfig{&revision, definition}, nil
}

// listMaskedKeys names the parts of masked jobs that a preview can't compare.
func listMaskedKeys(jobs []*model.Job) (keys []string) {
	hasMaskedValue := func(j *model.Job) bool {
		return slices.Contains(slices.Collect(maps.Values(j.Env)), settingsview.Mask)
	}
	if slices.ContainsFunc(jobs, hasMaskedValue) {
		keys = append(keys, "env (names, but not values)")
	}
	if slices.ContainsFunc(jobs, func(j *model.Job) bool { return j.HeartbeatURL != "" }) {
		keys = append(keys, "heartbeat_url")
	}
	return keys
}

// previewPush returns what the files would change in the active configuration. If req is restricted, the result
// doesn't depend on the secrets in the active settings.
func (p Pusher) previewPush(
	view *fsm.View, active comparedConfig, files *config.Result, req api.ConfigPush,
) (api.ConfigPushed, error) {
	out := api.ConfigPushed{Valid: files.OK(), Revision: active.Number, Jobs: len(files.Jobs)}
	out.Problems = withoutPrivateLines(files.Diagnostics, req.ShowCommands)
	if !files.OK() {
		return out, nil
	}
	activeDigests, err := revisionDigests(active.Revision)
	if err != nil {
		return out, err
	}
	newDigests, err := fileDigests(files)
	if err != nil {
		return out, err
	}
	out.Changes = diffDigests(activeDigests, newDigests)
	out.Changes.Deletes = estimateHistoryDeletion(view, files.Settings)
	if req.Restricted {
		out.Changes.SettingChanges, out.PartlyCompared = settingsview.DiffMasked(&active.Settings, &files.Settings)
		out.PartlyCompared = append(out.PartlyCompared, listMaskedKeys(files.Jobs)...)
		out.Changes.Settings = len(out.Changes.SettingChanges) > 0
	} else {
		out.Changes.SettingChanges = settingsview.Diff(&active.Settings, &files.Settings)
	}
	out.DroppedFiles = p.droppedFiles(view.Revision(), files)
	err = addChangedKeys(&out, view, files, req)
	return out, err
}

// droppedFiles returns the files of the active revision that define nothing in files. It returns nil only if the
// revision's files are unknown.
func (p Pusher) droppedFiles(active *model.Revision, files *config.Result) []string {
	names := active.Files
	if own := p.Files.LatestValid(); own != nil && own.Digest == active.FilesDigest {
		names = own.UsedFiles // older versions recorded no names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, isKept := slices.BinarySearch(files.UsedFiles, name)
		return isKept
	})
}

// estimateHistoryDeletion estimates how much stored history the settings would delete if they became active now.
func estimateHistoryDeletion(view *fsm.View, settings model.Settings) api.Deletion {
	deleteAt := time.Now().Add(settings.DeletionDelay()) // lowered limits take effect after a delay
	return api.Deletion(view.EstimateDeletion(settings, deleteAt.UnixMilli()))
}

// addChangedKeys fills in out.Keys and out.Details for the jobs and settings in out.Changes.
func addChangedKeys(out *api.ConfigPushed, view *fsm.View, files *config.Result, req api.ConfigPush) error {
	out.Keys = map[string][]string{}
	out.Details = map[string]api.ChangeDetails{}
	if out.Changes.Settings {
		keys := []string{}
		for _, change := range out.Changes.SettingChanges {
			if change.Type == "setting" {
				keys = append(keys, change.Name)
			}
		}
		slices.Sort(keys)
		out.Keys[settingsSection] = keys
		out.Details[settingsSection] = describeSettingsChange(view.Settings(), &files.Settings, keys)
	}
	findJob := func(name string) (index int, found bool) { // files.Jobs is sorted by name
		return slices.BinarySearchFunc(files.Jobs, name, func(j *model.Job, name string) int {
			return strings.Compare(j.Name, name)
		})
	}
	noJob := &model.Job{AsWritten: []byte("{}")}
	for _, name := range out.Changes.Added[:min(len(out.Changes.Added), maxPreviewedNewJobs)] {
		if index, found := findJob(name); found {
			keys := jsonkeys.Differing(noJob.AsWritten, files.Jobs[index].AsWritten)
			out.Details[name] = describeJobChange(noJob, files.Jobs[index], keys, req.ShowCommands)
		}
	}
	for _, name := range out.Changes.Changed {
		index, found := findJob(name)
		oldJob, known := view.Job(name)
		if !found || !known {
			continue
		}
		if req.Restricted {
			oldJob.Job = settingsview.MaskJob(oldJob.Job, api.MaskURL)
		}
		keys, err := changedJobKeys(oldJob.Job, files.Jobs[index])
		if err != nil {
			return err
		}
		out.Keys[name] = keys
		out.Details[name] = describeJobChange(oldJob.Job, files.Jobs[index], keys, req.ShowCommands)
	}
	return nil
}

// changedJobKeys returns the keys that differ between two definitions of a job.
func changedJobKeys(oldJob, newJob *model.Job) ([]string, error) {
	before, err := oldJob.Encode()
	if err != nil {
		return nil, err
	}
	after, err := newJob.Encode()
	if err != nil {
		return nil, err
	}
	return jsonkeys.DifferingInJob(oldJob.AsWritten, newJob.AsWritten, before, after), nil
}
