package apitest

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// PushConfig implements server.Node. It simulates uploading configuration files. If a file contains the word "broken",
// it reports a configuration error. Otherwise it always reports the same changes.
func (n *Node) PushConfig(_ context.Context, actor model.Actor, push api.ConfigPush) (api.ConfigPushed, error) {
	if err := n.recordWrite(actor); err != nil {
		return api.ConfigPushed{}, err
	}
	n.mu.Lock()
	out := api.ConfigPushed{Revision: n.state.revision.Number}
	n.mu.Unlock()

	isBroken := func(f api.ConfigFile) bool { return strings.Contains(f.Text, "broken") }
	if i := slices.IndexFunc(push.Files, isBroken); i >= 0 {
		out.Problems = []model.Diagnostic{
			{File: push.Files[i].Name, Line: 1, Col: 1, Level: "error", Message: "is broken", Hint: "mend it"},
		}
		return out, nil
	}

	out.Valid = true
	out.Jobs = 3
	out.Changes = &api.ConfigChanges{
		Added:    []string{"fresh"},
		Changed:  []string{"backup_databases"},
		Removed:  []string{"rotate_certs"},
		Settings: true,
		SettingChanges: []model.SettingChange{
			{Type: "channel", Name: "ops", Kind: "removed"}, {Type: "setting", Name: "history_age", Kind: "changed"},
		},
	}
	out.DroppedFiles = []string{"certs.yaml"}
	if push.Restricted {
		out.PartlyCompared = []string{"channel mail"}
	}
	out.Keys = map[string][]string{"backup_databases": {"command", "timeout"}, "saltpeter_config": {"history_age"}}
	job := api.ChangeDetails{Values: []api.ChangedValue{{Key: "timeout", New: `"2h"`}}, NextStarts: []api.Time{}}
	if push.ShowCommands {
		job.Values = slices.Insert(job.Values, 0, api.ChangedValue{Key: "command", Old: `"dump"`, New: `"dump -v"`})
	}
	out.Details = map[string]api.ChangeDetails{
		"backup_databases": job,
		"fresh":            {Values: []api.ChangedValue{{Key: "targets", New: `"web-*"`}}},
		"saltpeter_config": {Values: []api.ChangedValue{{Key: "history_age", Old: `"35d"`, New: `"90d"`}}},
	}

	// The files must be based on the active revision. A dry run may leave the revision out.
	skipRevisionCheck := push.DryRun && push.From == 0
	if !skipRevisionCheck && push.From != out.Revision {
		return out, model.Errorf(model.CodeConflict,
			"revision %d is in force, and these files were made from revision %d", out.Revision, push.From)
	}

	if !push.DryRun {
		out.InForce = true
		n.updateState(func(state *fakeState) {
			state.revision.Number++
			state.revision.Pushed = true
			state.revision.Actor = actor.Name
			state.revision.Millis = fixedNow.UnixMilli()
			out.Revision = state.revision.Number
		})
	}
	return out, nil
}

// UseFiles implements server.Node. It simulates switching from an uploaded configuration back to the node's own files,
// and always reports the same changes.
func (n *Node) UseFiles(ctx context.Context, actor model.Actor, _ uint64, dryRun bool) (api.FilesRead, error) {
	const force = false
	result, err := n.Reload(ctx, actor, force)
	if err != nil {
		return result, err
	}
	result.Changes = &api.ConfigChanges{
		Added:   []string{},
		Changed: []string{"backup_databases"},
		Removed: []string{"fresh"},
	}
	if !dryRun {
		n.updateState(func(state *fakeState) {
			state.revision.Number++
			state.revision.Pushed = false
			state.revision.Actor = "sp-1"
		})
	}
	return result, nil
}
