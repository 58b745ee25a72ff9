package api

import (
	"fmt"
	"strings"
	"testing"
)

func TestAllChangesTextNamesEveryRecordedJob(t *testing.T) {
	r := Revision{Removed: 21}
	for i := range 20 {
		r.Changes = append(r.Changes, JobChange{Job: fmt.Sprint("job", i), Kind: "removed"})
	}

	if got := r.AllChangesText(); !strings.HasSuffix(got, "job19 removed and 1 more") {
		t.Errorf("text = %q, want all 20 jobs and the number of the others", got)
	}
}
