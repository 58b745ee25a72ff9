package commit

import (
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// Each part must fit into a log entry, the parts together must contain the whole revision, and only the last part may
// activate it.
func TestSplitRevisionLargeConfig(t *testing.T) {
	digests := make([]model.JobDigest, 9000)
	for i := range digests {
		digests[i] = model.JobDigest{Name: fmt.Sprintf("job-%05d", i), Digest: model.Digest{byte(i)}}
	}
	files := &config.Result{Digest: "d", Settings: model.DefaultSettings()}
	files.Maintenance.Global, files.Maintenance.Groups = true, []string{"g"}
	for i := range 9000 {
		files.Maintenance.Machines = append(files.Maintenance.Machines, fmt.Sprintf("machine-%05d", i))
	}
	parts, err := splitRevision(&Revision{ID: "r", Files: files, BaseRevision: 7, Pushed: true, By: "ann"}, digests)
	if err != nil || len(parts) < 3 {
		t.Fatalf("got %d parts, error %v, want at least 3", len(parts), err)
	}
	var merged fsm.ApplyConfig
	for i, p := range parts {
		b, err := fsm.Encode(fsm.Envelope{}, p)
		last := i == len(parts)-1
		if err != nil || len(b) > 256<<10 || p.ID != "r" || p.Part != i || p.Last != last ||
			(p.Settings != nil) != last || (p.BaseRevision == 7) != last {
			t.Errorf("part %d of %d is oversized or mislabeled: %d bytes, last %t, from %d, error %v",
				i, len(parts), len(b), p.Last, p.BaseRevision, err)
		}
		merged.Jobs = append(merged.Jobs, p.Jobs...)
		merged.Maintenance.Machines = append(merged.Maintenance.Machines, p.Maintenance.Machines...)
		merged.Maintenance.Groups = append(merged.Maintenance.Groups, p.Maintenance.Groups...)
	}
	if !slices.Equal(merged.Jobs, digests) || !slices.Equal(merged.Maintenance.Machines, files.Maintenance.Machines) ||
		!slices.Equal(merged.Maintenance.Groups, files.Maintenance.Groups) {
		t.Errorf("merged parts differ from the input: %d jobs, %d machines",
			len(merged.Jobs), len(merged.Maintenance.Machines))
	}
}
