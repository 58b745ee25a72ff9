package files

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/jsonkeys"
	"github.com/syscollective/saltpeter/internal/settingsview"
)

// previewPush returns what the files would change in the active configuration. If req is restricted, the result
// doesn't depend on the secrets in the active settings.
func (p Pusher) previewPush(view *fsm.View, files *config.Result, req api.ConfigPush) (api.ConfigPushed, error) {
	active := view.Revision()
	out := api.ConfigPushed{Valid: files.OK(), Revision: active.Number, Jobs: len(files.Jobs), Problems: files.Problems}
	if !req.ShowCommands {
		out.Problems = withoutCommands(out.Problems)
	}
	if !files.OK() {
		return out, nil
	}
	activeDigests, err := revisionDigests(active)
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
		out.Changes.Settings = len(out.Changes.SettingChanges) > 0
	} else {
		out.Changes.SettingChanges = settingsview.Diff(&active.Settings, &files.Settings)
	}
	out.DroppedFiles = p.droppedFiles(active, files)
	err = addChangedKeys(&out, view, files, req.ShowCommands)
	return out, err
}

// droppedFiles returns the files of the active revision that define nothing in files. It returns nil only if the
// revision's files are unknown.
func (p Pusher) droppedFiles(active *saltpeter.Revision, files *config.Result) []string {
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
func estimateHistoryDeletion(view *fsm.View, settings saltpeter.Settings) api.Deletion {
	deleteAt := time.Now().Add(settings.DeletionDelay()) // lowered limits take effect after a delay
	return api.Deletion(view.EstimateDeletion(settings, deleteAt.UnixMilli()))
}

// addChangedKeys fills in out.Keys and out.Details for the jobs and settings in out.Changes.
func addChangedKeys(out *api.ConfigPushed, view *fsm.View, files *config.Result, showCommands bool) error {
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
	for _, name := range out.Changes.Changed {
		// files.Jobs is sorted by name.
		index, found := slices.BinarySearchFunc(files.Jobs, name, func(j *saltpeter.Job, name string) int {
			return strings.Compare(j.Name, name)
		})
		oldJob, known := view.Job(name)
		if !found || !known {
			continue
		}
		keys, err := changedJobKeys(oldJob.Job, files.Jobs[index])
		if err != nil {
			return err
		}
		out.Keys[name] = keys
		out.Details[name] = describeJobChange(oldJob.Job, files.Jobs[index], keys, showCommands)
	}
	return nil
}

// changedJobKeys returns the keys that differ between two definitions of a job.
func changedJobKeys(oldJob, newJob *saltpeter.Job) ([]string, error) {
	before, err := oldJob.Encode()
	if err != nil {
		return nil, err
	}
	after, err := newJob.Encode()
	if err != nil {
		return nil, err
	}
	return jsonkeys.OfJob(oldJob.Written, newJob.Written, before, after), nil
}
