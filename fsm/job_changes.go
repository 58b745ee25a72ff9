package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jsonkeys"
)

// Limits on what is recorded about a change of the configuration.
const (
	maxChangesPerRevision = 20
	maxKeysPerChange      = 20
	maxChangedKeyBytes    = 64
)

// recordJobChange records in j and in the revision's summary that c has changed the job. edited is the job's new
// definition if the kind is "changed", and otherwise nil. Call it before j gets that definition.
func (a *applier) recordJobChange(
	c *ApplyConfig, summary *model.RevisionSummary, j *job, kind string, edited *jobDefinition,
) {
	if !a.s.recordsJobChanges() {
		return
	}
	change := model.JobChange{
		Job: j.Name, Kind: kind, Revision: a.s.revision.Number, Millis: a.env.Millis, Person: c.By, Node: a.env.Actor,
	}
	if c.Pushed {
		change.Person = a.env.Actor
		change.Node = ""
	}
	if edited != nil {
		old := a.s.definitionByDigest(j.Digest)
		keys := jsonkeys.DifferingInJob(old.job.AsWritten, edited.job.AsWritten, old.encoded, edited.encoded)
		keys = slices.DeleteFunc(keys, func(key string) bool { return len(key) > maxChangedKeyBytes })
		change.Keys = append(change.Keys, keys[:min(len(keys), maxKeysPerChange)]...)
	}
	j.LastChange = &change
	summary.Changes = append(summary.Changes, model.JobChange{Job: j.Name, Kind: kind, Keys: change.Keys})
}

// mostImportantChanges returns the changes to keep with a revision: removed jobs first, then changed and added ones.
func mostImportantChanges(changes []model.JobChange) []model.JobChange {
	slices.SortStableFunc(changes, func(a, b model.JobChange) int { return cmp.Compare(b.Kind, a.Kind) })
	return slices.Clone(changes[:min(len(changes), maxChangesPerRevision)])
}
