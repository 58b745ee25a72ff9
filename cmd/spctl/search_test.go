package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMissingOutputReportsReason(t *testing.T) { synctest.Test(t, testMissingOutputReportsReason) }

func testMissingOutputReportsReason(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", func(*model.JobStatus) {})
	var ids []string
	for i := range 4 {
		r := n.AddRun("sync", n.Now().Add(time.Duration(i-5)*time.Hour), "web-1")
		n.AppendOutput(r.Num, 0, []byte("giving up\n"))
		n.FinishTarget(r.Num, 0, model.Failed, 1)
		if i < 3 {
			n.DropOutput(r.Num, i == 0)
		}
		n.UpdateRun(r.Num, func(r *model.Run) { r.EndedMillis = r.ClaimedMillis + 1000 })
		ids = append(ids, r.ID)
	}
	const (
		deleted  = "the output of 2 runs could not be searched: it was deleted to make room (output_total)\n"
		restored = "the output of 1 run could not be searched: it was not in the restored backup\n"
		begins   = "the history begins at "
	)
	addr := serve(t, n)
	for _, tc := range []struct {
		args           string
		code           int
		want, unwanted string
	}{
		{"search mismatch --since 7d", exitNotFound, deleted + restored + begins, "no stored output matches"},
		{"search mismatch --since 150m", exitNotFound, "no stored output matches", begins},
		{"search giving -o json", 0, deleted + restored, begins},
		{"messages giving --since 7d", 0, deleted + restored + begins, "not grouped"},
		{"messages", 0, deleted + restored, "no output"},
		{"logs " + ids[0], 0, ids[0] + " was not in the restored backup", "output_"},
		{"logs " + ids[1], 0, ids[1] + " was deleted to make room", "output_limit"},
		{"logs sync --since 7d", 0, begins, "output_limit"},
		{"runs show " + ids[0], 0, "not in the restored backup", "output_total"},
	} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Fields(tc.args)...)
		if all := out + errs; code != tc.code || !strings.Contains(all, tc.want) || strings.Contains(all, tc.unwanted) {
			t.Errorf("%s: exit %d, want %d with %q and without %q:\n%s",
				tc.args, code, tc.code, tc.want, tc.unwanted, all)
		}
	}
}
