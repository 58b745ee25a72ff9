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

// previewPush returns what the files would change in the active configuration. If isRestricted is true, the result
// doesn't depend on the secrets in the active settings.
func (p Pusher) previewPush(view *fsm.View, files *config.Result, isRestricted bool) (api.ConfigPushed, error) {
	active := view.Revision()
	out := api.ConfigPushed{Valid: files.OK(), Revision: active.Number, Jobs: len(files.Jobs), Problems: files.Problems}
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
	if isRestricted {
		out.Changes.SettingChanges, out.PartlyCompared = settingsview.DiffMasked(&active.Settings, &files.Settings)
		out.Changes.Settings = len(out.Changes.SettingChanges) > 0
	} else {
		out.Changes.SettingChanges = settingsview.Diff(&active.Settings, &files.Settings)
	}
	out.DroppedFiles = p.droppedFiles(active, files)
	out.Keys, err = changedConfigKeys(view, files, out.Changes)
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

// changedConfigKeys returns the changed keys of each changed job, by job name. If the settings changed, their keys are
// listed under settingsSection. The result contains no values, because some values are secrets.
func changedConfigKeys(view *fsm.View, files *config.Result, changes *api.ConfigChanges) (map[string][]string, error) {
	out := map[string][]string{}
	if changes.Settings {
		out[settingsSection] = []string{}
		for _, change := range changes.SettingChanges {
			if change.Type == "setting" {
				out[settingsSection] = append(out[settingsSection], change.Name)
			}
		}
		slices.Sort(out[settingsSection])
	}
	for _, name := range changes.Changed {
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
			return nil, err
		}
		out[name] = keys
	}
	return out, nil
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
